//! Callers and the runtime poll tasks that stand for replicas.

use super::*;
use crate::{Cluster, Config, ReplicaId, Verdict, doc_example::Counter};
use std::{
    sync::atomic::{AtomicBool, AtomicUsize},
    time::Duration,
};
use tokio::{
    runtime::Builder,
    sync::{Notify, mpsc, oneshot},
    task::yield_now,
};

fn spawn(work: impl Future<Output = ()> + Send + 'static) -> tokio::task::JoinHandle<()> {
    let runtime = Runtime::current();
    runtime.spawn(Spawned::new(Box::pin(work), &runtime))
}

/// A task that hands on whatever it gets.
fn relay() -> (mpsc::UnboundedSender<u32>, mpsc::UnboundedReceiver<u32>) {
    let (into, mut from) = mpsc::unbounded_channel();
    let (to, out) = mpsc::unbounded_channel();
    spawn(async move {
        while let Some(message) = from.recv().await {
            if to.send(message).is_err() {
                break;
            }
        }
    });
    (into, out)
}

#[tokio::test]
async fn a_caller_polls_what_it_has_woken_until_it_has_its_answer() {
    let ((into, mut out), (late, mut later)) = (relay(), relay());
    yield_now().await;
    let inline = Inline::begin().expect("it is a task's thread");
    assert!(Inline::begin().is_none(), "one at a time");
    late.send(1).expect("the task runs");
    into.send(2).expect("the task runs");
    inline.run(&Spares::default(), true, || !out.is_empty());
    assert_eq!(
        (out.try_recv(), later.is_empty()),
        (Ok(2), true),
        "the latest first, and no more than is needed"
    );
    assert_eq!(later.recv().await, Some(1), "the runtime has the rest");
    into.send(3).expect("the task runs");
    assert!(out.is_empty(), "nobody polls it here any more");
    assert_eq!(out.recv().await, Some(3));
}

#[tokio::test]
async fn a_caller_who_is_not_answered_polls_what_an_earlier_call_did_without() {
    let ((spare, spare_out), (into, out), spares) = (relay(), relay(), Spares::default());
    yield_now().await;
    let inline = Inline::begin().expect("it is a task's thread");
    spare.send(1).expect("the task runs");
    into.send(1).expect("the task runs");
    inline.run(&spares, true, || !out.is_empty());
    for (spares, relayed) in [(&Spares::default(), 0), (&spares, 3)] {
        let inline = Inline::begin().expect("it is a task's thread");
        spare.send(2).expect("the task runs");
        inline.run(spares, true, || !spare_out.is_empty());
        assert_eq!(spare_out.len(), relayed);
    }
}

#[tokio::test]
async fn a_task_that_leaves_its_caller_goes_on_with_the_runtime_only() {
    let (go, gone) = oneshot::channel::<()>();
    let (tell, told) = oneshot::channel();
    spawn(async move {
        let _ = gone.await;
        let before = is_inline();
        leave_the_caller(yield_now()).await;
        let _ = tell.send((before, is_inline()));
    });
    yield_now().await;
    let (mut go, spares) = (Some(go), Spares::default());
    for is_answered in [true, false, false] {
        let inline = Inline::begin().expect("it is a task's thread");
        drop(go.take());
        inline.run(&spares, true, || is_answered);
    }
    assert_eq!(told.await, Ok((true, false)));
}

#[tokio::test]
async fn a_caller_polls_what_waits_for_the_runtime_already() {
    let (first, second) = (oneshot::channel::<()>(), oneshot::channel::<()>());
    let (tell, mut told) = oneshot::channel();
    spawn(async move {
        let _ = tokio::join!(first.1, second.1);
        let _ = tell.send(());
    });
    yield_now().await;
    drop(first.0);
    let inline = Inline::begin().expect("it is a task's thread");
    drop(second.0);
    inline.run(&Spares::default(), true, || false);
    assert_eq!(told.try_recv(), Ok(()));
}

