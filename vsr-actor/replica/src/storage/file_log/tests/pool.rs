//! The shared writer threads. Each test has its own pool, and waits for conditions, never for a time.

use super::{
    super::{
        Durability,
        engine::Options,
        pool::{Limits, Next, Pool, Task},
        writer::Writer,
    },
    growing,
    memory::{Memory, Step},
    options,
    writer::{story, work},
};
use std::{
    collections::HashSet,
    sync::{
        Arc, RwLock,
        atomic::{AtomicUsize, Ordering},
        mpsc::{Receiver, channel},
    },
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

const NEVER: Duration = Duration::from_secs(3600);
const SOON: Duration = Duration::from_millis(1);

fn pool(threads: usize, stuck_after: Duration, linger: Duration) -> &'static Pool {
    Box::leak(Box::new(Pool::new(Limits { threads, stuck_after, linger })))
}

fn wait_until(condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_secs(120), "the condition never became true");
        thread::yield_now();
    }
}

/// Starts tasks that report their thread, and then block while `gate` is locked.
fn blocking(pool: &'static Pool, count: usize, gate: &Arc<RwLock<()>>) -> Receiver<ThreadId> {
    let (report, threads) = channel();
    for _ in 0..count {
        let (report, gate) = (report.clone(), gate.clone());
        let turn = move || {
            let _ = report.send(thread::current().id());
            drop(gate.read());
            Next::Never
        };
        woken(pool, turn);
    }
    threads
}

fn woken(pool: &'static Pool, turn: impl FnMut() -> Next + Send + 'static) -> Arc<Task> {
    let task = pool.task(turn).expect("a thread can be started");
    task.wake();
    task
}

#[test]
fn a_thousand_tasks_share_a_few_threads_which_then_exit() {
    let (pool, gate) = (pool(4, NEVER, SOON), Arc::new(RwLock::new(())));
    let closed = gate.write();
    let threads = blocking(pool, 1000, &gate);
    assert_eq!(threads.iter().take(4).collect::<HashSet<_>>().len(), 4);
    assert_eq!(pool.load(), (4, 996));
    drop(closed);
    assert_eq!(threads.iter().count(), 996);
    wait_until(|| pool.load() == (0, 0));
    assert_eq!(blocking(pool, 1, &gate).iter().count(), 1);
}

#[test]
fn tasks_that_hang_do_not_block_the_others() {
    let (pool, gate) = (pool(2, SOON, SOON), Arc::new(RwLock::new(())));
    let _closed = gate.write();
    let _hanging = blocking(pool, 5, &gate);
    assert_eq!(blocking(pool, 1, &Arc::default()).iter().count(), 1);
}

#[test]
fn a_task_that_is_always_busy_lets_the_others_run() {
    let pool = pool(1, NEVER, SOON);
    let (stop, stopped) = channel();
    woken(pool, move || if stopped.try_recv().is_ok() { Next::Never } else { Next::Now });
    assert_eq!(blocking(pool, 1, &Arc::default()).iter().count(), 1);
    stop.send(()).expect("the task still runs");
}

#[test]
fn a_wake_during_a_turn_causes_another_turn() {
    let ((report, turns), (proceed, allowed)) = (channel(), channel::<()>());
    let task = woken(pool(4, NEVER, SOON), move || {
        let _ = report.send(());
        let _ = allowed.recv();
        Next::WhenWoken
    });
    for _ in 0..100 {
        turns.recv().expect("the task runs");
        task.wake();
        proceed.send(()).expect("the task runs");
    }
}

#[test]
fn an_earlier_timer_replaces_a_later_one_and_the_end_of_a_task_removes_it() {
    let (report, turns) = channel();
    let mut delays = [NEVER, SOON, SOON, NEVER].into_iter();
    let task = woken(pool(1, NEVER, SOON), move || {
        let _ = report.send(());
        delays.next().map_or(Next::Never, |delay| Next::At(Instant::now() + delay))
    });
    turns.recv().expect("it was woken");
    task.wake();
    assert_eq!(turns.iter().take(3).count(), 3);
    task.wake();
    assert_eq!(turns.iter().count(), 1);
    wait_until(|| Arc::strong_count(&task) == 1);
}

#[test]
fn idle_logs_have_no_thread_and_need_no_runtime() {
    let (pool, (batches, _)) = (pool(4, NEVER, SOON), story());
    let released = Arc::new(AtomicUsize::new(0));
    let start = |_| {
        let ((work, persisted), released) = (work(&Memory::default(), options()), released.clone());
        let release = move || _ = released.fetch_add(1, Ordering::SeqCst);
        (Writer::start(pool, work, release).expect("a thread can be started"), persisted)
    };
    let mut logs: Vec<_> = (0..50).map(start).collect();
    for write in batches.iter().flatten().take(3) {
        logs.iter_mut().for_each(|(writer, _)| assert!(writer.append(write.clone())));
        wait_until(|| logs.iter().all(|(_, persisted)| persisted.sequence() == write.id.sequence));
        wait_until(|| pool.load() == (0, 0));
    }
    drop(logs);
    wait_until(|| released.load(Ordering::SeqCst) == 50);
}

#[test]
fn a_log_without_a_thread_is_fsynced_after_its_interval() {
    let (disk, (batches, _)) = (Memory::default(), story());
    let durability = Durability::Interval(Duration::from_millis(20));
    let (mut work, _) = work(&disk, Options { durability, segment_bytes: 1 << 14, ..options() });
    let bootstrap = batches.iter().position(|batch| batch.len() > 1).expect("some waited together");
    batches[..bootstrap]
        .iter()
        .for_each(|batch| assert!(work.write(batch).expect("the disk is good")));
    work.flush().expect("the disk is good");
    let (report, steps) = channel();
    disk.rule(move |step, _| report.send(step).ok().and(None));
    let mut writer =
        Writer::start(pool(1, NEVER, SOON), work, || {}).expect("a thread can be started");
    assert!(writer.append(batches[bootstrap][0].clone()));
    assert_eq!(steps.iter().take(2).collect::<Vec<_>>(), [Step::Write, Step::Sync]);
}

#[test]
fn a_log_shrinks_by_itself() {
    let disk = Memory::default();
    let idle_after = Duration::from_millis(20);
    let (work, _) = work(&disk, Options { idle_after, first_segment_bytes: u64::MAX, ..growing() });
    let mut writer =
        Writer::start(pool(1, NEVER, SOON), work, || {}).expect("a thread can be started");
    assert!(writer.append(story().0[0][0].clone()));
    wait_until(|| {
        disk.contents().get("log-0000000000000001").is_some_and(|bytes| bytes.len() == 1024)
    });
}
