//! Runs some programs in a real group, under the troubles that a seed draws.

use crate::{
    bank::{Bank, Instruction, Ledger},
    clock::Clock,
    code::{Job, effects},
    program::{Program, Style},
    wishes::{Receipt, customer},
};
use std::{ops::Deref, sync::Arc, time::Duration};
use tokio::{task::JoinHandle, time::Instant};
use vsr_actor::{
    Config,
    actors::{ActorLimits, inject::evict_workflows, prelude::*, workflows::*},
};
use vsr_test_group::Group;
use vsr_test_support::Random;

pub(crate) const PROGRAMS: usize = 8;
pub(crate) const SECOND: Duration = Duration::from_secs(1);

type Types = (Ledger, Run<Job>);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Trouble {
    Cancellation,
    Signal,
    Retry,
    Eviction,
    Outage,
    Failover,
    SmallLimits,
    Hold,
    /// An operator retries, discards or deletes an effect, or retries or discards the dead letters.
    Command,
    Deletion,
    Deploy,
    Restore,
}

/// What was done to one workflow.
#[derive(Clone, Debug, Default)]
pub(crate) struct Treatment {
    pub(crate) cancelled_at: Option<Instant>,
    pub(crate) signals: u64,
    /// An operator has given up one of its steps.
    pub(crate) has_lost_step: bool,
    pub(crate) is_deleted: bool,
    /// `workflows check` has said before a deploy that one of its messages would change.
    pub(crate) was_warned_of: bool,
    /// It has asked an operator to undo a step by hand.
    pub(crate) has_asked_for_help: bool,
    pub(crate) receipts: Vec<Receipt>,
    /// When an operator has resolved it, and the error that it was undoing.
    pub(crate) resolved: Option<(Instant, WorkflowError)>,
}

pub(crate) struct TroubledGroup {
    pub(crate) programs: Arc<[Program]>,
    pub(crate) treatments: Vec<Treatment>,
    pub(crate) troubles: Vec<(Trouble, Instant)>,
    pub(crate) bank: Bank,
    random: Random,
    style: Style,
    customers: Vec<JoinHandle<Vec<Receipt>>>,
    release: usize,
    group: Group<Types>,
}

impl Deref for TroubledGroup {
    type Target = Group<Types>;

    fn deref(&self) -> &Self::Target {
        &self.group
    }
}

fn config() -> Config {
    let mut config = Config::default();
    config.idle_heartbeat_interval = Some(100 * SECOND);
    config
}

impl TroubledGroup {
    /// Returns the group once its troubles are over, and an operator has done all that it asks for.
    pub(crate) async fn run(seed: u64, style: Style, clock: Clock) -> Self {
        use Trouble::*;

        let mut random = Random(seed);
        let rare =
            [Retry, Eviction, Outage, Failover, SmallLimits, Hold, Command, Deletion, Deploy];
        let mut troubles = vec![Cancellation, Signal];
        troubles.extend(rare.into_iter().filter(|_| random.below(3) == 0));
        if clock == Clock::Running {
            // Eviction is a switch of the test's thread, and a deploy's check needs a group at rest.
            troubles.retain(|trouble| !matches!(trouble, Eviction | Deploy));
        }

        let mut group =
            Self::start(random, style, clock, if troubles.contains(&Failover) { 3 } else { 1 })
                .await;
        for index in 0..PROGRAMS {
            group.place_order(index).await;
        }

        for _ in 0..group.random.below(16) {
            // Without a pause, a trouble meets the turns that the last one has caused.
            let pause = group.random.pick(&[1, 3000, 3000]);
            clock.sleep(group.random.millis(pause)).await;
            let trouble = group.random.pick(&troubles);
            group.cause(trouble).await;
        }

        // A restore would lose the updates that follow its backup.
        for (treatment, customer) in group.treatments.iter_mut().zip(&mut group.customers) {
            treatment.receipts = customer.await.unwrap();
        }

        if !group.had(Deploy) && group.random.below(5) == 0 {
            group.cause(Restore).await;
        }
        group.heal().await;
        group
    }

