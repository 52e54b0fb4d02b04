//! The operator's side of a change to many workflows: counts them, asks, sends the batches, and reports.

use super::{
    keys,
    rules::{MISSING, OWN_ANSWER},
    selecting::BATCH_MAX,
};
use crate::{
    AdminClient, Program,
    actors::{
        client::{ask, confirm},
        json,
        protocol::{
            Request as ActorRequest,
            bulk::{BatchReport, BulkAction, BulkChange, KeysByReason, Selection, Target},
            filter::Filter,
            workflows::Request,
        },
        workflows::wide::type_names,
    },
    process::{self, Level},
    program::print,
    progress,
};
use std::{
    collections::BTreeMap,
    error::Error,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// The most workflows that one line names.
const EXAMPLES_MAX: usize = 5;

const ALL_SKIPPED: &str = "no saga continues, because none of those that ask can take this answer. `workflows attention` \
    lists them, and `workflows show TYPE KEY` prints the answers that each takes";

const SOME_MISSING: &str = "some keys in the file belong to no workflow: check the type, and that the file has no \
    header and no further columns. A workflow may also have expired";

const REPEAT: &str = "A repeat changes no workflow twice, and selects those that match by then";

pub(in crate::actors::workflows) struct BulkCommand {
    /// `None` selects all types.
    pub(in crate::actors::workflows) name: Option<String>,
    pub(in crate::actors::workflows) filter: Filter,
    /// A file with the keys to which the change is limited.
    pub(in crate::actors::workflows) keys_from: Option<PathBuf>,
    pub(in crate::actors::workflows) action: BulkAction,
    pub(in crate::actors::workflows) is_confirmed: bool,
}

/// What the operator confirms.
#[derive(Default)]
struct Plan {
    /// Each batch with the type of its workflows.
    batches: Vec<(String, Vec<Target>)>,
    selected: Sample,
    selected_by_type: BTreeMap<String, usize>,
    skipped: Reasons,
    consequence: String,
}

/// What has become of the batches so far.
#[derive(Default)]
struct Totals {
    done: usize,
    skipped: Reasons,
    failed: Reasons,
}

impl BulkCommand {
    pub(in crate::actors::workflows) fn run(
        &self,
        program: &Program,
        client: &AdminClient,
    ) -> ExitCode {
        process::run(program, Level::WARN, async {
            let plan = match &self.keys_from {
                Some(file) => self.plan_by_keys(program, client, file).await?,
                None => self.plan(program, client).await?,
            };
            plan.skipped.print("skipped");
            if plan.selected.count == 0
                && plan.skipped.0.keys().any(|reason| reason.ends_with(OWN_ANSWER))
            {
                return Err(ALL_SKIPPED.into());
            }

            let has_missing = plan.skipped.0.contains_key(MISSING);
            self.confirm_and_change(program, client, plan).await?;
            if has_missing { Err(SOME_MISSING.into()) } else { Ok(()) }
        })
    }

    async fn confirm_and_change(
        &self,
        program: &Program,
        client: &AdminClient,
        plan: Plan,
    ) -> Result<(), Box<dyn Error>> {
        if plan.selected.count == 0 {
            print("no workflow to change\n");
            return Ok(());
        }

        print(&plan.describe());
        if !self.is_confirmed {
            confirm()?;
        }
        self.carry_out(program, client, plan).await
    }

    fn change_of(&self, name: &str) -> BulkChange {
        BulkChange { name: name.into(), filter: self.filter.clone(), action: self.action.clone() }
    }

    async fn plan(&self, program: &Program, client: &AdminClient) -> Result<Plan, Box<dyn Error>> {
        let _spinner = progress::spinner("counting");
        let names = match &self.name {
            Some(name) => vec![name.clone()],
            None => type_names(program, client).await?,
        };

        let mut plan = Plan::default();
        for name in names {
            let first = Request::Select { change: self.change_of(&name), after: None };
            let mut page = Some(ActorRequest::Workflows(first));
            while let Some(request) = page {
                let answer = ask(program, client, &request).await?;
                plan.add(&name, serde_json::from_str(&answer.output)?);
                page = answer.next;
            }
        }
        Ok(plan)
    }

    async fn plan_by_keys(
        &self,
        program: &Program,
        client: &AdminClient,
        file: &Path,
    ) -> Result<Plan, Box<dyn Error>> {
        let _spinner = progress::spinner("counting");
        let mut plan = Plan::default();

        for (name, keys) in keys::read(file, self.name.as_deref())? {
            let mut keys = keys.into_iter().peekable();
            // Even without keys, the replica checks the type and the signal.
            loop {
                let keys_of_page = keys.by_ref().take(BATCH_MAX).collect();
                let request =
                    Request::SelectKeys { change: self.change_of(&name), keys: keys_of_page };
                let answer = ask(program, client, &ActorRequest::Workflows(request)).await?;

                plan.add(&name, serde_json::from_str(&answer.output)?);
                if keys.peek().is_none() {
                    break;
                }
            }
        }
        Ok(plan)
    }

    async fn carry_out(
        &self,
        program: &Program,
        client: &AdminClient,
        plan: Plan,
    ) -> Result<(), Box<dyn Error>> {
        let selected = workflows(plan.selected.count);
        let mut totals = Totals::default();
        let sent = self.send(program, client, plan, &mut totals).await;

        let verb = match self.action {
            BulkAction::AnswerRetry { .. } => "answered retry for",
            BulkAction::AnswerCatchUp { .. } => "answered catch-up for",
            BulkAction::Question => "raised a question for",
            BulkAction::Cancel => "requested the cancellation of",
            BulkAction::Signal { .. } => "the signal has reached",
            BulkAction::Retry => "retried",
            BulkAction::Resolve { .. } => "resolved",
        };
        totals.skipped.print("skipped");
        totals.failed.print("failed for");
        print(&format!("{verb} {} of {selected}\n", totals.done));

        match sent {
            Err(error) => {
                Err(format!("{error}. More may have been changed than is counted here. {REPEAT}")
                    .into())
            }
            Ok(()) if totals.failed.0.is_empty() => Ok(()),
            Ok(()) => Err(format!("the change has failed for some workflows. {REPEAT}").into()),
        }
    }

    async fn send(
        &self,
        program: &Program,
        client: &AdminClient,
        plan: Plan,
        totals: &mut Totals,
    ) -> Result<(), Box<dyn Error>> {
        let advance = progress::items(plan.selected.count);
        for (name, targets) in plan.batches {
            let size = targets.len();
            let request = Request::ChangeBatch { change: self.change_of(&name), targets };
            let answer = ask(program, client, &ActorRequest::Workflows(request)).await?;

            let report: BatchReport = serde_json::from_str(&answer.output)?;
            totals.done += report.done;
            totals.skipped.add(&name, report.skipped);
            totals.failed.add(&name, report.failed);
            advance(size);
        }
        Ok(())
    }
}

impl Plan {
    fn add(&mut self, name: &str, selection: Selection) {
        for batch in selection.batches {
            self.selected.add(name, batch.iter().map(|target| &target.key));
            *self.selected_by_type.entry(name.into()).or_default() += batch.len();
            self.batches.push((name.into(), batch));
        }
        self.skipped.add(name, selection.skipped);
        self.consequence = selection.consequence;
    }

    fn describe(&self) -> String {
        let Self { selected, selected_by_type, consequence, .. } = self;
        let line = |(name, count): (&String, _)| format!("  {}: {count}\n", json::word(name));
        let counts: String = selected_by_type.iter().map(line).collect();
        let total = workflows(selected.count);
        format!("selected {total}: {}\n{counts}{consequence}\n", selected.names())
    }
}

fn workflows(count: usize) -> String {
    format!("{count} workflow{}", if count == 1 { "" } else { "s" })
}

/// Counts workflows, and keeps the names of the first.
#[derive(Default)]
struct Sample {
    count: usize,
    examples: Vec<String>,
}

impl Sample {
    fn add<'a>(&mut self, name: &str, keys: impl ExactSizeIterator<Item = &'a String>) {
        self.count += keys.len();
        let examples = keys.take(EXAMPLES_MAX - self.examples.len());
        self.examples
            .extend(examples.map(|key| format!("{} {}", json::word(name), json::word(key))));
    }

    fn names(&self) -> String {
        let names = self.examples.join(", ");
        match self.count - self.examples.len() {
            0 => names,
            more => format!("{names} and {more} more"),
        }
    }
}

#[derive(Default)]
struct Reasons(BTreeMap<String, Sample>);

impl Reasons {
    fn add(&mut self, name: &str, more: KeysByReason) {
        for (reason, keys) in more {
            self.0.entry(reason).or_default().add(name, keys.iter());
        }
    }

    fn print(&self, verb: &str) {
        for (reason, sample) in &self.0 {
            print(&format!(
                "{verb} {} ({}): {}\n",
                sample.count,
                json::harmless(reason),
                sample.names()
            ));
        }
    }
}
