//! What `#[saga]` adds to `#[workflow]`, and the resources of both.

use crate::{bank::*, group::SagaGroup};
use std::sync::Arc;
use vsr_actor::actors::{MigrationRules, TestActor};

struct Provider;

impl Provider {
    async fn post(
        &self,
        name: &'static str,
        cents: i64,
        attempt: Attempt,
    ) -> Result<Result<i64, String>, EffectError> {
        Ok(post(name, cents, attempt).await?.map_err(|_| format!("no {name}")))
    }
}

#[derive(Serialize, Deserialize)]
struct Order;

#[vsr_actor::saga(name = "order")]
impl Order {
    const RETENTION: std::time::Duration = HOUR;

    #[index]
    fn by_constant(_run: &Run<Self>) -> Option<u64> {
        Some(0)
    }

    async fn run(self, mut cx: Saga<Self>, app: Arc<Provider>) -> Result<i64, Aborted> {
        for cents in [40, 60] {
            let charge = step("charge", cents, async move |cents, attempt| {
                app.post("charge", cents, attempt).await
            });
            let refund = |cents| {
                step("refund", cents, async move |cents, attempt| {
                    app.post("refund", cents, attempt).await
                })
            };
            cx.undoable(charge, refund).await?;
        }

        let mail = move |name| {
            step(name, 1, move |cents, attempt| async move { app.post(name, cents, attempt).await })
        };
        tokio::try_join!(
            cx.independent(mail("mail")),
            cx.independent(mail("text")),
            cx.independent(step("call", 1, async move |cents, attempt| app
                .post("call", cents, attempt)
                .await)),
        )?;
        cx.irreversible(step("ship", 1, async move |cents, attempt| {
            app.post("ship", cents, attempt).await
        }))
        .await
    }
}

async fn shop() -> SagaGroup<Run<Order>> {
    SagaGroup::new(1, Actors::<Run<Order>>::workflows(Arc::new(Provider))).await
}