    async fn start(mut random: Random, style: Style, clock: Clock, replicas: usize) -> Self {
        evict_workflows(false);
        let programs = (0..PROGRAMS).map(|_| Program::draw(&mut random, style)).collect();
        let builder = Cluster::builder(replicas, Actors::default)
            .config(config())
            .seed(random.below(1 << 32));
        let cluster = builder.start().await.unwrap();
        let bank = Bank::new(clock);
        let mut group = Group::with_effects(cluster, effects(&programs, 0, &bank));
        group.system = group.system.with_deadline(1000 * SECOND);

        let treatments = vec![Treatment::default(); PROGRAMS];
        Self {
            programs,
            treatments,
            troubles: Vec::new(),
            bank,
            random,
            style,
            customers: Vec::new(),
            release: 0,
            group,
        }
    }

    async fn place_order(&mut self, index: usize) {
        let key = index.to_string();
        let order = self.group.system.workflow(&key);
        let is_overtaken = self.style.is_steered() && self.random.below(2) == 0;
        if is_overtaken {
            self.signal(index).await;
        }
        assert_eq!(order.start(Job::Order(index)).await, Ok(!is_overtaken));

        if self.style.is_steered() {
            let impatient = self.group.system.with_deadline(SECOND).workflow(&key);
            let random = Random(self.random.below(1 << 32));
            self.customers.push(tokio::spawn(customer(impatient, random, self.bank.clock)));
        }
    }

    async fn signal(&mut self, index: usize) {
        let order = self.group.system.workflow(index.to_string());
        let is_queued = match self.style {
            Style::Plain => order.signal(()).await.is_ok(),
            Style::Steered | Style::Entangled => {
                order.signal_with_start(Job::Order(index), ()).await.is_ok()
            }
        };
        self.treatments[index].signals += u64::from(is_queued);
    }

    pub(crate) fn had(&self, trouble: Trouble) -> bool {
        self.troubles.iter().any(|(caused, _)| *caused == trouble)
    }

    async fn cause(&mut self, trouble: Trouble) {
        self.troubles.push((trouble, Instant::now()));
        let index = self.random.below(PROGRAMS as u64) as usize;
        let key = index.to_string();
        let begins = self.random.below(3) > 0;
        match trouble {
            Trouble::Cancellation => self.cancel(index, begins).await,
            Trouble::Signal => self.signal(index).await,
            Trouble::Retry => self.retry(&key).await,
            Trouble::Eviction => evict_workflows(begins),
            Trouble::Outage => self.set_outage(begins).await,
            Trouble::Failover => self.fail_over().await,
            Trouble::SmallLimits => self.lower_limits().await,
            Trouble::Hold if begins => self
                .group
                .system
                .hold_effects(self.random.pick(&[None, Some("charge"), Some("workflow-turn")]))
                .await
                .unwrap(),
            Trouble::Hold => self.group.system.resume_effects().await.unwrap(),
            Trouble::Command => self.command().await,
            // Only one, because nothing is promised for it.
            Trouble::Deletion => {
                self.treatments[0].is_deleted |=
                    self.group.system.delete_workflow(Job::NAME, "0").await.is_ok()
            }
            Trouble::Deploy => self.deploy().await,
            Trouble::Restore => self.restore().await,
        }
    }

    async fn cancel(&mut self, index: usize, is_customer: bool) {
        let key = index.to_string();
        let workflow = self.group.system.workflow::<Job>(&key);
        let is_stuck = workflow.status().await.unwrap().is_some_and(|info| info.stuck.is_some());
        let accepted = if is_customer {
            workflow.cancel().await
        } else {
            self.group.system.cancel_workflow(Job::NAME, &key).await
        };
        if accepted == Ok(true) {
            self.treatments[index].cancelled_at.get_or_insert(Instant::now());
            self.treatments[index].has_lost_step |= is_stuck && !is_customer;
        }
    }

    async fn retry(&mut self, key: &str) {
        let Some(info) = self.group.system.workflow::<Job>(key).status().await.unwrap() else {
            return;
        };
        if info.error.is_some_and(|error| error.to_string().contains("by hand")) {
            self.treatments[key.parse::<usize>().unwrap()].has_asked_for_help = true;
        }
        self.group.system.retry_workflow(Job::NAME, key).await.unwrap();
    }

    /// Resolves about half of the orders whose undo has failed.
    async fn resolve(&mut self) {
        for info in
            self.group.system.workflows_needing_operator(Job::NAME, None).await.unwrap().rows
        {
            let Ok(index) = info.key.parse::<usize>() else { continue };
            if info.status == WorkflowStatus::UndoFailed && self.random.below(2) == 0 {
                assert_eq!(
                    self.group.system.resolve_workflow(Job::NAME, &info.key, "refunded").await,
                    Ok(true)
                );
                self.treatments[index].resolved = Some((Instant::now(), info.cause.unwrap()));
            }
        }
    }

