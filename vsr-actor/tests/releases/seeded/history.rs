//! Draws and runs the deploys and the calls of one seed.

use super::{
    Tally,
    model::{Checked, Expected, mentions},
    values::{Call, Caller, Value},
};
use crate::{
    SECOND, V1, V2, V3, V4,
    account::Route,
    group::{Binary, Exit, MixedGroup},
};
use std::collections::BTreeMap;
use tokio::time::sleep;
use vsr_actor::{
    ErrorChain, ReplicaId, RequestError,
    actors::{ActorError, DeadLetter, Failure},
};
use vsr_test_support::Random;

/// Few accounts receive calls at a time, so that a rollback meets the values of its trial.
const AWAKE: usize = 5;
const ACCOUNTS: u64 = 16;
const TIMER_SECONDS_MAX: u32 = 12;

fn binary(release: u32) -> Binary {
    [V1, V2, V3, V4][release as usize - 1]
}

pub(super) struct History<'a> {
    random: Random,
    group: MixedGroup,
    active: u32,
    model: BTreeMap<String, Expected>,
    /// The accounts that receive calls. The others are dormant.
    awake: [u64; AWAKE],
    /// A stored `Fax` holds back release 4 permanently, so most histories have none.
    uses_fax: bool,
    /// Whether the last deploy of a new release began before the migration had ended.
    is_early: bool,
    log: &'a mut Vec<String>,
    tally: Tally,
}

impl<'a> History<'a> {
    pub(super) fn new(seed: u64, log: &'a mut Vec<String>) -> Self {
        let mut random = Random(seed);
        let mut group = MixedGroup::new();

        // A joiner receives a snapshot if the log is short, and otherwise the whole log.
        if random.below(2) == 0 {
            group.config.limits.snapshot_interval_ops = 32;
            group.config.limits.log_keep_ops = 8;
        }

        let uses_fax = seed % 5 == 4;
        Self {
            random,
            group,
            active: 1,
            model: BTreeMap::new(),
            awake: [0; AWAKE],
            uses_fax,
            is_early: false,
            log,
            tally: Tally::default(),
        }
    }

    pub(super) async fn run(mut self) -> Tally {
        self.group.restart_all(V1, Exit::Graceful).await.expect("a new group starts");

        for release in 2..=4 {
            self.awake = self.awake.map(|_| self.random.below(ACCOUNTS));
            self.operate().await;
            for _ in 0..self.random.below(3) {
                self.try_and_roll_back(release).await;
            }

            // The second attempt follows a rollback in which a migration can finish.
            if !self.activate(release).await && !self.activate(release).await {
                break;
            }
            self.check_accounts().await;
        }

        self.operate().await;
        self.finish().await;
        self.tally
    }

    /// Runs the active release for a while.
    async fn operate(&mut self) {
        self.traffic(8).await;

        match self.random.below(6) {
            0 => {
                self.log.push("a joiner replaces a voter, and becomes the primary".into());
                self.group.admit_joiner(binary(self.active)).await;
            }
            1 => self.roll(self.active, 1).await.expect("the active version starts"),
            2 => self.retry_dead_letters().await,
            _ => {}
        }
        self.traffic(4).await;
    }

    async fn try_and_roll_back(&mut self, release: u32) {
        self.is_early = self.is_migrating().await;

        // Either `hold_version` or a remaining old replica keeps the version inactive.
        let replicas = self.random.pick(&[1, 2, 3, 3, 3]);
        self.configure(replicas == 3);
        let deployed = if replicas == 3 {
            self.deploy(release).await
        } else {
            self.roll(release, replicas).await
        };

        match deployed {
            Ok(()) => {
                self.traffic(12).await;
                self.configure(false);
                self.deploy(self.active).await.expect("the active version starts");
            }
            Err(refusal) => self.back_out(&refusal).await,
        }
        self.operate().await;

        // Release 4 adds nothing, so release 3 can read all values after this rollback.
        if release == 4 {
            self.check_accounts().await;
        }
    }

