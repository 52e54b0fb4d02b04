//! Updates reach a busy workflow in their order, and cost what they change.

use super::{cart::*, *};
use futures_util::future::{join_all, try_join_all};
use vsr_actor::{FileLog, Outcome, ReplicaBuilder, ReplicaId, vsr_core::ClusterId};
use vsr_test_support::{Directory, Random};

/// Runs calls and steps in several branches, until the cart is closed.
async fn busy(branches: u32, cx: CartCx) -> Lines {
    let branch = |number: u32| {
        let cx = cx.clone();
        async move {
            while !cx.state(|contents| contents.is_closed) {
                match number {
                    0 => cx.call::<Wallet>("ada", 1).await??,
                    1 => _ = cx.wait_until(7 * MILLISECOND, |contents| contents.is_closed).await?,
                    _ => {
                        let work = async move |_| {
                            sleep(number * MILLISECOND).await;
                            Ok(())
                        };
                        cx.step("work", work).await?
                    }
                }
                cx.state(|contents| contents.progress += 1);
            }
            Ok::<_, WorkflowError>(())
        }
    };
    try_join_all((0..branches).map(branch)).await?;
    Ok(cx.state(|contents| contents.lines.clone()))
}

async fn held() -> Store {
    let store = Store::start(listening).await;
    store.system.hold_effects(None).await.unwrap();
    store
}

#[tokio::test(start_paused = true)]
async fn an_update_stops_a_workflow_that_is_always_in_a_turn() {
    for branches in [1, 30] {
        let store = Store::start(move |_, cx| busy(branches, cx)).await;
        store.cart.update(line("first")).await.unwrap().unwrap();

        let before = store.cart.state().await.unwrap().unwrap().progress;
        let reached = store.cart.update(Edit::Close).await.unwrap().unwrap();
        assert!(before > 0 && reached <= before + 3 * u64::from(branches), "{before}, {reached}");
        assert_eq!(store.cart.result().await.unwrap().unwrap(), ["first"]);
    }
}

#[tokio::test(start_paused = true)]
async fn updates_and_signals_keep_their_order_through_a_failover() {
    let store = held().await;
    let mut replies = Vec::new();
    for number in [1, 3, 5] {
        replies.push(send_update(&store.cart, line(number)).await);
        store.cart.signal((number + 1).to_string()).await.unwrap();
    }
    store.fail_over().await;
    store.system.resume_effects().await.unwrap();

    for reply in replies {
        assert_eq!(reply.await.unwrap(), Ok(Ok(0)));
    }
    assert_eq!(store.close().await, ["1", "2", "3", "4", "5", "6"]);
}

#[tokio::test(start_paused = true)]
async fn the_code_reacts_to_each_of_many_updates_at_three_log_entries_or_fewer() {
    let store = Store::start(async |_, cx: CartCx| {
        loop {
            cx.wait_until(DAY, |contents| !contents.lines.is_empty()).await?;
            cx.state(|contents| {
                *contents = Contents { progress: contents.progress + 1, ..Contents::default() }
            });
        }
    })
    .await;
    let before = store.log_length().await;

    let replies = join_all((0..200).map(|number| store.cart.update(line(number)))).await;
    let mut seen: Vec<_> = replies.into_iter().map(|reply| reply.unwrap().unwrap()).collect();
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(0..200));

    sleep(SECOND).await;
    let entries = store.log_length().await - before;
    assert!((200..=600).contains(&entries), "{entries}");
}

#[tokio::test(start_paused = true)]
async fn a_workflow_takes_two_thousand_updates_of_twenty_bytes() {
    let store = Store::start(until_closed).await;
    let lines: Vec<_> =
        (0..2000_u64).map(|seed| format!("{:020}", Random(seed).below(u64::MAX))).collect();
    for text in &lines {
        assert_eq!(store.cart.update(line(text)).await, Ok(Ok(0)));
    }
    assert_eq!(store.close().await, lines);
}