#[tokio::test(start_paused = true)]
async fn a_failed_saga_keeps_its_key_and_leaves_its_indexes_when_it_expires() {
    set("ship", Declines);
    let group = shop().await;
    let order = group.system.workflow("1");
    let count_indexed =
        async || group.system.find::<ByConstant>(..).keys().await.unwrap().rows.len();
    order.start(Order).await.unwrap();
    assert_eq!(order.result().await, Ok(Err("no ship".into())));
    assert_eq!(count_indexed().await, 1);

    sleep(HOUR + MINUTE).await;
    assert_eq!(order.start(Order).await, Ok(false));
    assert_eq!([sum("charge"), sum("refund")], [100, 100]);
    assert_eq!(count_indexed().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_a_restore_has_lost_repeats_its_keys() {
    let mut group = shop().await;
    group.system.resume_effects().await.unwrap();
    let backup = group.backup().await;
    group.system.workflow("1").start(Order).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(sum("charge"), 100);

    group.restore(backup).await;
    group.system.resume_effects().await.unwrap();
    group.system.release_sagas().await.unwrap();
    let order = group.system.workflow("1");
    assert_eq!(order.start(Order).await, Ok(true));
    assert_eq!(order.result().await, Ok(Ok(1)));
    assert_eq!(sum("charge"), 100);
}

/// The same stored type with the other attribute.
#[derive(Serialize, Deserialize)]
struct EarlierOrder;

#[vsr_actor::workflow(name = "order")]
impl EarlierOrder {
    /// A second variable named `app` need not be `Clone`.
    async fn run(self, mut cx: Saga<Self>, app: Arc<Provider>) -> Result<i64, Aborted> {
        drop(app);
        let app = Provider;
        let undo = move |cents| {
            let _owned = app;
            bank("refund", cents)
        };
        cx.undoable(bank("charge", 100), undo).await
    }
}

#[derive(Serialize, Deserialize)]
struct Count;

#[vsr_actor::workflow(name = "count")]
impl Count {
    async fn run(
        self,
        _cx: WorkflowContext<Self>,
        app: Arc<String>,
    ) -> Result<usize, WorkflowError> {
        fn apply<T>(measure: impl Fn(T) -> usize, value: T) -> usize {
            measure(value)
        }
        Ok(apply(move |name| name.len() + app.len(), String::from("ada")))
    }
}

#[test]
fn a_closure_with_the_resources_still_infers_its_type_from_a_later_argument() {
    let code = |count, cx| Count::run(count, cx, Arc::new("shop".into()));
    assert_eq!(TestWorkflow::start("1", Count, code).result(), Some(Ok(7)));
}

/// Starts a saga as the type `Old`, and returns the key of the step that it then runs as `New`.
fn key_after_switch<Old: Workflow, New: Workflow<Output = i64>>(old: Old, new: New) -> String {
    let mut before = TestActor::<Run<Old>>::new("1");
    before.request(WorkflowMessage::Start(old)).unwrap();
    let mut after = TestActor::<Run<New>>::new("1");
    after.set_state(&before.state());

    let mut test = TestWorkflow::start_in(after, new, |_, cx| {
        cx.saga((), async |(), mut cx| cx.irreversible(bank("wire", 100)).await)
    });
    test.retry();
    test.timeline().entries.remove(0).key.unwrap()
}

#[test]
fn a_running_saga_keeps_its_keys_under_the_other_attribute() {
    let of_workflow = key_after_switch(EarlierOrder, EarlierOrder);
    let of_saga = key_after_switch(Order, Order);
    assert_ne!(of_workflow, of_saga);
    assert_eq!(key_after_switch(EarlierOrder, Order), of_workflow);
    assert_eq!(key_after_switch(Order, EarlierOrder), of_saga);
}

/// Declares one release of a saga whose input and output have an optional amount.
macro_rules! refund {
    ($name:ident, $only:ident, $($constant:tt)*) => {
        #[derive(Serialize, Deserialize)]
        struct $name {
            $only: Option<u64>,
        }

        #[vsr_actor::saga(name = "refund")]
        impl $name {
            $($constant)*

            async fn run(self, cx: Saga<Self>) -> Result<Self, Aborted> {
                cx.sleep(MINUTE).await.and(Ok(self))
            }
        }
    };
}
refund!(Refund, only,);
refund!(Renamed, part,);
refund!(
    Replaced,
    part,
    const MIGRATION: MigrationRules = MigrationRules::CHECKED.removes(&["only"]);
);

#[tokio::test(start_paused = true)]
async fn a_higher_version_drops_a_replaced_field_only_if_that_is_declared() {
    async fn stuck_with<W: WorkflowCode<()>>(group: &SagaGroup<Run<Refund>>) -> Vec<String> {
        let backup = group.backup().await;
        let code = Actors::<Run<W>, 1>::workflows(());
        let check = code.check_backup::<Run<W>, 1>(backup.join("backup"), |_, _| ()).unwrap();
        check.stuck.into_iter().map(|(_, reason)| reason).collect()
    }

    let group = SagaGroup::new(1, Actors::<Run<Refund>>::workflows(())).await;
    group.system.workflow("1").start(Refund { only: Some(500) }).await.unwrap();
    assert!(stuck_with::<Renamed>(&group).await[0].contains("`only`"));
    assert!(stuck_with::<Replaced>(&group).await.is_empty());

    sleep(2 * MINUTE).await;
    assert!(matches!(
        group.system.workflow::<Renamed>("1").result().await,
        Err(ActorError::Unreadable(_))
    ));
}

#[test]
fn a_child_declares_the_removals_from_its_own_output() {
    async fn parent<C: Workflow>(input: C, cx: Saga<Order>) -> Result<i64, Aborted> {
        cx.independent(child("refund", input)).await?;
        cx.sleep(HOUR).await.and(Ok(0))
    }

    let mut actor = TestActor::new("1");
    actor.deploy(1);
    let mut test =
        TestWorkflow::start_in(actor, Order, |_, cx| cx.saga(Refund { only: None }, parent));
    test.on_child::<Refund>(|_, _| Ok(Refund { only: Some(500) }));

    test.deploy(|_, cx| cx.saga(Renamed { part: None }, parent));
    assert_eq!(test.status(), Stuck);
    test.deploy(|_, cx| cx.saga(Replaced { part: None }, parent));
    assert_eq!(test.status(), Running);
}