    /// Returns whether `release` has become active. Otherwise it is rolled back.
    async fn activate(&mut self, release: u32) -> bool {
        self.is_early = self.is_migrating().await;
        self.configure(false);
        let outcome = match self.deploy(release).await {
            Ok(()) => self.until_active(release).await,
            refused => refused,
        };

        match &outcome {
            Ok(()) => self.active = release,
            Err(reason) => self.back_out(reason).await,
        }
        self.log.push(format!("version {} is active", self.active));
        outcome.is_ok()
    }

    /// Waits for an activation, or returns the texts in which an operator would look for the obstacle.
    async fn until_active(&mut self, release: u32) -> Result<(), String> {
        for _ in 0..300 {
            if self.group.members().all(|members| members.now.version == release) {
                return Ok(());
            }
            sleep(SECOND / 10).await;
        }

        let mut texts =
            vec![self.group.report(), format!("{:?}", self.group.system().stats().await)];
        texts.extend(self.dead_letters().await.into_iter().map(|letter| letter.reason));
        for key in self.model.keys() {
            let read = self.caller(self.group.voters[0]).read(key).await;
            texts.extend(read.err().map(|error| ErrorChain(&error).to_string()));
        }
        Err(texts.join("; "))
    }

    async fn is_migrating(&self) -> bool {
        !self.group.system().stats().await.unwrap().migrations.is_empty()
    }

    async fn back_out(&mut self, reason: &str) {
        self.log.push(format!("the release is held back: {reason}"));
        let is_named = self.model.values().any(|expected| expected.is_named_in(reason));
        let awaits_migration = self.is_early && reason.contains("it was not migrated");
        assert!(
            is_named || awaits_migration,
            "a release is held back, and no value is named: {reason}"
        );

        self.restart_without_holds().await;
        sleep(5 * SECOND).await;
    }

    async fn restart_without_holds(&mut self) {
        self.group.config.hold_version = false;
        self.group.config.hold_deliveries = false;
        self.log.push("no holds".into());
        self.restart_all(self.active).await.expect("the active version starts");
    }

    fn configure(&mut self, hold_version: bool) {
        // Held deliveries leave asks and timers to the next binary, as a backlog does.
        let hold_deliveries = self.random.below(3) == 0;
        self.group.config.hold_deliveries = hold_deliveries;
        self.group.config.hold_version = hold_version;
        self.log.push(format!("hold_version: {hold_version}, hold_deliveries: {hold_deliveries}"));
    }

    async fn deploy(&mut self, release: u32) -> Result<(), String> {
        if self.random.below(2) == 0 {
            self.roll(release, 3).await
        } else {
            self.restart_all(release).await
        }
    }

    async fn restart_all(&mut self, release: u32) -> Result<(), String> {
        let exit = self.random.pick(&[Exit::Graceful, Exit::Crash]);
        self.log.push(format!("all replicas exit ({exit:?}), and start release {release}"));
        self.group.restart_all(binary(release), exit).await
    }

    async fn roll(&mut self, release: u32, replicas: usize) -> Result<(), String> {
        let mut voters = self.group.voters;
        voters.rotate_left(self.random.below(3) as usize);

        for id in voters.into_iter().take(replicas) {
            let exit = self.random.pick(&[Exit::Graceful, Exit::Crash]);
            self.log.push(format!("{id} exits ({exit:?}), and starts release {release}"));
            self.group.restart(id, binary(release), exit).await?;
            self.traffic(2).await;
        }
        Ok(())
    }

    fn caller(&self, id: ReplicaId) -> Caller {
        Caller { system: self.group.through(id), release: self.group.version_of(id) }
    }

    async fn traffic(&mut self, calls: usize) {
        for _ in 0..calls {
            let id = self.random.pick(&self.group.voters);
            let key = format!("account-{}", self.random.pick(&self.awake));
            let call = self.draw_call(self.group.version_of(id));
            self.call(id, key, call).await;
        }
        sleep(self.random.millis(500)).await;
    }

