//! The operator's side of `actors send --from`: checks the file, asks, sends it in batches, and reports.

use super::{
    Types,
    checking::{self, Checked},
    pace::Pace,
};
use crate::{
    AdminClient, Program,
    actors::{
        client::{ask, confirm},
        json,
        protocol::{
            Request,
            send::{Fate, Line, Terms},
        },
        table::count,
    },
    process::{self, Level},
    program::print,
    progress,
};
use std::{collections::HashMap, error::Error, io, path::Path, process::ExitCode, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// A batch ends with the line that takes it to this size.
const BATCH_BYTES: usize = 512 << 10;

/// How long the command tries again while no line gets through, as in a failover or an overload.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A batch is safe to send again, so the command need not wait long for a replica that may have lost its power.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

const ACCEPTED_EARLIER: &str = "A line that was accepted earlier has changed nothing now, even if its actor was deleted \
    since. To run it again, give it a new idempotency_key.";

pub(in crate::actors) struct SendFile<'a> {
    pub(in crate::actors) type_name: &'a str,
    pub(in crate::actors) file: &'a Path,
    pub(in crate::actors) is_confirmed: bool,
}

impl SendFile<'_> {
    pub(in crate::actors) fn run(
        &self,
        program: &Program,
        client: &AdminClient,
        types: Types,
    ) -> ExitCode {
        process::run(program, Level::WARN, async {
            let request = Request::SendTerms { type_name: self.type_name.into() };
            let terms = serde_json::from_str(&ask(program, client, &request).await?.output)?;
            let checked = self.check(types, &terms)?;

            let retention = humantime::format_duration(terms.idempotency_retention);
            let repeat = format!(
                "A repeat changes nothing twice within {retention} of a line's first handling (idempotency_retention)"
            );
            print(&format!("{}{repeat}.\n", self.summary(&checked)));
            if !self.is_confirmed {
                confirm()?;
            }

            let mut sender = Sender::new(program, client.clone(), self.type_name);
            let total = checked.count;
            let sent = sender.send_all(checked).await;
            sender.totals.report(total, sent, &repeat)
        })
    }

    fn check(&self, types: Types, terms: &Terms) -> Result<Checked, String> {
        let check = (types.checker)(self.type_name).ok_or(
            "this binary does not have that actor type: use the one that the replica runs",
        )?;

        let _spinner = progress::spinner("checking the file");
        let checked = checking::check(self.file, check, terms)?;
        // The query that should have written it may have failed.
        if checked.count == 0 {
            return Err("nothing was changed, because the file has no messages".into());
        }
        Ok(checked)
    }

    fn summary(&self, checked: &Checked) -> String {
        let messages = count(checked.count as u64, "message");
        let actors = count(checked.actors as u64, "actor");
        let methods =
            checked.methods.iter().map(|(method, count)| format!("  {method}: {count}\n"));
        let methods: String = methods.collect();
        format!("checked {messages} for {actors} of type {}\n{methods}", json::word(self.type_name))
    }
}

struct Sender<'a> {
    program: &'a Program,
    client: AdminClient,
    type_name: &'a str,
    totals: Totals,
    pace: Pace,
    /// Why it has last waited.
    obstacle: String,
}

impl<'a> Sender<'a> {
    fn new(program: &'a Program, client: AdminClient, type_name: &'a str) -> Self {
        Self {
            program,
            client,
            type_name,
            totals: Totals::default(),
            pace: Pace::new(),
            obstacle: String::new(),
        }
    }

