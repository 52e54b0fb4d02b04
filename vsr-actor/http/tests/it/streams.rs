//! A client that reconnects misses no event, or is told so.

use super::{bank::*, *};

const EVENTS: &str = "GET /wallet/events?key=ada";

#[tokio::test(start_paused = true)]
async fn a_stream_that_breaks_before_its_first_event_misses_none() {
    let bank = Bank::start(gateway().events::<Wallet>()).await;

    // Like some clients, `next` skips an id without data.
    let start = next(&mut bank.send(EVENTS, &[], "").await).await.unwrap();
    let id = start.lines().find_map(|line| line.strip_prefix("id: ")).unwrap();
    bank.system.actor::<Wallet>("ada").request(50).await.unwrap().unwrap();

    let resumed = heard(bank.send(EVENTS, &[("last-event-id", id)], "").await).await;
    assert!(resumed.contains(r#""event":50"#) && !resumed.contains("event: start"), "{resumed}");
}

#[tokio::test(start_paused = true)]
async fn an_event_that_is_not_json_becomes_a_reset_and_later_ones_arrive() {
    let bank = Bank::start(gateway().events::<Hall>()).await;
    let mut stream = bank.send("GET /hall/all-events", &[], "").await;
    bank.system.actor::<Hall>("a").request(1).await.unwrap();
    bank.system.actor::<Hall>("b").request(0).await.unwrap();

    for expected in ["event: start", "event: reset", r#""key":"b""#] {
        let event = next(&mut stream).await.unwrap();
        assert!(event.contains(expected), "{event}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_opened_in_an_outage_ends_so_that_a_browser_retries() {
    let bank = Bank::start(gateway().events::<Wallet>()).await;
    bank.stall_backups().await;

    let mut stream = bank.send(EVENTS, &[], "").await;
    assert_eq!(stream.status(), 200);
    assert!(next(&mut stream).await.unwrap().contains("event: problem"));
    assert_eq!(next(&mut stream).await, None);
}
