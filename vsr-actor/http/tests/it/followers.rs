//! A stream that starts at the position of a read has all that the read lacks.

use super::{bank::*, steering::*, *};

#[tokio::test(start_paused = true)]
async fn a_follower_of_a_workflow_learns_of_an_end_before_its_stream() {
    for read in ["state?key=o", "status?key=o", "result?key=o&wait=0"] {
        let bank = shop(all_routes()).await;
        let (_, answer) = bank.ask(&format!("GET /order/{read}"), "").await;
        assert_eq!(answer["status"], "running");

        bank.ask("POST /order/signal?key=o", "1").await;
        assert_problem(bank.ask("GET /order/result?key=o", "").await, 409, "failed");

        let line =
            format!("GET /order/events?key=o&after={}", answer["position"].as_str().unwrap());
        let stream = heard(bank.send(&line, &[], "").await).await;
        assert!(stream.contains("SoldOut"), "{read}: {stream}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_query_has_its_position_in_a_header() {
    let bank = Bank::start(gateway().query::<Wallet, i64>().events::<Wallet>()).await;
    let wallet = bank.system.actor::<Wallet>("ada");
    wallet.request(5).await.unwrap().unwrap();
    let answer = bank.send("POST /wallet/times?key=ada", &[], "2").await;
    wallet.request(2).await.unwrap().unwrap();

    let line = format!(
        "GET /wallet/events?key=ada&after={}",
        answer.headers()["position"].to_str().unwrap()
    );
    let stream = heard(bank.send(&line, &[], "").await).await;
    assert!(stream.contains(r#""event":7"#) && !stream.contains(r#""event":5"#), "{stream}");
}

#[tokio::test(start_paused = true)]
async fn an_event_that_no_longer_decodes_becomes_a_reset() {
    /// The wallet of a later binary, with smaller events.
    #[derive(Default, Serialize, Deserialize)]
    struct Later;

    impl Actor for Later {
        const NAME: &str = "wallet";
        type Message = ();
        type Reply = ();

        fn handle_commit(&mut self, _: &mut ActorContext<Self>, (): ()) {}
    }

    impl Publish for Later {
        type Event = u8;
    }

    let bank = Bank::start(gateway().events::<Later>()).await;
    let mut stream = bank.send("GET /wallet/events?key=ada", &[], "").await;
    next(&mut stream).await.unwrap();

    for (cents, expected) in [(1000, "event: reset"), (-995, r#""event":5"#)] {
        bank.system.actor::<Wallet>("ada").request(cents).await.unwrap().unwrap();
        let event = next(&mut stream).await.unwrap();
        assert!(event.contains(expected), "{event}");
    }
}