#[tokio::test(start_paused = true)]
async fn an_entry_of_a_hash_map_costs_its_own_size_and_survives_a_replay() {
    let store = Store::start(until_closed).await;
    // That leaves each update 100 bytes.
    store.system.limit(|limits| limits.state_bytes_max = 80_000).await;
    for number in 0..200 {
        assert_eq!(
            store.cart.update(Edit::Count(format!("item {}", number % 100))).await,
            Ok(Ok(0))
        );
    }

    store.fail_over().await;
    store.close().await;
    let counts = store.cart.state().await.unwrap().unwrap().counts;
    assert_eq!(Vec::from_iter(counts.into_values()), [2; 100]);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_refuses_and_no_refused_update_takes_effect_later() {
    let store = held().await;
    store.system.limit(|limits| limits.state_bytes_max = 10_000).await;

    let replies = join_all((0..5).map(|_| store.cart.update(line("x".repeat(1000))))).await;
    let is_busy =
        |reply: &&_| matches!(reply, Err(ActorError::Failed(Failure::WorkflowBusy { .. })));
    assert_eq!(replies.iter().filter(is_busy).count(), 3, "{replies:?}");
    assert_eq!(
        replies.iter().filter(|reply| **reply == Err(Failure::TooManyUpdates.into())).count(),
        2
    );

    store.system.resume_effects().await.unwrap();
    assert_eq!(store.close().await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn repeats_share_one_place_in_the_queue_and_a_failure_frees_their_key() {
    let store = held().await;
    let once = store.cart.with_idempotency_key("once");
    assert_eq!(once.update(line("late")).await.unwrap_err().outcome(), Outcome::NotExecuted);

    let replies = [send_update(&once, line("pen")).await, send_update(&once, line("pen")).await];
    assert_eq!(once.update(line("ink")).await, Err(Failure::KeyReused.into()));
    store.system.resume_effects().await.unwrap();
    for reply in replies {
        assert_eq!(reply.await.unwrap(), Ok(Ok(0)));
    }

    assert_eq!(store.close().await, ["pen"]);
    store.system.delete_workflow("cart", "key").await.unwrap();
    assert_eq!(once.update(line("pen")).await, Ok(Ok(0)));
}

#[tokio::test(start_paused = true)]
async fn a_panic_or_the_end_fails_only_the_updates_that_it_meets() {
    let store = held().await;
    let mut replies = Vec::new();
    for edit in [line("panic"), line("pen"), Edit::Close, line("late")] {
        replies.push(send_update(&store.cart, edit).await);
    }
    store.cart.signal("unread".into()).await.unwrap();
    store.system.resume_effects().await.unwrap();

    let expected =
        [Err(Failure::Panicked.into()), Ok(Ok(0)), Ok(Ok(0)), Err(Failure::WorkflowEnded.into())];
    assert_eq!(try_join_all(replies).await.unwrap(), expected);
    assert_eq!(store.cart.result().await.unwrap().unwrap(), ["pen"]);
    assert_eq!(store.cart.status().await.unwrap().unwrap().unread_signals, 1);
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_fails_the_waiting_updates() {
    let store = held().await;
    let reply = send_update(&store.cart, line("pen")).await;
    store.cart.cancel().await.unwrap();
    assert!(matches!(reply.await.unwrap(), Err(ActorError::Failed(Failure::NotUpdatable { .. }))));
}

#[tokio::test(start_paused = true)]
async fn an_outage_leaves_the_outcome_of_a_queued_update_unknown() {
    let store = held().await;
    let reply = send_update(&store.cart, line("pen")).await;
    for id in &store.cluster.ids()[1..] {
        store.cluster.pause(*id).unwrap();
    }
    assert_eq!(reply.await.unwrap().unwrap_err().outcome(), Outcome::Unknown);
}

#[tokio::test(start_paused = true)]
async fn an_update_beside_a_step_that_waits_for_room_leaves_the_journal_valid() {
    let store = Store::start(async |_, cx: CartCx| {
        let upload =
            |number| cx.step_with("upload", format!("{number:50000}"), async |_, _| Ok(()));
        for number in 0..7 {
            upload(number).await?;
        }
        let slow = cx.step("slow", async |_| {
            sleep(20 * SECOND).await;
            Ok(())
        });
        cx.wait_until(DAY, |_| true).await?;
        upload(7).await?;
        slow.await.map(|()| Vec::new())
    })
    .await;
    sleep(5 * SECOND).await;

    store.cart.update(line("pen")).await.unwrap().unwrap();
    store.system.limit(|limits| limits.state_bytes_max *= 2).await;
    assert_eq!(timeout(60 * SECOND, store.cart.result()).await.unwrap(), Ok(Ok(Vec::new())));
}

/// Sends four updates and then a signal, four seconds before the code can continue.
async fn after_backlog(store: Store) -> Vec<String> {
    store.system.hold_effects(None).await.unwrap();
    for number in 0..4 {
        _ = send_update(&store.cart, line(number)).await;
    }
    store.cart.signal("finish".into()).await.unwrap();
    sleep(4 * SECOND).await;

    store.system.resume_effects().await.unwrap();
    timeout(60 * SECOND, store.cart.result()).await.unwrap().unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_deadline_does_not_pass_the_queue_with_a_timer_that_the_code_has_stopped() {
    let auction = Store::start(async |_, cx: CartCx| {
        let closing = cx.sleep(3 * SECOND);
        cx.wait_until(2 * SECOND, |contents| !contents.lines.is_empty()).await?;
        closing.await?;
        Ok(cx.state(|contents| contents.lines.clone()))
    });
    assert_eq!(after_backlog(auction.await).await, ["0", "1", "2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn a_drain_finds_a_signal_after_the_earlier_updates_and_at_the_time_of_its_arrival() {
    let store = Store::start(async |_, cx: CartCx| {
        let began = cx.now();
        cx.wait_until(DAY, |contents| !contents.lines.is_empty()).await?;
        cx.signal(Duration::ZERO).await?.ok_or("the signal was missed")?;

        let seconds = cx.now().duration_since(began).unwrap().as_secs();
        let lines = cx.state(|contents| contents.lines.len());
        Ok(vec![format!("{lines} lines in {seconds} s")])
    });
    assert_eq!(after_backlog(store.await).await, ["4 lines in 0 s"]);
}

#[tokio::test(start_paused = true)]
async fn a_drain_beside_a_queue_finds_every_accepted_signal() {
    for delay in 0..40 {
        let store = Store::start(async |_, cx: CartCx| {
            cx.wait_until(DAY, |contents| !contents.lines.is_empty()).await?;
            Ok(Vec::from_iter(cx.signal(Duration::ZERO).await?))
        })
        .await;

        let signal = async {
            sleep((6 + delay) * MILLISECOND).await;
            store.cart.signal("paid".into()).await
        };
        let (_, sent) =
            tokio::join!(join_all((0..8).map(|number| store.cart.update(line(number)))), signal);
        let read = store.cart.result().await.unwrap().unwrap();
        assert_eq!(read.len(), usize::from(sent.is_ok()), "after {delay} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn updates_without_a_key_leave_room_for_the_keys_of_others() {
    let store = Store::start(until_closed).await;
    store.system.limit(|limits| limits.idempotency_bytes_max = 4000).await;
    for _ in 0..30 {
        try_join_all([1, 2].map(|number| store.cart.update(line(number)))).await.unwrap();
    }
    assert_eq!(store.cart.with_idempotency_key("first").update(line(3)).await, Ok(Ok(0)));
}

#[tokio::test]
async fn an_update_that_hangs_is_paused_under_its_own_name() {
    let mut config = Config::default();
    config.handler_timeout = SECOND;
    let cluster = Cluster::builder(1, Carts::default).config(config).start().await.unwrap();
    tokio::spawn(Effects::new().workflow(until_closed).run_in(&cluster));
    let system = ActorSystem::new(cluster.client()).with_deadline(60 * SECOND);
    let cart = system.workflow("key");
    cart.start(Cart).await.unwrap();

    for _ in 0..3 {
        cart.update(line("hang")).await.unwrap_err();
    }
    assert_eq!(
        system.stats().await.unwrap().paused_code[0].to_string(),
        r#"the update edit of cart "key""#
    );
}

/// Returns the lines that were accepted.
async fn impatient_customer(store: &Store, name: u64, mut random: Random) -> Vec<String> {
    let mut accepted = Vec::new();
    for number in 0..6 {
        let text = format!("{name}-{number}");
        let system = store.system.with_deadline(random.pick(&[10, 30, 5000]) * MILLISECOND);
        let cart = system.workflow::<Cart>("key").with_idempotency_key(&text);

        let mut reply = cart.update(line(&text)).await;
        while let Err(ActorError::Request(_)) = reply {
            reply = store.cart.with_idempotency_key(&text).update(line(&text)).await;
        }
        accepted.extend(reply.ok().map(|_| text));
    }
    accepted
}

#[tokio::test(start_paused = true)]
async fn the_state_has_exactly_the_accepted_updates_of_impatient_callers() {
    let mut total = 0;
    for seed in 0..12 {
        let mut random = Random(seed);
        let branches = random.pick(&[1, 2, 5]);
        let store = Store::start(move |_, cx| busy(branches, cx)).await;

        let customers =
            (0..6).map(|name| impatient_customer(&store, name, Random(seed * 8 + name)));
        let fault = async {
            sleep(random.below(120) as u32 * MILLISECOND).await;
            store.fail_over().await;
        };
        let (accepted, ()) = tokio::join!(join_all(customers), fault);

        let mut lines = store.close().await;
        lines.sort_by_key(|text| text.chars().next());
        assert_eq!(lines, accepted.concat(), "seed {seed}");
        total += lines.len();
    }
    assert!((100..12 * 36).contains(&total), "some must fail, and many must not: {total}");
}

const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/workflows_v4.bin");

#[tokio::test(start_paused = true)]
async fn a_backup_of_format_4_keeps_its_differences_and_its_queue() {
    let directory = Directory::default();
    let id = ReplicaId(0);
    let mut config = Config::default();
    config.cluster = ClusterId(9);
    let log = FileLog::new(directory.join("data"));
    log.force_from(BACKUP, id, config.cluster, Carts::default()).await.unwrap();

    let builder = ReplicaBuilder::new(id, [id], Carts::default()).config(config).storage(log);
    let replica = builder.effects(Effects::new().workflow(listening)).start().await.unwrap();
    let system = ActorSystem::new(replica.client()).with_deadline(HOUR);
    system.resume_effects().await.unwrap();

    let cart = system.workflow::<Cart>("key");
    cart.update(Edit::Close).await.unwrap().unwrap();
    assert_eq!(cart.result().await.unwrap().unwrap(), ["pen", "ink", "queued", "signal"]);
}

#[ignore = "only for a new format"]
#[tokio::test(start_paused = true)]
async fn write_the_fixture() {
    let store = Store::start(listening).await;
    for text in ["pen", "ink"] {
        store.cart.update(line(text)).await.unwrap().unwrap();
    }

    // The fixture may be read in any year.
    store.system.limit(|limits| limits.idempotency_retention = 100_000 * DAY).await;
    let patient = store.system.with_deadline(50_000 * DAY).workflow("key");
    store.system.hold_effects(None).await.unwrap();
    let _reply = send_update(&patient, line("queued")).await;
    store.cart.signal("signal".into()).await.unwrap();

    let primary = store.cluster.primary().await.unwrap();
    store.cluster.handle(primary).unwrap().backup(BACKUP, |_| ()).await.unwrap();
}

#[test]
fn an_update_works_on_a_thread_without_a_runtime() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let store = runtime.block_on(Store::start(until_closed));
    assert_eq!(crate::common::block_on(store.cart.update(line("first"))), Ok(Ok(0)));
}
