//! Steps the operator, the effect runners and the watchers, and hands their operations to the clients.

use super::{
    effects::{Outcomes, Runners},
    group::{Action, Operation, Probe, Status, Submitted, Ticket},
    model::Model,
    operator::Operator,
    watchers::Watchers,
};
use crate::{checkers::Violation, host::Host, prng::Prng, subject::Tasks, trace::Trace};
use bytes::Bytes;
use std::{cell::RefCell, collections::BTreeMap, fmt, rc::Rc};
use vsr_actor::{
    Payload,
    actors::{ActorLimits, inject::View},
};

/// An operation that is not committed after this many steps is sent again, because clients crash.
const RESEND_STEPS: u64 = 60;

type AdjustLimits = dyn Fn(&mut Prng, &mut ActorLimits);

/// The user's settings.
#[derive(Default)]
pub(super) struct Settings {
    pub(super) outcomes: Outcomes,
    pub(super) limits: Option<Box<AdjustLimits>>,
    pub(super) has_no_panics: bool,
    pub(super) allows_panics: bool,
    pub(super) dropped_fields: Vec<String>,
    /// One for each binary.
    pub(super) probes: Vec<Probe>,
}

/// The operations that are not committed yet, by ticket, each with the step at which it is sent next.
#[derive(Default)]
struct Outbox {
    waiting: BTreeMap<u64, (u64, Bytes)>,
    tickets: u64,
}

/// What a task can use during one step.
pub(super) struct Context<'a> {
    pub(super) settings: &'a Settings,
    pub(super) model: &'a mut Model,
    pub(super) prng: &'a mut Prng,
    pub(super) hosts: &'a [Host],
    pub(super) trace: &'a mut Trace,
    /// Counts the steps.
    pub(super) now: u64,
    /// Nothing fails or stalls any more.
    pub(super) is_ending: bool,
    outbox: &'a mut Outbox,
}

impl<'a> Context<'a> {
    /// Returns the state of a running replica.
    pub(super) fn state_of(&self, replica: usize) -> Option<(Status, View<'a>)> {
        let machine = Some(&self.hosts[replica]).filter(|host| host.is_up())?.machine().as_any()?;
        self.settings.probes.iter().find_map(|probe| probe(machine))
    }

    /// Returns whether a replica runs the former binary. If both have the same type, each restart changes it.
    pub(super) fn runs_former(&self, replica: usize) -> bool {
        let (host, probes) = (&self.hosts[replica], &self.settings.probes);
        let runs = |index: usize| {
            probes
                .get(index)
                .zip(host.machine().as_any())
                .is_some_and(|(probe, it)| probe(it).is_some())
        };
        runs(1) && (!runs(0) || host.boots % 2 == 1)
    }

    /// Returns the state of a random replica that has executed `op`.
    pub(super) fn state_after(&mut self, op: u64) -> Option<(Status, View<'a>)> {
        let (first, count) = (self.prng.index(self.hosts.len()), self.hosts.len());
        (first..first + count)
            .filter_map(|it| self.state_of(it % count))
            .find(|(status, _)| status.op >= op)
    }

    /// Returns `true` with a probability of `per_mille` in 1000, until the run is ending.
    pub(super) fn goes_wrong(&mut self, per_mille: u64) -> bool {
        !self.is_ending && self.prng.chance(per_mille)
    }

    /// Commits an action at least once, and returns the number of its ticket.
    pub(super) fn submit(&mut self, action: Action) -> u64 {
        self.submit_as(Submitted { action, ticket: None, introduced_in: 0, text: None })
    }

    pub(super) fn submit_as(&mut self, submitted: Submitted) -> u64 {
        self.outbox.tickets += 1;
        let (number, mut bytes) = (self.outbox.tickets, Vec::new());
        let ticket = Some(Ticket { number, generation: self.model.status.generation });
        Operation(Submitted { ticket, ..submitted }).encode(&mut bytes);
        self.outbox.waiting.insert(number, (0, bytes.into()));
        number
    }
}

pub(super) struct ActorTasks {
    settings: Rc<Settings>,
    model: Rc<RefCell<Model>>,
    prng: Prng,
    outbox: Outbox,
    now: u64,
    is_ending: bool,
    operator: Operator,
    runners: Runners,
    watchers: Watchers,
}

impl ActorTasks {
    pub(super) fn new(seed: u64, settings: Rc<Settings>, model: Rc<RefCell<Model>>) -> Self {
        model.borrow_mut().reset();
        let mut prng = Prng::new(!seed.rotate_left(8));
        let (operator, runners, watchers) =
            (Operator::new(&mut prng), Runners::new(&mut prng), Watchers::new(&mut prng));
        let outbox = Outbox::default();
        Self {
            settings,
            model,
            prng,
            outbox,
            now: 0,
            is_ending: false,
            operator,
            runners,
            watchers,
        }
    }
}

impl Tasks for ActorTasks {
    fn step(
        &mut self,
        hosts: &[Host],
        trace: &mut Trace,
        is_ending: bool,
    ) -> Result<bool, Violation> {
        (self.now, self.is_ending) = (self.now + 1, is_ending);
        let Self { settings, prng, outbox, now, .. } = self;
        let model = &mut *self.model.borrow_mut();
        outbox.waiting.retain(|ticket, _| !model.tickets.contains_key(ticket));
        let cx = &mut Context { settings, model, prng, hosts, trace, now: *now, is_ending, outbox };
        self.runners.step(cx)?;
        self.watchers.step(cx)?;
        self.operator.step(cx, &self.watchers)
    }

    fn next_operation(&mut self) -> Option<Bytes> {
        if !self.is_ending && self.prng.chance(300) {
            return None;
        }
        let (send_at, bytes) =
            self.outbox.waiting.values_mut().find(|(send_at, _)| *send_at <= self.now)?;
        *send_at = self.now + RESEND_STEPS;
        Some(bytes.clone())
    }
}

impl fmt::Debug for ActorTasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorTasks").field("now", &self.now).finish_non_exhaustive()
    }
}
