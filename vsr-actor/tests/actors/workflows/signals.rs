//! Signals that arrive near the end of a workflow, or after a deadline.

use super::*;
use futures_util::future::join_all;

#[test]
fn an_unread_signal_stays_in_the_timeline_with_its_value() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.signal(DAY).await?;
        cx.sleep(SECOND).await.and(done())
    });
    test.signal("first".into()).unwrap();
    test.signal("second".into()).unwrap();
    test.advance(SECOND);
    assert_eq!(test.result(), Some(done()));

    let timeline = test.timeline();
    let unread =
        timeline.entries.iter().find(|entry| entry.to_string() == "unread signal").unwrap();
    assert_eq!(timeline.info.unread_signals, 1);
    assert_eq!(unread.value.as_ref().unwrap().decode(), Ok("second".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn code_that_drains_its_signals_receives_each_one_that_was_accepted() {
    const MILLISECOND: Duration = Duration::from_millis(1);

    let group = FlowGroup::start(async |_, cx, _| {
        cx.sleep(SECOND).await?;
        let mut received = String::new();
        while let Some(signal) = cx.signal(Duration::ZERO).await? {
            received += &signal;
        }
        Ok(received)
    })
    .await;
    let _delay = group.cluster.rule(|_, _, _| vsr_actor::Verdict::Delay(2 * MILLISECOND));

    // Each signal comes a little later, so that some arrive during the last turn.
    for offset in 0..200 {
        let flow = group.begin(&offset.to_string(), 0).await;
        sleep(SECOND + offset * MILLISECOND).await;
        if let Err(error) = flow.signal("paid".into()).await {
            assert_eq!(error, Failure::WorkflowEnded.into());
            assert_ne!(offset, 0, "the first signal must precede the end");
            return;
        }
        assert_eq!(ended(&flow).await, Ok("paid".into()), "after {offset} ms");
    }
    panic!("the last signal must follow the end");
}

#[tokio::test(start_paused = true)]
async fn a_late_signal_loses_against_a_timeout_that_waits_behind_other_timers() {
    let group =
        FlowGroup::start(async |_, cx, _| cx.signal(10 * SECOND).await?.ok_or("expired".into()))
            .await;
    join_all((0..30).map(async |key| group.begin(&key.to_string(), 0).await)).await;
    sleep(SECOND).await;
    let flow = group.begin("last", 0).await;
    sleep(SECOND).await;
    group.system.limit(|limits| limits.deliveries_per_tick = 1).await;

    for id in group.cluster.ids() {
        group.cluster.pause(*id).unwrap();
    }
    sleep(30 * SECOND).await;
    for id in group.cluster.ids() {
        group.cluster.resume(*id).unwrap();
    }

    assert_eq!(flow.signal("accepted".into()).await, Ok(()));
    assert_eq!(ended(&flow).await, Err("expired".into()));
    assert_eq!(flow.status().await.unwrap().unwrap().unread_signals, 1);
}

#[derive(Serialize, Deserialize)]
struct Invoice<const IGNORES: bool>;

impl<const IGNORES: bool> Workflow for Invoice<IGNORES> {
    const NAME: &str = "invoice";
    const IGNORES_UNREAD_SIGNALS: bool = IGNORES;
    type Signal = u64;
    type Output = ();
}

/// Pays five invoices while they undo their work.
async fn paid_late<const IGNORES: bool>() -> (Cluster<Actors<Run<Invoice<IGNORES>>>>, ActorSystem) {
    let cluster = Cluster::in_process(1, Actors::default).await.unwrap();
    let expire = async |_, cx: WorkflowContext<Invoice<IGNORES>>| {
        cx.undo(|cx| cx.sleep(2 * SECOND));
        Err("unpaid".into())
    };
    tokio::spawn(Effects::new().workflow(expire).run_in(&cluster));
    let system = ActorSystem::new(cluster.client());
    system.limit(|limits| limits.dead_letters_max = 1).await;

    for key in 0..5 {
        let invoice = system.workflow(key.to_string());
        invoice.start(Invoice::<IGNORES>).await.unwrap();
        sleep(SECOND).await;
        invoice.signal(500).await.unwrap();
        timeout(60 * SECOND, invoice.result()).await.unwrap().unwrap().unwrap_err();
    }
    (cluster, system)
}

#[tokio::test(start_paused = true)]
async fn an_unread_signal_is_shown_until_it_is_resolved_and_stops_nothing() {
    let (_cluster, system) = paid_late::<false>().await;
    assert_eq!(system.resolve_workflow("invoice", "0", "refunded").await, Ok(true));

    let listed = system.workflows_needing_operator("invoice", None).await.unwrap().rows;
    assert!(listed.iter().map(|info| &info.key).eq(["1", "2", "3", "4"]), "{listed:?}");
    let stats = system.stats().await.unwrap();
    assert_eq!((stats.possible_losses["invoice"], stats.dead_letters), (4, 0));
}

#[tokio::test(start_paused = true)]
async fn a_type_can_declare_that_it_ignores_unread_signals() {
    let (_cluster, system) = paid_late::<true>().await;
    assert_eq!(system.workflows_needing_operator("invoice", None).await.unwrap().rows, []);
}
