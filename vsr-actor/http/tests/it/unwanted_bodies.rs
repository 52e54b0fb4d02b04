//! A route that takes no body treats the fields of one as unknown.

use super::{bank::*, methods::ClearOut, *};

const BODY: &str = r#"{"only_items": [2]}"#;
const CANCEL: &str = "POST /review/cancel?key=a";
const REQUESTS: [&str; 4] = [
    CANCEL,
    "POST /locker/clear-out?key=a",
    "GET /review/status?key=a",
    "GET /note/state?key=first",
];

async fn with_review(gateway: Gateway) -> Bank {
    let bank = Bank::start(gateway.workflow::<Review>().invoke::<ClearOut>().state::<Note>()).await;
    bank.system.workflow("a").start(Review(1)).await.unwrap();
    bank
}

#[tokio::test(start_paused = true)]
async fn a_strict_gateway_refuses_them() {
    let bank = with_review(gateway().strict()).await;
    for line in REQUESTS {
        assert_refused(bank.ask_with(line, ONCE, BODY).await, "only_items: there is no such field");
        for body in ["[2]", "2", "{"] {
            assert_refused(bank.ask_with(line, ONCE, body).await, "the JSON body is invalid");
        }
    }

    for (body, is_first) in [("null", true), ("{ }", false), ("", false)] {
        assert_eq!(bank.ask(CANCEL, body).await, (200, json!({ "changed": is_first })));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lenient_gateway_ignores_and_names_them() {
    let bank = with_review(gateway()).await;
    for line in REQUESTS {
        let response = bank.send(line, &[], BODY).await;
        assert_eq!(response.status(), 200, "{line}");
        assert_eq!(response.headers()["ignored-fields"], "only_items", "{line}");
    }
    assert_eq!(bank.ask(CANCEL, "2").await.0, 200);
}
