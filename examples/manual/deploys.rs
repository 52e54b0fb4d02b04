//! The examples of docs/deploys.md. Each module is one release of an application.

/// The account before each change, in version 1.
mod released {
    use vsr_server::prelude::*;

    #[derive(Default, Serialize, Deserialize)]
    pub(super) struct Account {
        pub(super) cents: u64,
    }

    #[actor(name = "account")]
    impl Account {
        #[message]
        pub(super) fn deposit(&mut self, cents: u64) {
            self.cents = self.cents.checked_add(cents).expect("too much money");
        }
    }
}

mod new_field {
    use super::released;
    use std::ops::RangeInclusive;
    use vsr_server::prelude::*;

    type Bank = Actors<Account, 2>; // was 1

    #[derive(Default, Serialize, Deserialize)]
    struct Account {
        cents: u64,
        #[serde(default)]
        highest: u64, // new: the highest balance so far
    }

    #[actor(name = "account")]
    impl Account {
        #[message]
        fn deposit(&mut self, cx: &mut ActorContext<Self>, cents: u64) {
            self.cents = self.cents.checked_add(cents).expect("too much money");
            if cx.version() >= 2 {
                self.highest = self.highest.max(self.cents);
            }
        }

        #[message(since = 2)]
        fn reset_highest(&mut self) {
            self.highest = self.cents;
        }

        fn upgrade(&mut self, versions: RangeInclusive<u32>) {
            if versions.contains(&2) {
                self.highest = self.cents;
            }
        }
    }

    /// Returns an account that version 1 has stored, in a binary whose version 2 is not active yet.
    fn account_during_the_deploy() -> TestActor<Account> {
        let mut ada = TestActor::<Account>::new("ada");
        ada.set_version(1);
        ada.set_state(&released::Account { cents: 500 });
        ada.deploy(2);
        ada
    }

    /// Returns the same account in the old binary.
    fn rolled_back(account: &TestActor<Account>) -> TestActor<released::Account> {
        let mut old = TestActor::<released::Account>::new("ada");
        old.set_version(1);
        old.set_state(&account.state());
        old
    }

    #[test]
    fn an_old_account_gets_the_new_field() -> Result<(), Failure> {
        let mut ada = TestActor::<Account>::new("ada");
        ada.set_version(1);
        ada.set_state(&released::Account { cents: 500 }); // as the old binary stored it

        ada.deploy(2); // the new binary runs, and version 1 is still active
        ada.invoke(Deposit { cents: 20 })?;
        assert_eq!(ada.state().highest, 0);

        ada.set_version(2); // the group activates version 2
        assert_eq!(ada.state().highest, 520);
        Ok(())
    }

    #[test]
    fn a_new_method_is_refused_until_its_version_is_active() {
        let mut ada = account_during_the_deploy();
        assert!(ada.invoke(ResetHighest).is_err());

        ada.set_version(2);
        assert_eq!(ada.invoke(ResetHighest), Ok(()));
    }

    #[test]
    fn the_old_binary_serves_an_account_only_while_the_new_field_is_unset() -> Result<(), Failure> {
        let mut ada = account_during_the_deploy();
        ada.invoke(Deposit { cents: 20 })?;
        assert_eq!(rolled_back(&ada).invoke(released::Deposit { cents: 1 }), Ok(()));

        ada.set_version(2);
        let failure = rolled_back(&ada).invoke(released::Deposit { cents: 1 }).unwrap_err();
        assert!(failure.to_string().contains("highest"), "{failure}");
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_group_starts_with_the_version_of_its_binary()
    -> Result<(), Box<dyn std::error::Error>> {
        let cluster = Cluster::in_process(3, Bank::default).await?;
        let ada = ActorSystem::new(cluster.client()).actor::<Account>("ada");

        ada.invoke(Deposit { cents: 20 }).await?;
        assert_eq!(ada.state().await?.0.highest, 20);
        Ok(cluster.shutdown().await?)
    }
}

mod renamed {
    use super::released;
    use vsr_server::prelude::*;

    #[derive(Default, Serialize, Deserialize)]
    struct Account {
        #[serde(rename = "cents")]
        balance: u64,
    }

    #[actor(name = "account")]
    impl Account {
        #[message(name = "Deposit")]
        fn pay_in(&mut self, #[serde(rename = "cents")] amount: u64) {
            self.balance = self.balance.checked_add(amount).expect("too much money");
        }
    }

    #[test]
    fn the_stored_names_stay() -> Result<(), serde_json::Error> {
        let old_message = released::AccountMessage::from(released::Deposit { cents: 5 });
        let new_message = AccountMessage::from(PayIn { amount: 5 });
        assert_eq!(serde_json::to_string(&old_message)?, serde_json::to_string(&new_message)?);

        let mut ada = TestActor::<Account>::new("ada");
        ada.set_state(&released::Account { cents: 500 });
        assert_eq!(ada.state().balance, 500);
        Ok(())
    }
}

mod removed_field {
    use vsr_server::{prelude::*, vsr_actor::actors::MigrationRules};

    #[derive(Serialize)]
    struct AccountWithFax {
        cents: u64,
        fax: String,
    }

    #[derive(Default, Serialize, Deserialize)]
    struct Account {
        cents: u64,
    }