    async fn set_outage(&self, is_closed: bool) {
        self.bank.books().is_closed = is_closed;
        for index in 0..PROGRAMS {
            self.group
                .system
                .actor::<Ledger>(index.to_string())
                .request(Instruction::Freeze(is_closed))
                .await
                .unwrap()
                .unwrap();
        }
    }

    async fn lower_limits(&mut self) {
        let mut limits = ActorLimits::default();
        limits.state_bytes_max = self.random.pick(&[1500, 4000, 10_000]);
        limits.message_bytes_max = self.random.pick(&[2000, 64_000]);
        limits.outputs_max = self.random.pick(&[8, 4096]);
        self.group.system.set_limits(limits).await.unwrap();
    }

    async fn command(&mut self) {
        let effects = self.group.system.effects(None).await.unwrap();
        let effect = effects.get(self.random.below(effects.len().max(1) as u64) as usize);
        match (self.random.below(5), effect) {
            (0, Some(effect)) => {
                _ = self.group.system.retry_effects(Some(effect.id)).await.unwrap()
            }
            (choice @ (1 | 2), Some(effect)) => {
                if let Ok(index) = effect.actor.key()[..1].parse::<usize>() {
                    self.treatments[index].has_lost_step = true;
                }
                match choice {
                    1 => _ = self.group.system.discard_effects(Some(effect.id)).await.unwrap(),
                    _ => _ = self.group.system.delete_effect(effect.id).await.unwrap(),
                }
            }
            (3, _) => _ = self.group.system.retry_dead_letters(None).await.unwrap(),
            _ => _ = self.group.system.discard_dead_letters(None).await.unwrap(),
        }
    }

    fn effects(&self) -> Effects {
        effects(&self.programs, self.release, &self.bank)
    }

    async fn fail_over(&mut self) {
        self.group.crash_primary().await;
        self.group.deploy(self.effects());
        self.group.system.stats().await.unwrap();
        self.bank.clock.sleep(SECOND).await;
    }

    /// Switches to the other release, whatever the check says.
    async fn deploy(&mut self) {
        self.group.stop_runner();
        self.bank.clock.sleep(SECOND / 10).await;
        self.release = 1 - self.release;

        let effects = self.effects();
        let check = self
            .group
            .cluster
            .client()
            .read_linearizable(move |actors| effects.check_workflows(actors))
            .await
            .unwrap();
        for (workflow, _) in
            check.warnings.iter().filter(|(_, text)| text.contains("another message"))
        {
            self.treatments[workflow.key().parse::<usize>().unwrap()].was_warned_of = true;
        }
        self.group.deploy(self.effects());
    }

    /// Loses the group some seconds after a backup.
    async fn restore(&mut self) {
        let backup = self.group.backup().await;
        self.bank.clock.sleep(self.random.millis(8000)).await;

        self.group.restore(backup, config()).await;
        self.group.deploy(self.effects());
    }

    async fn heal(&mut self) {
        self.bank.clock.sleep(self.random.millis(20_000)).await;
        self.group.system.set_limits(ActorLimits::default()).await.unwrap();
        self.group.system.resume_effects().await.unwrap();
        self.set_outage(false).await;
        if self.style.is_steered() {
            self.resolve().await;
        }

        // A busy machine may need many rounds.
        let rounds = if self.bank.clock == Clock::Paused { 16 } else { 300 };
        for round in 1..=rounds {
            self.group.system.retry_dead_letters(None).await.unwrap();
            let mut unfinished = self.group.system.workflows(Job::NAME, None).await.unwrap();
            unfinished.retain(|info| {
                info.ended_at.is_none() || info.status == WorkflowStatus::UndoFailed
            });
            if unfinished.is_empty()
                && self.group.system.stats().await.unwrap().queued_messages == 0
            {
                return;
            }

            if self.had(Trouble::Deploy) && round % 4 == 0 {
                self.cause(Trouble::Deploy).await;
            }
            for info in unfinished.iter().filter(|info| info.status != WorkflowStatus::Running) {
                self.retry(&info.key).await;
            }
            self.bank.clock.sleep(20 * SECOND).await;
        }
    }

    pub(crate) async fn stop(self) {
        self.group.shutdown().await;
    }
}
