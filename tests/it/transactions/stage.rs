//! What the handlers, the disks and the clients of one history share, outside the replicated state.

use crate::{
    actors::Ticket,
    observations::Observation,
    script::{Script, ScriptId, Step},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Condvar, Mutex, MutexGuard, Weak},
    time::Duration,
};
use vsr_actor::actors::inject::Bug;
use vsr_core::{Entry, RequestNumber, SessionId};

/// Handlers may run on any thread, so their messages name a stage in this list.
static STAGES: Mutex<Vec<Weak<Stage>>> = Mutex::new(Vec::new());

/// How often each kind of situation has occurred.
pub(crate) type Situations = BTreeMap<String, u64>;

pub(crate) struct Stage {
    number: usize,
    pub(crate) bug: Option<Bug>,
    pub(crate) timeout: Duration,
    notes: Mutex<Notes>,
    has_ended: Condvar,
}

#[derive(Default)]
pub(crate) struct Notes {
    scripts: Vec<Arc<Script>>,
    /// The committed entries, by their first op-number.
    pub(crate) log: BTreeMap<u64, Entry>,
    /// The script of each call that has reached its handler. The log has only results.
    pub(crate) calls: BTreeMap<(SessionId, RequestNumber), ScriptId>,
    /// The scripts that are called with an idempotency key.
    pub(crate) keyed: BTreeSet<ScriptId>,
    pub(crate) observations: Vec<Observation>,
    pub(crate) situations: Situations,

    pub(crate) is_disk_full: bool,
    /// The op-number that was committed when the disks first filled up.
    pub(crate) first_full_op: Option<u64>,
    /// How often in a row the only replica has measured a full disk. `None` in a larger group.
    pub(crate) full_measurements: Option<u32>,
    /// The timestamps of the operations whose primary certainly knew that its disk was full.
    pub(crate) times_without_space: BTreeSet<u64>,
    /// How many of the next reads of callees fail.
    pub(crate) failing_reads: u32,
    pub(crate) is_next_read_slow: bool,

    /// The real time that threads were blocked on purpose.
    pub(crate) blocked: Duration,
    hung: BTreeSet<ScriptId>,
    nonce: u64,
    has_ended: bool,
}

impl Stage {
    pub(crate) fn new(bug: Option<Bug>, timeout: Duration) -> Arc<Self> {
        let mut stages = STAGES.lock().unwrap();
        let number = stages.len();
        let stage = Arc::new(Self {
            number,
            bug,
            timeout,
            notes: Mutex::default(),
            has_ended: Condvar::new(),
        });
        stages.push(Arc::downgrade(&stage));
        stage
    }

    pub(crate) fn of(ticket: Ticket) -> Arc<Self> {
        let stage = STAGES.lock().unwrap()[!ticket.stage].upgrade();
        stage.expect("the history has not ended")
    }

    pub(crate) fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap()
    }

    pub(crate) fn add_script(&self, is_transaction: bool, steps: Vec<Step>) -> ScriptId {
        let scripts = &mut self.notes().scripts;
        scripts.push(Arc::new(Script { is_transaction, steps }));
        scripts.len() - 1
    }

    pub(crate) fn script(&self, id: ScriptId) -> Arc<Script> {
        self.notes().scripts[id].clone()
    }

    /// Shows the first steps of a script and of its callees.
    pub(crate) fn describe(&self, id: ScriptId, depth: usize) -> String {
        let script = self.script(id);
        let steps = &script.steps[..script.steps.len().min(10)];
        let mark = if script.is_transaction { "transaction" } else { "message" };

        let mut text = format!("{}{mark} {id}: {steps:?}\n", "  ".repeat(depth));
        for step in steps {
            if let Step::Invoke(_, callee) | Step::Try(_, callee) | Step::CatchUnwind(_, callee) =
                step
            {
                text += &self.describe(*callee, depth + 1);
            }
        }
        text
    }

    pub(crate) fn ticket(&self, script: ScriptId) -> Ticket {
        // The complement always has the same encoded size, so a seed does not depend on the histories before it.
        Ticket { stage: !self.number, script, nonce: 0 }
    }

    /// Returns a ticket that differs in each run of a handler, as one with a UUID would.
    pub(crate) fn fresh_ticket(&self, script: ScriptId) -> Ticket {
        let mut notes = self.notes();
        notes.nonce += 1;
        Ticket { nonce: notes.nonce, ..self.ticket(script) }
    }

    pub(crate) fn observe(&self, observation: Observation) {
        self.notes().observations.push(observation);
    }

    pub(crate) fn count(&self, situation: impl Into<String>) {
        *self.notes().situations.entry(situation.into()).or_default() += 1;
    }

    /// Returns the last op-number that a replica has stored as committed.
    pub(crate) fn committed(&self) -> u64 {
        self.notes().log.last_key_value().map_or(0, |(_, entry)| entry.last().0)
    }

    pub(crate) fn block_for(&self, time: Duration) {
        // The watchdog may give this thread up, and the history then continues before the sleep has ended.
        self.notes().blocked += time;
        std::thread::sleep(time);
    }

    /// Blocks until the end of the history, unless this script has hung before. Returns whether it has blocked.
    pub(crate) fn hang_once(&self, script: ScriptId) -> bool {
        let mut notes = self.notes();
        let is_first = notes.hung.insert(script);
        if is_first {
            notes.blocked += self.timeout;
            drop(self.has_ended.wait_while(notes, |notes| !notes.has_ended));
        }
        is_first
    }

    /// Releases the threads that hang.
    pub(crate) fn end(&self) {
        self.notes().has_ended = true;
        self.has_ended.notify_all();
    }
}
