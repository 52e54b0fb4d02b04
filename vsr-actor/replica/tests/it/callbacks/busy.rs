//! A server that works in steps with `Next::Continue` is subject to the same bounds as any other.

use super::desk::{Add, Line, Metronome, Peek, Steps, desks_with, primary};
use std::time::Duration;
use tokio::{task::yield_now, time::advance};
use vsr_replica::{CallError, Config};

#[tokio::test(start_paused = true)]
async fn a_busy_actor_takes_no_more_messages_than_its_mailbox_holds() {
    let mut config = Config::default();
    config.mailboxes.calls = 16;
    let (cluster, diary) = desks_with(1, config).await;
    let desk = primary(&cluster).await.server();
    desk.cast(Steps(200)).await.expect("it runs");
    let mut taken = 0;
    while diary.count("continue") < 190 {
        match desk.try_info(Line("late")) {
            Ok(()) => taken += 1,
            Err(CallError::Full) => yield_now().await,
            Err(error) => panic!("{error}"),
        }
    }
    assert!((16..=17).contains(&taken), "one may be in the actor's hand: {taken}");
    assert_eq!(diary.count("late"), 0, "its work comes first");
    diary.until("late", taken).await;
}

#[tokio::test(start_paused = true)]
async fn an_interval_saves_no_ticks_up_for_a_busy_actor() {
    let (cluster, diary) = desks_with(1, Config::default()).await;
    let desk = primary(&cluster).await.server();
    let period = Duration::from_millis(10);
    desk.call(Metronome(period)).await.expect("it runs");
    desk.cast(Steps(300)).await.expect("it runs");
    diary.until("continue", 1).await;
    let before = diary.count("tick");
    let mut passed = 0;
    while diary.count("continue") < 290 {
        advance(period).await;
        passed += 1;
    }
    assert!(passed > 20, "the time of {passed} ticks has passed");
    diary.until("continue", 300).await;
    assert_eq!(desk.call(Peek).await, Ok(0));
    let ticks = diary.count("tick") - before;
    assert!((1..=2).contains(&ticks), "{ticks} ticks");
}

#[tokio::test(start_paused = true)]
async fn repeated_continuations_starve_neither_messages_nor_timers_nor_the_protocol() {
    let (cluster, diary) = desks_with(1, Config::default()).await;
    let desk = primary(&cluster).await.server();
    for _ in 0..100 {
        desk.cast(Steps(3)).await.expect("it runs");
    }
    desk.call(Metronome(Duration::from_millis(1))).await.expect("it runs");
    for _ in 0..100 {
        desk.cast(Steps(3)).await.expect("it runs");
        advance(Duration::from_millis(1)).await;
    }
    assert_eq!(desk.call(Add(5, 1)).await, Ok((5, 1)), "neither messages nor the protocol");
    assert!(diary.count("tick") > 1, "nor timers");
}
