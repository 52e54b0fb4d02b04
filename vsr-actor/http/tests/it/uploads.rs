//! Bodies that arrive slowly, without an announced length, or after their refusal.

use super::{bank::*, *};
use axum::http::Version;
use futures_util::{StreamExt, future::join_all};
use tokio::time::sleep;

/// A JSON string whose end comes after a second.
fn slow_text(bytes: usize) -> Body {
    let start = chunked(&format!("\"{}", "x".repeat(bytes)));
    let end = stream::once(sleep(SECOND)).map(|()| Ok("\"".into()));
    Body::from_stream(start.into_data_stream().chain(end))
}

#[tokio::test(start_paused = true)]
async fn concurrent_uploads_do_not_each_take_the_room_of_the_largest_body() {
    let routes = gateway().call::<Note, String>("measure", |text| text.len().to_string());
    let bank = Bank::start(routes.body_bytes_max(20 << 20)).await;

    let uploads = (0..20).map(|_| bank.ask("POST /note/measure?key=a", slow_text(20_000)));
    assert_eq!(join_all(uploads).await, vec![(200, json!("20000")); 20]);
}

#[tokio::test(start_paused = true)]
async fn only_an_unread_body_closes_the_connection_and_only_in_http_1() {
    let bank = Bank::start(gateway().call::<Note, String>("write", |text| text)).await;

    for line in ["POST /note/write", "POST /note/missing", "PUT /note/write?key=a"] {
        assert_eq!(bank.send(line, &[], "5").await.headers()["connection"], "close", "{line}");
        assert!(!bank.send(line, &[], "").await.headers().contains_key("connection"), "{line}");
    }

    let after_reading = bank.send("POST /note/write?key=a", &[], chunked("5")).await;
    let request = Request::post("/api/note/write").version(Version::HTTP_2).body(Body::from("5"));
    let in_http_2 = bank.router.clone().oneshot(request.unwrap()).await.unwrap();
    for response in [after_reading, in_http_2] {
        assert_eq!(response.status(), 400);
        assert!(!response.headers().contains_key("connection"));
    }
}
