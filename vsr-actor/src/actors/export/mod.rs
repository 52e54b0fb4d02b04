//! Reads all actors of a backup, and shows their values as JSON with the types of this binary. `vsr-server` writes the
//! files of an export from that.

mod replies;

use super::{
    handler::{
        loading::read,
        type_list::{ActorTypes, VisitActor},
    },
    machine::Actors,
    model::{
        Actor, ActorId, Encoded, Failure,
        actor::{VisitValue, WorkflowValue},
        ask::AskHeader,
        losses::decode_received,
        value::{decode, decode_whole},
        workflow::is_internal,
    },
    state::{DeadLetter, Envelope, State, key_tables, record::ActorRecord, versions::Versions},
    workflow_data::{
        journal::{Entry, MILLISECOND, entries},
        outline::is_whole,
        question::Choice,
        status::WorkflowInfo,
        stored::Stored,
        timeline::Timeline,
        timeline_entry::TimelineEntry,
    },
};
use crate::{Backup, PayloadError, ReplicaError, encoding::on_disk::Failed, util::caught};
use replies::Replies;
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, io, path::Path};

const UNKNOWN_TYPE: &str = "this binary has no such actor type";

/// A value of the application.
#[derive(Debug)]
pub enum Value {
    /// The JSON of its Rust type, which the gateway shows too.
    Json(String),
    /// Its Rust type is not known here.
    Stored(Encoded),
    /// It does not fit its Rust type, or JSON cannot express it.
    Unreadable { stored: Encoded, reason: String },
}

#[derive(Debug)]
pub struct Workflow {
    pub info: WorkflowInfo,
    /// Whether only its key and its outcome are left.
    pub is_expired: bool,
    pub input: Option<Value>,
    pub state: Option<Value>,
    pub output: Option<Value>,
    pub steps: Vec<Step>,
    /// An ended workflow keeps only its latest steps and answers.
    pub has_all_steps: bool,
    pub answers: Vec<Answer>,
}

#[derive(Debug)]
pub struct Step {
    pub entry: TimelineEntry,
    /// For a call that has run: whether it has changed its actor or emitted anything.
    pub has_changed: Option<bool>,
}

/// What an operator has told a workflow.
#[derive(Debug)]
pub struct Answer {
    pub time: u64,
    /// `None` if the operator has resolved the workflow.
    pub choice: Option<Choice>,
    pub value: Option<Encoded>,
    pub note: String,
    pub author: Option<String>,
}

/// A message that is queued, or is a dead letter.
#[derive(Debug)]
pub struct Undelivered<'a> {
    pub to: &'a ActorId,
    pub from: Option<&'a ActorId>,
    pub message: Value,
    /// The outcome of the receiver's question, if the message follows one.
    pub answer: Option<Result<Encoded, Failure>>,
    /// Why it is a dead letter.
    pub failure: Option<&'a str>,
}

/// Receives the contents of a backup. An error ends the reading.
pub trait Sink {
    /// Comes first, with the active version, and each type of the binary or the data with whether it is a workflow.
    fn begin(&mut self, version: u32, types: &BTreeMap<String, bool>) -> io::Result<()>;

    fn actor(&mut self, actor: &ActorId, state: Value) -> io::Result<()>;

    /// The error is why its record cannot be read at all.
    fn workflow(&mut self, id: &ActorId, workflow: Result<Workflow, String>) -> io::Result<()>;

