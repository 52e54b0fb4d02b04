//! The keys of steps and of workflows, and steps whose receivers have none.

use super::*;
use std::collections::HashSet;

async fn pay(cx: Cx, payees: [u8; 3]) -> Ended {
    let mut keys = Vec::new();
    for payee in payees {
        keys.push((payee, cx.step_with("pay", payee, async |_, _| Ok(String::new())).await?));
    }
    keys.sort();
    assert_ne!(keys[0], keys[1], "a second payment to one payee has a key of its own");
    Ok(format!("{keys:?}"))
}

/// Two runs with the same start stand for the original group and a restored one.
#[test]
fn the_key_of_a_step_follows_its_input_and_not_its_place() {
    let keys = |payees| {
        let mut test = TestWorkflow::start("key", Flow(0), move |_, cx| pay(cx, payees));
        test.on_step("pay", |attempt| Ok(attempt.key));
        assert_eq!(test.warnings(), [""; 0]);
        test.result().unwrap().unwrap()
    };
    assert_eq!(keys([1, 1, 2]), keys([2, 1, 1]));
}

#[test]
fn another_input_makes_a_workflow_stuck() {
    let mut test = TestWorkflow::start("key", Flow(0), |_, cx| pay(cx, [1, 1, 2]));
    test.deploy(|_, cx| pay(cx, [2, 1, 1]));
    assert!(test.timeline().info.stuck.unwrap().contains("now gives it another input"));
    assert_eq!(test.timeline().entries[0].input.as_ref().unwrap().decode(), Ok(1));
}

#[test]
fn a_hash_set_as_the_input_of_a_step_matches_in_a_replay() {
    let code = async |_, cx: Cx| {
        cx.step_with("reserve", (0..20).collect::<HashSet<u32>>(), async |_, _| Ok(())).await?;
        cx.sleep(SECOND).await.and(done())
    };
    let mut test = TestWorkflow::start("key", Flow(0), code);
    test.on_step("reserve", |_| Ok(()));

    test.deploy(code);
    test.advance(SECOND);
    assert_eq!(test.result(), Some(done()));
}

#[derive(Serialize, Deserialize)]
pub(super) struct Invoice(u64);

impl Workflow for Invoice {
    const NAME: &str = "invoice";
    const RETENTION: Duration = Duration::from_secs(60);
    const KEY_RETENTION: Duration = HOUR;
    const UNIQUE_KEYS: bool = true;
    type Signal = ();
    /// The key of its step.
    type Output = String;
}

const PARENT: u64 = 10;
const FAILING_PARENT: u64 = 11;

/// Charges in a step. Parents share the child "payment" for that.
async fn bill(Invoice(input): Invoice, cx: WorkflowContext<Invoice>) -> Ended {
    match input {
        PARENT => cx.child("payment", Invoice(1)).await,
        FAILING_PARENT => {
            cx.child("payment", Invoice(1))
                .undo(&cx, |cx, _| cx.step("refund", async |_| Ok(())))
                .await?;
            Err("sold out".into())
        }
        _ => cx.step("charge", async |attempt| Ok(attempt.key)).await,
    }
}

async fn invoices() -> (Cluster<Actors<OtherFlowTypes>>, ActorSystem) {
    let cluster = Cluster::builder(1, Actors::default).config(patient()).start().await.unwrap();
    let code = Effects::new().workflow(bill);
    tokio::spawn(code.run_in(&cluster));
    let system = ActorSystem::new(cluster.client());
    (cluster, system)
}

async fn charge(system: &ActorSystem, key: &str) -> String {
    let invoice = system.workflow(key);
    assert_eq!(invoice.start(Invoice(1)).await, Ok(true));
    invoice.result().await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_key_stays_taken_after_its_result_has_expired() {
    let (_cluster, system) = invoices().await;
    // Kept keys fill the first page of the list.
    for key in 0..300 {
        charge(&system, &key.to_string()).await;
    }
    sleep(HOUR / 2).await;
    let invoice = system.workflow("17");
    assert_eq!(invoice.start(Invoice(1)).await, Ok(false));
    assert_eq!(invoice.start(Invoice(2)).await, Err(Failure::WorkflowKeyReused.into()));
    assert_eq!(invoice.status().await, Ok(None));

    for key in 300..320 {
        charge(&system, &key.to_string()).await;
        assert_eq!(system.workflows("invoice", None).await.unwrap().len(), 1);
        sleep(61 * SECOND).await;
    }
    sleep(HOUR).await;
    assert_eq!(system.stats().await.unwrap().actors["invoice"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_unique_key_gives_the_same_step_keys_in_another_group_but_not_after_a_deletion() {
    let (_lost_cluster, lost) = invoices().await;
    let (_cluster, restored) = invoices().await;
    let first = charge(&lost, "17").await;
    assert_ne!(charge(&restored, "18").await, first);
    assert_eq!(charge(&restored, "17").await, first);

    restored.delete_workflow("invoice", "17").await.unwrap();
    assert_ne!(charge(&restored, "17").await, first);
}

#[tokio::test(start_paused = true)]
async fn a_step_runs_at_most_once_through_failovers_and_the_retry_of_its_undo_action() {
    let mut group = FlowGroup::start(async |_, _, _| done()).await;
    let effects = group.world.effects(async |_, cx, world| {
        let wire = world.step(&cx, "wire", 1);
        cx.undo(async move |cx: Cx| {
            world.step(&cx, "wire", 1).await.and(Ended::Err("no mail".into()))
        });
        wire.await.and(done())
    });
    let effects = effects.step_config::<Flow>("wire", EffectConfig::new().at_most_once());
    group.deploy(effects.clone());
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;
    group.deploy(effects);

    for _ in 0..2 {
        let error = ended(&flow).await.unwrap_err().to_string();
        assert!(error.contains("its only attempt was cut off"), "{error}");
        assert_eq!(group.world.names(), ["wire", "wire"]);
        group.system.retry_workflow("flow", "key").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_unique_key_gives_new_step_keys_only_if_its_work_was_undone() {
    let (_cluster, system) = invoices().await;
    let kept = charge(&system, "kept").await;
    let refunded = charge(&system, "payment").await;
    let parent = system.workflow("parent");
    parent.start(Invoice(FAILING_PARENT)).await.unwrap();
    assert_eq!(parent.result().await, Ok(Err("sold out".into())));

    sleep(Invoice::KEY_RETENTION + SECOND).await;
    assert_eq!(charge(&system, "kept").await, kept);
    assert_ne!(charge(&system, "payment").await, refunded);
}

#[tokio::test(start_paused = true)]
async fn a_child_does_not_expire_before_a_parent_beyond_the_limit_has_its_result() {
    let (_cluster, system) = invoices().await;
    // This allows one parent.
    system.limit(|limits| limits.outputs_max = 40).await;
    system.hold_effects(Some("charge")).await.unwrap();
    let owner = system.workflow("owner");
    let later = system.workflow("later");
    for parent in [&owner, &later] {
        parent.start(Invoice(PARENT)).await.unwrap();
        sleep(SECOND).await;
    }

    // The backoff of the later parent grows beyond the child's retention.
    sleep(720 * SECOND).await;
    system.resume_effects().await.unwrap();
    let step_key = owner.result().await.unwrap().unwrap();

    sleep(Invoice::RETENTION + SECOND).await;
    assert_contains(&later.status().await.unwrap().unwrap().stuck.unwrap(), "has too many parents");
    assert_eq!(timeout(HOUR, later.result()).await.unwrap(), Ok(Ok(step_key)));
}