    #[actor(name = "account")]
    impl Account {
        const MIGRATION: MigrationRules = MigrationRules::CHECKED.removes(&["fax"]);

        #[message]
        fn deposit(&mut self, cents: u64) {
            self.cents = self.cents.checked_add(cents).expect("too much money");
        }
    }

    #[test]
    fn the_account_is_served_before_and_after_the_activation() -> Result<(), Failure> {
        let mut ada = TestActor::<Account>::new("ada");
        ada.set_version(1);
        ada.set_state(&AccountWithFax { cents: 500, fax: "555-0100".into() });

        ada.deploy(2);
        ada.invoke(Deposit { cents: 20 })?;
        ada.set_version(2);
        ada.invoke(Deposit { cents: 3 })?;
        assert_eq!(ada.state().cents, 523);
        Ok(())
    }
}

mod new_step {
    use std::time::Duration;
    use vsr_server::prelude::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    #[derive(Serialize, Deserialize)]
    struct Payout {
        payee: String,
        cents: u64,
    }

    #[saga(name = "payout", signal = bool)]
    impl Payout {
        async fn run(self, mut cx: Saga<Self>) -> Result<(), Aborted> {
            if cx.version() >= 2 {
                cx.independent(step("screen", self.cents, screen)).await?; // new
            }
            if cx.signal(3 * DAY).await? != Some(true) {
                return cx.abort("not approved");
            }
            cx.irreversible(step("wire", (self.payee, self.cents), wire)).await
        }
    }

    /// The code of version 1.
    async fn released(payout: Payout, mut cx: Saga<Payout>) -> Result<(), Aborted> {
        if cx.signal(3 * DAY).await? != Some(true) {
            return cx.abort("not approved");
        }
        cx.irreversible(step("wire", (payout.payee, payout.cents), wire)).await
    }

    /// The same change without its guard.
    async fn unguarded(payout: Payout, cx: Saga<Payout>) -> Result<(), Aborted> {
        cx.independent(step("screen", payout.cents, screen)).await?;
        released(payout, cx).await
    }

    async fn screen(_cents: u64, _attempt: Attempt) -> Result<(), EffectError> {
        Ok(())
    }

    async fn wire(_input: (String, u64), _attempt: Attempt) -> Result<(), EffectError> {
        Ok(())
    }

    /// Starts a payout while `version` is active.
    fn start<F>(version: u32, code: fn(Payout, Saga<Payout>) -> F) -> TestWorkflow<Payout>
    where
        F: Future<Output = Result<(), Aborted>> + Send + 'static,
    {
        let mut actor = TestActor::new("17");
        actor.set_version(version);

        let payout = Payout { payee: "DE89".into(), cents: 2000 };
        let mut test = TestWorkflow::start_in(actor, payout, move |input, cx| cx.saga(input, code));
        test.on_step("screen", |_| Ok(()));
        test.on_step("wire", |_| Ok(()));
        test
    }

    #[test]
    fn a_running_payout_skips_the_guarded_step() -> Result<(), Failure> {
        let mut test = start(1, released);
        test.deploy(|input, cx| cx.saga(input, Payout::run));
        test.signal(true)?;

        assert_eq!(test.result(), Some(Ok(())));
        assert_eq!(test.operations(), ["wait for a signal", "signal", "step wire"]);
        Ok(())
    }

    #[test]
    fn a_new_payout_runs_the_guarded_step() -> Result<(), Failure> {
        let mut test = start(2, Payout::run);
        test.signal(true)?;

        assert_eq!(test.operations(), ["step screen", "wait for a signal", "signal", "step wire"]);
        Ok(())
    }

    #[test]
    fn without_the_guard_a_running_payout_is_stuck_until_the_rollback() -> Result<(), Failure> {
        let mut test = start(1, released);
        test.deploy(|input, cx| cx.saga(input, unguarded));
        test.signal(true)?;
        assert_eq!(test.status(), WorkflowStatus::Stuck);

        test.deploy(|input, cx| cx.saga(input, released));
        assert_eq!(test.result(), Some(Ok(())));
        Ok(())
    }

    #[test]
    fn a_payout_that_took_the_unguarded_path_is_stuck_after_the_rollback() -> Result<(), Failure> {
        let mut test = start(1, unguarded);
        test.deploy(|input, cx| cx.saga(input, released));
        test.signal(true)?;

        assert_eq!(test.status(), WorkflowStatus::Stuck);
        Ok(())
    }
}

mod state_machine {
    use vsr_actor::prelude::*;

    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Till {
        cents: u64,
    }

    impl StateMachine for Till {
        type Operation = u64;
        type Reply = Option<u64>;
        const NAMED_SINCE: Option<u32> = Some(0);
        const VERSION: u32 = 2; // was 1

        fn handle_commit(&mut self, commit: &Commit, cents: u64) -> Option<u64> {
            let fee = if commit.version >= 2 { cents / 100 } else { 0 };
            self.cents = self.cents.checked_add(cents - fee)?;
            Some(self.cents)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_group_of_version_2_charges_the_fee() -> Result<(), Box<dyn std::error::Error>> {
        let cluster = Cluster::in_process(3, Till::default).await?;

        assert_eq!(cluster.client().request(1000).await?, Some(990));
        Ok(cluster.shutdown().await?)
    }
}