    fn draw_call(&mut self, release: u32) -> Call {
        let value = self.draw_value(release);
        let timer = Route::Timer { seconds: self.random.pick(&[1, 3, TIMER_SECONDS_MAX]) };
        let route =
            self.random.pick(&[Route::Call, Route::Queue, timer, Route::Reply, Route::Then]);

        match self.random.below(4) {
            0 => Call::Deposit(1 + self.random.below(500)),
            1 | 2 if value.is_top_level() => Call::Set(value),
            _ => Call::Enter(self.log.len() as u64, route, value),
        }
    }

    fn draw_value(&mut self, release: u32) -> Value {
        let mut values =
            Value::all(self.random.pick(&[0, 0, 1, 500]), self.random.pick(&["", "ada", "elm"]));
        values.retain(|value| value.exists_in(release) && (self.uses_fax || *value != Value::Fax));

        // A primary may ignore a field that it has removed in a call from an older binary.
        if self.group.voters.iter().any(|id| self.group.version_of(*id) == 4) {
            values.retain(|value| !matches!(value, Value::Voucher(_)));
        }
        self.random.pick(&values)
    }

    async fn call(&mut self, id: ReplicaId, key: String, call: Call) {
        let caller = self.caller(id);
        let outcome = caller.call(&key, call).await;
        self.log.push(format!(
            "  {key} through {id} of release {}: {call:?} -> {outcome:?}",
            caller.release
        ));
        self.tally.calls += 1;
        self.tally.acknowledged += u64::from(outcome.is_ok());

        let expected = self.model.entry(key).or_default();
        match outcome {
            Ok(()) => expected.acknowledge(call),
            Err(
                ActorError::Request(RequestError::NotInForce { .. })
                | ActorError::Failed(Failure::NotActive { .. }),
            ) => {
                assert!(caller.release > self.active, "a call waits for a version that is active");
            }
            Err(error) => {
                let error = ErrorChain(&error).to_string();
                let is_named = mentions(&error, call.names()) || expected.is_named_in(&error);
                assert!(is_named, "a call has failed, and no value is named: {error}");
            }
        }
    }

    async fn retry_dead_letters(&mut self) {
        let count = self.group.system().retry_dead_letters(None).await.unwrap();
        self.log.push(format!("{count} dead letters are retried"));
    }

    async fn dead_letters(&self) -> Vec<DeadLetter> {
        let mut letters = Vec::<DeadLetter>::new();
        loop {
            let page = self
                .group
                .system()
                .dead_letters(letters.last().map(|letter| letter.id))
                .await
                .unwrap();
            if page.is_empty() {
                return letters;
            }
            letters.extend(page);
        }
    }

    /// Compares each account with the model. A read stores nothing, so dormant accounts stay dormant.
    async fn check_accounts(&self) -> Vec<Checked> {
        let caller = self.caller(self.group.voters[0]);
        let mut accounts = Vec::new();

        for (key, expected) in &self.model {
            match caller.read(key).await.map_err(|error| ErrorChain(&error).to_string()) {
                Ok(account) => accounts.push(expected.check(key, &account, self.active)),
                Err(error) => {
                    // The active release can read every other value, unless the group has damaged the record.
                    let is_removed = self.active == 4 && mentions(&error, &["Fax"]);
                    assert!(is_removed, "the active release cannot read {key}: {error}");
                }
            }
        }
        accounts
    }

    /// Delivers everything, and requires a dead letter for each entry that is still missing.
    async fn finish(&mut self) {
        self.restart_without_holds().await;
        self.retry_dead_letters().await;
        sleep((TIMER_SECONDS_MAX + 2) * SECOND).await;
        self.group.until_ready().await.unwrap();

        let letters = self.dead_letters().await;
        for Checked { key, arrived, missing } in self.check_accounts().await {
            let explains = |letter: &&DeadLetter| {
                letter.to.key() == key && self.model[&key].is_named_in(&letter.reason)
            };
            let explained = letters.iter().filter(explains).count();
            assert!(
                missing.len() <= explained,
                "{key} lacks the entries {missing:?}. Dead letters: {letters:?}"
            );
            self.tally.arrived += arrived;
        }

        self.tally.entries +=
            self.model.values().map(|expected| expected.entries.len() as u64).sum::<u64>();
        self.tally.reached_release_4 += u64::from(self.active == 4);
    }
}