    fn undelivered(&mut self, message: Undelivered<'_>) -> io::Result<()>;
}

/// Passes a backup to `sink`, one record at a time. `progress` gets the bytes that are done, and their total.
///
/// # Errors
/// The backup is damaged, is that of another program or of a later version, or `sink` has failed.
pub fn read_backup<T: ActorTypes, const VERSION: u32>(
    file: &Path,
    progress: &mut dyn FnMut(u64, u64),
    sink: &mut dyn Sink,
) -> Result<Backup, ReplicaError> {
    let mut types = Types::default();
    T::visit(&mut types);

    Actors::<T, VERSION>::visit_records(file, progress, &mut |state, records| {
        let versions = state.head.versions(VERSION, state.head.version);
        let replies = Replies::queued_in(state);
        Reader { types: &types, state, versions, replies }.read(records, sink)
    })
}

/// The functions of each type of this binary.
#[derive(Default)]
struct Types(BTreeMap<&'static str, Type>);

struct Type {
    is_workflow: bool,
    state: fn(&ActorRecord<'_>, Versions) -> Shown,
    message: fn(&[u8], Versions) -> Shown,
    workflow_value: fn(WorkflowValue, &Encoded, Versions) -> Shown,
}

/// `None` if the Rust type is not known.
type Shown = Result<Option<String>, String>;

impl VisitActor for Types {
    fn visit<A: Actor>(&mut self) {
        let functions = Type {
            is_workflow: A::IS_WORKFLOW,
            state: show_state::<A>,
            message: show_message::<A>,
            workflow_value: show_workflow_value::<A>,
        };
        self.0.insert(A::NAME, functions);
    }
}

fn show_state<A: Actor>(record: &ActorRecord<'_>, versions: Versions) -> Shown {
    let state = read::<A>(record, versions).map_err(|failure| failure.to_string());
    to_json(state, record.state, versions)
}

fn show_message<A: Actor>(stored: &[u8], versions: Versions) -> Shown {
    let message = decode_received::<A::Message>(stored, A::MIGRATION).map_err(|error| error.why);
    to_json(message, stored, versions)
}

fn show_workflow_value<A: Actor>(
    which: WorkflowValue,
    stored: &Encoded,
    versions: Versions,
) -> Shown {
    struct ToJson<'a> {
        stored: &'a [u8],
        versions: Versions,
        shown: Shown,
    }

    impl VisitValue for ToJson<'_> {
        fn visit<T: Serialize + DeserializeOwned>(&mut self, value: Result<T, PayloadError>) {
            self.shown = to_json(value.map_err(|error| error.why), self.stored, self.versions);
        }
    }

    let mut visitor = ToJson { stored, versions, shown: Ok(None) };
    A::__visit_workflow_value(which, stored, &mut visitor);
    visitor.shown
}

/// Shows what this binary has decoded from `stored`.
fn to_json<T: Serialize + DeserializeOwned>(
    decoded: Result<T, String>,
    stored: &[u8],
    Versions { binary, active, .. }: Versions,
) -> Shown {
    // Today's type may have replaced a field of a much older backup, and would show a default in its place.
    if binary.saturating_sub(active) > 1
        && let Ok((_, Some(field))) = decode_whole::<T>(stored)
    {
        return Err(format!("this binary lacks its field `{field}`: use one of version {active}"));
    }
    serde_json::to_string(&decoded?).map(Some).map_err(|error| format!("it has no JSON: {error}"))
}

/// Runs the application's code on a stored value.
fn value_of(stored: &[u8], show: impl FnOnce() -> Shown) -> Value {
    let copy = || Encoded(stored.into());
    match caught(show).unwrap_or_else(|panic| Err(format!("its code has panicked: {panic}"))) {
        Ok(Some(json)) => Value::Json(json),
        Ok(None) => Value::Stored(copy()),
        Err(reason) => Value::Unreadable { stored: copy(), reason },
    }
}

struct Reader<'a> {
    types: &'a Types,
    /// It may lack the actors.
    state: &'a State,
    versions: Versions,
    replies: Replies<'a>,
}

