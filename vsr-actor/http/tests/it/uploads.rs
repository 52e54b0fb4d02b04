//! Bodies that arrive slowly, without an announced length.

use super::{bank::*, *};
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