    async fn send_all(&mut self, checked: Checked) -> Result<(), Box<dyn Error>> {
        let advance = progress::items(checked.count);
        let mut lines = checked.into_lines();
        let mut unreported = 0;
        let mut reported_at = Instant::now();

        loop {
            let batch = next_batch(&mut lines, self.pace.lines)?;
            if batch.is_empty() {
                return Ok(());
            }

            unreported += batch.len();
            self.send_batch(batch).await?;
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                advance(std::mem::take(&mut unreported));
                reported_at = Instant::now();
            }
        }
    }

    /// Returns once each line is settled, so that no line of the next batch can overtake it.
    async fn send_batch(&mut self, mut pending: Vec<Line>) -> Result<(), Box<dyn Error>> {
        let mut last_progress = Instant::now();
        loop {
            let before = pending.len();
            let obstacle = match self.ask(&pending).await {
                Ok(fates) => self.totals.settle(&mut pending, fates),
                Err(error) => {
                    // Another of the replicas in --admin may be ready.
                    self.client = self.client.at(self.client.addresses(self.program)?.join(","));
                    Some(error.to_string())
                }
            };
            let Some(obstacle) = obstacle else { return Ok(()) };

            if pending.len() < before {
                last_progress = Instant::now();
            } else if last_progress.elapsed() >= PATIENCE {
                return Err(format!("stopped at line {}: {obstacle}", pending[0].number).into());
            }
            self.wait(obstacle).await;
        }
    }

    async fn ask(&mut self, lines: &[Line]) -> Result<Vec<Fate>, Box<dyn Error>> {
        let request = Request::SendBatch { type_name: self.type_name.into(), lines: lines.into() };
        let begun = Instant::now();
        let answer = timeout(ANSWER_TIMEOUT, ask(self.program, &self.client, &request)).await;
        let answer = answer.map_err(|_| "the replica does not answer")??;
        self.pace.observe(begun.elapsed());

        let fates: Vec<Fate> = serde_json::from_str(&answer.output)?;
        if fates.len() != lines.len() {
            return Err("the answer is invalid: use the binary that the replica runs".into());
        }
        Ok(fates)
    }

    async fn wait(&mut self, obstacle: String) {
        if obstacle != self.obstacle {
            eprintln!("trying again: {}", json::harmless(&obstacle));
            self.obstacle = obstacle;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn next_batch(
    lines: &mut impl Iterator<Item = io::Result<Line>>,
    size: usize,
) -> io::Result<Vec<Line>> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while batch.len() < size
        && bytes < BATCH_BYTES
        && let Some(line) = lines.next().transpose()?
    {
        bytes += line.key.len() + line.message.len() + line.idempotency_key.len();
        batch.push(line);
    }
    Ok(batch)
}

#[derive(Debug, Default, PartialEq)]
struct Totals {
    handled: usize,
    repeated: usize,
    refused: usize,
    failed: usize,
}

impl Totals {
    /// Counts and prints the lines that are settled, and leaves the others pending. Returns why those must wait.
    fn settle(&mut self, pending: &mut Vec<Line>, mut fates: Vec<Fate>) -> Option<String> {
        fail_overtaken(pending, &mut fates);

        let mut obstacle = None;
        for (line, fate) in std::mem::take(pending).into_iter().zip(fates) {
            let report = |verb, reason: &str| {
                let key = json::word(&line.key);
                print(&format!("line {}: {key} {verb}: {}\n", line.number, json::harmless(reason)));
            };

            match fate {
                Fate::Handled => self.handled += 1,
                Fate::Repeated => self.repeated += 1,
                Fate::Refused(reason) => {
                    self.refused += 1;
                    report("has refused", &reason);
                }
                Fate::Failed(reason) => {
                    self.failed += 1;
                    report("has failed", &reason);
                }
                Fate::Postponed(reason) | Fate::Unknown(reason) => {
                    obstacle.get_or_insert(reason);
                    pending.push(line);
                }
            }
        }
        obstacle
    }

    fn report(
        &self,
        total: usize,
        sent: Result<(), Box<dyn Error>>,
        repeat: &str,
    ) -> Result<(), Box<dyn Error>> {
        let Self { handled, repeated, refused, failed } = *self;
        print(&format!(
            "accepted {handled} of {total}, accepted earlier {repeated}, refused {refused}, failed {failed}\n"
        ));
        if repeated > 0 {
            eprintln!("{ACCEPTED_EARLIER}");
        }

        let advice = match sent {
            Err(error) => format!("{error}. Later lines may have been handled. {repeat}"),
            Ok(()) if refused > 0 => format!(
                "some lines were refused. Each gets the same refusal again, until you give it a new idempotency_key. {repeat}"
            ),
            Ok(()) if failed > 0 => format!("some lines have failed. {repeat}"),
            Ok(()) => return Ok(()),
        };
        Err(advice.into())
    }
}

/// An overload can end within a batch. A line must not then run after a later one for its actor, unless the operator
/// decides that.
fn fail_overtaken(lines: &[Line], fates: &mut [Fate]) {
    let mut handled_later = HashMap::new();
    for (line, fate) in lines.iter().zip(fates).rev() {
        match (&*fate, handled_later.get(&line.key)) {
            (Fate::Handled | Fate::Refused(_), _) => {
                _ = handled_later.insert(&line.key, line.number)
            }
            (Fate::Postponed(reason), Some(later)) => {
                *fate = Fate::Failed(format!(
                    "{reason}. It was not handled, but line {later} for the same actor was, so a repeat runs them in \
                     the other order"
                ));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_postponed_line_is_sent_again_unless_a_later_one_for_its_actor_has_run() {
        let line = |(number, key): (u64, &str)| Line {
            number,
            key: key.into(),
            message: String::new(),
            idempotency_key: String::new(),
        };
        let mut pending = Vec::from_iter((1..).zip(["a", "b", "c", "a", "c", "a"]).map(line));
        let postponed = || Fate::Postponed("overloaded".into());
        let unknown = Fate::Unknown("no answer".into());
        let fates =
            vec![postponed(), postponed(), unknown, Fate::Handled, Fate::Handled, postponed()];

        let mut totals = Totals::default();
        assert_eq!(totals.settle(&mut pending, fates).as_deref(), Some("overloaded"));
        assert_eq!(Vec::from_iter(pending.iter().map(|line| line.number)), [2, 3, 6]);
        assert_eq!(totals, Totals { handled: 2, repeated: 0, refused: 0, failed: 1 });
    }
}