/// As a spare backup does, whose acknowledgement comes between the two turns of the primary.
#[tokio::test]
async fn a_caller_polls_again_what_another_thread_has_woken_meanwhile() {
    for answered_after in [2, 3] {
        let (primary, mut out) = relay();
        let (go, gone) = oneshot::channel::<()>();
        let from_afar = primary.clone();
        spawn(async move {
            let _ = gone.await;
            let _ = std::thread::spawn(move || from_afar.send(2)).join();
        });
        yield_now().await;
        let inline = Inline::begin().expect("it is a task's thread");
        drop(go);
        primary.send(1).expect("the task runs");
        let polls = AtomicUsize::new(1);
        inline.run(&Spares::default(), true, || polls.fetch_add(1, Ordering::Relaxed) == answered_after);
        assert_eq!(out.len(), answered_after - 1);
        assert_eq!((out.recv().await, out.recv().await), (Some(1), Some(2)), "no wake-up is lost");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_has_had_its_turn_goes_on_while_the_caller_is_held_by_another() {
    let (tell, told) = std::sync::mpsc::channel();
    let (primary, mut from) = mpsc::unbounded_channel();
    let (go, gone) = oneshot::channel::<()>();
    let (end, ended) = oneshot::channel();
    let from_afar = primary.clone();
    let works: [Work; 2] = [
        Box::pin(async move {
            from.recv().await;
            drop(go);
            let _ = tell.send(from.recv().await);
        }),
        Box::pin(async move {
            let _ = gone.await;
            std::thread::spawn(move || from_afar.send(2));
            let _ = end.send(told.recv_timeout(std::time::Duration::from_secs(30)));
        }),
    ];
    for work in works {
        let spawned = Spawned::new(work, &Runtime::current());
        let task = spawned.task.clone();
        tokio::spawn(spawned);
        while task.is(WOKEN | CLAIMED) {
            yield_now().await;
        }
    }
    let inline = Inline::begin().expect("it is a thread of the runtime");
    primary.send(1).expect("the task runs");
    inline.run(&Spares::default(), true, || false);
    assert_eq!(ended.await, Ok(Ok(Some(2))));
}

#[tokio::test]
async fn tasks_that_wake_each_other_do_not_hold_a_caller() {
    let notifies: [Arc<Notify>; 2] = Default::default();
    for at in [0, 1] {
        let [own, other] = [at, 1 - at].map(|at| notifies[at].clone());
        spawn(async move {
            loop {
                own.notified().await;
                other.notify_one();
            }
        });
    }
    yield_now().await;
    let inline = Inline::begin().expect("it is a task's thread");
    notifies[0].notify_one();
    inline.run(&Spares::default(), true, || false);
    assert!(Inline::begin().is_some(), "that was all");
}

#[tokio::test]
async fn who_wakes_himself_lets_others_go_first() {
    let (go, gone) = oneshot::channel::<()>();
    let (tell, mut told) = oneshot::channel();
    spawn(async move {
        let _ = gone.await;
        let mut first = true;
        std::future::poll_fn(|context| {
            context.waker().wake_by_ref();
            if std::mem::take(&mut first) { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
        let _ = tell.send(());
    });
    yield_now().await;
    let inline = Inline::begin().expect("it is a task's thread");
    drop(go);
    inline.run(&Spares::default(), true, || false);
    assert!(told.try_recv().is_err());
    told.await.expect("the runtime goes on with it");
}

#[tokio::test]
async fn a_caller_polls_a_replica_for_one_turn() {
    let (go, gone) = oneshot::channel::<()>();
    let turns = Arc::new(AtomicUsize::new(0));
    let counted = turns.clone();
    spawn(async move {
        let _ = gone.await;
        for _ in 0..3 {
            one_turn().await;
            counted.fetch_add(1, Ordering::Relaxed);
        }
    });
    yield_now().await;
    let inline = Inline::begin().expect("it is a task's thread");
    drop(go);
    inline.run(&Spares::default(), true, || false);
    assert_eq!(turns.load(Ordering::Relaxed), 1);
    yield_now().await;
    assert_eq!(turns.load(Ordering::Relaxed), 3, "the runtime bounds it otherwise");
}

#[tokio::test]
async fn the_end_and_a_panic_are_the_tasks_own() {
    for panics in [false, true] {
        let (go, gone) = oneshot::channel::<()>();
        let task = spawn(async move {
            let _ = gone.await;
            assert!(!panics, "it was to panic");
        });
        yield_now().await;
        let inline = Inline::begin().expect("it is a task's thread");
        drop(go);
        inline.run(&Spares::default(), true, || false);
        task.await.expect("the runtime hears of the end alone");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_where_a_caller_and_the_runtime_meet() {
    let (into, mut out) = relay();
    let other = into.clone();
    let sender = Runtime::current().spawn(async move {
        for _ in 0..20_000 {
            other.send(1).expect("the task runs");
            yield_now().await;
        }
    });
    let mut sum = 0;
    for _ in 0..20_000 {
        let inline = Inline::begin().expect("it is a thread of the runtime");
        into.send(1).expect("the task runs");
        inline.run(&Spares::default(), true, || !out.is_empty());
        sum += out.recv().await.expect("the task runs");
    }
    sender.await.expect("it does not panic");
    while sum < 40_000 {
        sum += out.recv().await.expect("the task runs");
    }
}

#[test]
fn a_task_runs_on_its_own_runtime() {
    let runtime = || Builder::new_current_thread().build().expect("a runtime needs nothing");
    let (its_own, other) = (runtime(), runtime());
    let (into, mut out) = its_own.block_on(async { relay() });
    its_own.block_on(yield_now());
    other.block_on(async {
        let inline = Inline::begin().expect("it is a task's thread");
        into.send(1).expect("the task runs");
        inline.run(&Spares::default(), true, || !out.is_empty());
        assert!(out.is_empty());
    });
    assert_eq!(its_own.block_on(out.recv()), Some(1));
}

/// A backup that only acknowledges shows nothing new for a while. Clients must not wait that long to hear of a new primary.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_that_starts_in_a_callers_turn_is_shown_at_once() {
    // Until the runtime does not happen to have the backup at that moment.
    for _ in 0..100 {
        if tokio::spawn(start_a_view_inline()).await.expect("the view was shown") {
            return;
        }
    }
    panic!("no caller ran the backup");
}

/// Whether it was the caller who ran the turn.
async fn start_a_view_inline() -> bool {
    let [first, next, late] = [0, 1, 2].map(ReplicaId);
    let mut config = Config::default();
    (config.heartbeat_interval, config.heartbeat_timeout) =
        (Duration::from_secs(100), Duration::from_secs(600));
    config.idle_heartbeat_interval = None;
    let cluster = Cluster::builder(3, Counter::default).config(config).start().await.expect("it starts");
    let handle = |id| cluster.handle(id).expect("it runs");
    handle(first).client().request(1).await.expect("all are well");
    for id in [next, late] {
        let mut status = handle(id).watch_status();
        while status.latest().protocol.op < handle(first).status().protocol.op {
            status.next().await;
        }
    }
    let (held, was_inline) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(false)));
    let (hold, note) = (held.clone(), was_inline.clone());
    let _rule = cluster.rule(move |from, to, message| {
        note.fetch_or(from == late && is_inline(), Ordering::Relaxed);
        if to != late {
            return Verdict::Deliver;
        }
        hold.lock().expect("nobody panics").push(message.clone());
        Verdict::Drop
    });
    handle(first).hand_over(Some(next)).await.expect("it has everything");
    let client = handle(next).client();
    for _ in 0..2 {
        client.request(1).await.expect("a quorum is there");
    }
    let (backup, held) = (handle(late), take(&mut *held.lock().expect("nobody panics")));
    let inline = Inline::begin().expect("it is a task's thread");
    held.into_iter().for_each(|message| backup.deliver(message));
    inline.run(&Spares::default(), true, || was_inline.load(Ordering::Relaxed));
    let was_inline = was_inline.load(Ordering::Relaxed);
    assert!(!was_inline || backup.status().protocol.primary == next);
    was_inline
}
