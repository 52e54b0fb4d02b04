//! Floats keep their value in both directions, or the caller is told.

use super::{bank::*, *};

const SET: &str = "POST /rate/set?key=a";

#[tokio::test(start_paused = true)]
async fn a_float_arrives_unchanged() {
    let bank = Bank::start(gateway().call::<Rate, f64>("set", Some)).await;

    // An inexact parser changes about one in six of these.
    for sent in (1..=100).map(|cents| f64::from(cents) * (1.19 / 100.0)) {
        bank.ask(SET, sent.to_string()).await;
        assert_eq!(bank.state::<Rate>("a").await.0, Some(sent));
    }
}

#[tokio::test(start_paused = true)]
async fn a_number_beyond_f32_does_not_become_infinity() {
    let bank = Bank::start(gateway().call::<Rate, f32>("set", |rate| Some(rate.into()))).await;

    for (number, status) in [("1e38", 200), ("1e39", 400), ("-1e39", 400)] {
        assert_eq!(bank.ask(SET, number).await.0, status, "{number}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_null_that_stands_for_a_number_has_the_header() {
    let bank = Bank::start(
        gateway().call::<Rate, String>("set", |text| text.parse().ok()).state::<Rate>(),
    )
    .await;

    for (text, has_header) in [("NaN", true), ("-inf", true), ("none", false), ("1.5", false)] {
        let reply = bank.send(SET, &[], json!(text).to_string()).await;
        let state = bank.send("GET /rate/state?key=a", &[], "").await;
        for response in [reply, state] {
            assert_eq!(response.status(), 200);
            assert_eq!(response.headers().contains_key("null-numbers"), has_header, "{text}");
        }
    }
}