impl Reader<'_> {
    fn read(
        &self,
        records: &mut dyn Iterator<Item = Result<(ActorId, Encoded), Failed>>,
        sink: &mut dyn Sink,
    ) -> Result<(), Failed> {
        let types = self.all_types()?;
        sink.begin(self.versions.active, &types)?;

        for next in records {
            let (actor, record) = next?;
            let actor = key_tables::workflow_of(&actor).unwrap_or(actor);
            let record = ActorRecord::of(&record);
            if !record.exists() {
                continue;
            }

            if types.get(actor.type_name()) != Some(&true) {
                sink.actor(&actor, self.state_of(&actor, &record))?;
            } else if let Some(workflow) = self.workflow(&actor, record.state).transpose() {
                sink.workflow(&actor, workflow)?;
            }
        }
        Ok(self.read_undelivered(sink)?)
    }

    /// Returns whether each type is a workflow.
    fn all_types(&self) -> Result<BTreeMap<String, bool>, Failed> {
        let mut types = BTreeMap::new();
        for table in self.state.store.totals.actors.keys() {
            let of_keys = key_tables::type_of(table);
            let name = of_keys.unwrap_or(table);
            let is_workflow = of_keys.is_some() || self.state.head.workflows.contains_key(name);
            *types.entry(name.to_owned()).or_default() |= is_workflow;
        }

        if !types.is_empty() && !types.keys().any(|name| self.types.0.contains_key(name.as_str())) {
            let reason = "this binary has none of the stored actor types: use the program that has written them";
            return Err(reason.into());
        }

        for (name, own) in &self.types.0 {
            types.entry((*name).to_owned()).or_insert(own.is_workflow);
        }
        Ok(types)
    }

    fn state_of(&self, actor: &ActorId, record: &ActorRecord<'_>) -> Value {
        value_of(record.state, || {
            let own = self.types.0.get(actor.type_name()).ok_or(UNKNOWN_TYPE)?;
            (own.state)(record, self.versions)
        })
    }

    /// Returns `None` for a record that only counts how often its key was freed.
    fn workflow(&self, id: &ActorId, state: &[u8]) -> Result<Option<Workflow>, String> {
        let mut stored: Stored = decode(state).map_err(|error| error.why)?;
        let is_expired = stored.safeguards.key_kept_since.is_some();
        // Only a saga has a timeline after its expiry. Any other key that stays taken gets the same, with an unknown status.
        stored.safeguards.declared.is_saga |= is_expired;
        self.replies.add_to(id, &mut stored);

        let Some(Timeline { info, input, entries: steps, .. }) = Timeline::of(id.key(), &stored)
        else {
            return Ok(None);
        };
        let journal: Vec<_> = entries(&stored.journal).collect::<Result<_, _>>()?;
        let has_seed = stored.safeguards.seed.is_some();

        let show = |which, value: &Encoded| self.workflow_value(id, which, value);
        let output = info.output.as_ref().map(|output| show(WorkflowValue::Output, output));
        // A deploy may change the type of an output that only expired sagas have. That output then counts as gone.
        let is_gone = |output: &Value| is_expired && matches!(output, Value::Unreadable { .. });

        let step = |entry: TimelineEntry| Step { has_changed: entry.has_changed, entry };

        Ok(Some(Workflow {
            is_expired,
            input: input.map(|input| show(WorkflowValue::Input, &input)),
            state: info.state.as_ref().map(|state| show(WorkflowValue::State, state)),
            output: output.filter(|output| !is_gone(output)),
            steps: steps.into_iter().map(step).collect(),
            has_all_steps: stored.progress.is_unfinished() || is_whole(&journal, has_seed),
            answers: answers(journal, info.started_at),
            info,
        }))
    }

    /// A binary may drop a type of workflow once all its runs have ended, so such a type is no error.
    fn workflow_value(&self, id: &ActorId, which: WorkflowValue, stored: &Encoded) -> Value {
        let own = self.types.0.get(id.type_name());
        value_of(stored, || {
            own.map_or(Ok(None), |own| (own.workflow_value)(which, stored, self.versions))
        })
    }

    fn read_undelivered(&self, sink: &mut dyn Sink) -> io::Result<()> {
        let head = &self.state.head;
        let parked = head.waiting.messages.iter().map(|(_, parked)| &parked.envelope);
        for Envelope { to, from, message, .. } in
            parked.chain(head.queue.iter().map(|(_, envelope)| envelope))
        {
            if !self.is_in_steps(to, from.as_ref(), message) {
                sink.undelivered(self.undelivered(to, from.as_ref(), message))?;
            }
        }

        for (_, DeadLetter { to, from, message, reason, .. }) in head.dead_letters.iter() {
            let letter = self.undelivered(to, from.as_ref(), message);
            sink.undelivered(Undelivered { failure: Some(reason), ..letter })?;
        }
        Ok(())
    }

    /// Whether a message is a workflow's call, or only keeps its journal. A sum must not find those twice.
    fn is_in_steps(&self, to: &ActorId, from: Option<&ActorId>, message: &[u8]) -> bool {
        let is_workflow =
            |actor: &ActorId| self.state.head.workflows.contains_key(&actor.type_name);
        let asks = AskHeader::split(message).0.is_some_and(|header| header.then(true).is_some());
        asks && from.is_some_and(is_workflow) || is_workflow(to) && is_internal(message)
    }

    fn undelivered<'a>(
        &self,
        to: &'a ActorId,
        from: Option<&'a ActorId>,
        message: &[u8],
    ) -> Undelivered<'a> {
        let (header, message) = AskHeader::split(message);
        let own = self.types.0.get(to.type_name());
        let message =
            value_of(message, || own.map_or(Ok(None), |own| (own.message)(message, self.versions)));

        let answer = header.and_then(|header| header.outcome().cloned());
        Undelivered { to, from, message, answer, failure: None }
    }
}

fn answers(journal: Vec<(u64, Entry)>, started_at: u64) -> Vec<Answer> {
    let answer_in = |(offset, entry): (u64, Entry)| {
        let time = started_at + offset * MILLISECOND;
        match entry {
            Entry::Resolved(note) => {
                Some(Answer { time, choice: None, value: None, note, author: None })
            }
            Entry::Answered(_, answer) => {
                let (note, author) = answer.note_and_author();
                Some(Answer {
                    time,
                    choice: Some(answer.choice),
                    value: answer.value.clone(),
                    note: note.into(),
                    author: author.map(Into::into),
                })
            }
            _ => None,
        }
    };
    journal.into_iter().filter_map(answer_in).collect()
}
