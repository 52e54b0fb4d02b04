//! The connections of the gateway: their number, their timeouts and their end.

use super::unready::NOT_READY;
use crate::{
    http::{Pool, accept_until},
    tls::{Tls, refuse},
};
use axum::{Extension, Router, http::StatusCode};
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use std::{
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, sink},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::timeout,
};
use tokio_io_timeout::TimeoutWriter;
use tracing::debug;
use vsr_gateway::{Brief, Problem, Shutdown};

/// How long a connection may be idle, or take for its headers. A request must not meet its close, and Google
/// Cloud's load balancer reuses one for 600 seconds.
const TIMEOUT: Duration = Duration::from_secs(620);
/// How long it may leave an answer unread.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const HEADER_BYTES_MAX: usize = 32 << 10;

/// The time for requests in flight at a shutdown. The router answers those that wait before it is over.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Beyond the limit, this many connections get one request each that is no stream and no long poll, within this time.
pub(super) const BRIEF_MAX: usize = 64;
const BRIEF_TIMEOUT: Duration = Duration::from_secs(3);

/// How many connections beyond those are told so at once. Further ones wait to be accepted.
const REFUSALS_MAX: usize = 32;

/// How much of a refused request is still read, and for how long.
const LINGER_BYTES_MAX: u64 = 64 << 20;
const LINGER: Duration = Duration::from_secs(2);

type Stop = watch::Receiver<bool>;

/// How long a connection may stay, which depends on how many others are open.
#[derive(Clone, Copy, PartialEq)]
enum Stay {
    /// Any number of requests.
    Long,
    /// One request that is no stream and no long poll.
    Brief,
    /// No request: the client receives status 503.
    Refused,
}

/// Serves requests until `stop` changes, and then gives those in flight time to finish.
pub(super) async fn serve(
    listener: Arc<TcpListener>,
    tls: Option<Tls>,
    router: Router,
    places: usize,
    mut stop: Stop,
) {
    let mut router = router.layer(Extension(Shutdown::new(stop.clone())));
    if cfg!(feature = "opentelemetry") && tls.is_some() {
        // For the span of a request, which does not name its scheme.
        router = router.layer(Extension(hyper::http::uri::Scheme::HTTPS));
    }
    let brief_router = router.clone().layer(Extension(Brief));
    let connection_stop = stop.clone();
    let serve_one = |stream, stay| {
        let router = if stay == Stay::Brief { &brief_router } else { &router };
        connection(stream, tls.clone(), router.clone(), stay, connection_stop.clone())
    };

    let mut long = Pool::new(Stay::Long, places);
    let mut brief = Pool::new(Stay::Brief, BRIEF_MAX);
    let mut refused = Pool::new(Stay::Refused, REFUSALS_MAX);
    let pools = &mut [&mut long, &mut brief, &mut refused];
    accept_until(&listener, "at the gateway", pools, stop.changed(), serve_one).await;

    // Close the port first, so that new clients try another replica at once.
    drop(listener);
    let drain = async {
        while long.tasks.join_next().await.is_some() {}
        while brief.tasks.join_next().await.is_some() {}
    };
    _ = timeout(SHUTDOWN_TIMEOUT, drain).await;
}

/// Answers for a server that has no replica yet, until it is dropped. Unless it is polled, it does not keep the port open.
pub(super) async fn refuse_all(listener: Weak<TcpListener>, tls: Option<Tls>) {
    let Some(listener) = listener.upgrade() else { return };
    let refuse_one = |stream, _| {
        let refusal = turn_away(stream, tls.clone(), NOT_READY);
        async { _ = timeout(LINGER, refusal).await }
    };

    let pools = &mut [&mut Pool::new(Stay::Refused, REFUSALS_MAX)];
    accept_until(&listener, "at the gateway", pools, pending::<()>(), refuse_one).await;
}

async fn turn_away(stream: TcpStream, tls: Option<Tls>, message: &str) -> std::io::Result<()> {
    let answer = whole_response(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message);
    let Some(tls) = tls else { return refuse(stream, &answer).await };
    close(tls.accept(stream, &answer).await?, &answer).await
}

async fn connection(stream: TcpStream, tls: Option<Tls>, router: Router, stay: Stay, stop: Stop) {
    if stay == Stay::Refused {
        let message = "the gateway has too many connections: retry, or raise --http-connections";
        _ = timeout(LINGER, turn_away(stream, tls, message)).await;
        return;
    }

    // Nagle's algorithm would delay an event that closely follows another.
    _ = stream.set_nodelay(true);
    let Some(tls) = tls else { return answer_all(stream, router, stay, stop).await };

    let needs_tls = whole_response(
        StatusCode::BAD_REQUEST,
        "bad-request",
        "this port requires TLS: use https://",
    );
    match tls.accept(stream, &needs_tls).await {
        Ok(stream) => answer_all(stream, router, stay, stop).await,
        Err(error) => debug!(%error, "a connection at the gateway was refused"),
    }
}

async fn answer_all(
    stream: impl AsyncRead + AsyncWrite,
    router: Router,
    stay: Stay,
    mut stop: Stop,
) {
    let header_timeout = if stay == Stay::Long { TIMEOUT } else { BRIEF_TIMEOUT };
    let mut stream = TimeoutWriter::new(stream);
    stream.set_timeout(Some(WRITE_TIMEOUT));
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(header_timeout)
        .keep_alive(stay == Stay::Long)
        .max_buf_size(HEADER_BYTES_MAX)
        .serve_connection(TokioIo::new(Box::pin(stream)), TowerToHyperService::new(router));

    let ended = tokio::select! {
        ended = &mut connection => ended,
        _ = stop.changed() => {
            std::pin::Pin::new(&mut connection).graceful_shutdown();
            return drop(connection.await);
        }
    };

    // An idle connection is closed silently. Only a client that has begun a request expects an answer.
    let parts = connection.into_parts();
    let mut last_words = Vec::new();
    if ended.is_err_and(|error| error.is_timeout()) && !parts.read_buf.is_empty() {
        let message =
            format!("the headers did not arrive within {header_timeout:?}: send the request again");
        last_words = whole_response(StatusCode::REQUEST_TIMEOUT, "timeout", &message);
    }
    _ = timeout(LINGER, close(parts.io.into_inner(), &last_words)).await;
}

/// Closing a socket with unread data resets the connection, and the client would lose the answer.
async fn close(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    last_words: &[u8],
) -> std::io::Result<()> {
    stream.write_all(last_words).await?;
    _ = stream.shutdown().await;
    copy(&mut stream.take(LINGER_BYTES_MAX), &mut sink()).await.map(drop)
}

/// Returns the answer for a connection whose request was not parsed.
fn whole_response(status: StatusCode, code: &'static str, message: &str) -> Vec<u8> {
    let body = serde_json::json!(Problem::new(status, code, message)).to_string();
    let retry = if status.is_server_error() { "retry-after: 1\r\n" } else { "" };
    let headers =
        format!("content-type: application/json\r\ncontent-length: {}\r\n{retry}", body.len());
    format!("HTTP/1.1 {status}\r\n{headers}connection: close\r\n\r\n{body}").into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::duplex;

    /// Sends bytes, and reads nothing until the server has given up.
    async fn answer_to(request: &str) -> String {
        let (mut client, server) = duplex(4 * HEADER_BYTES_MAX);
        let (_running, stop) = watch::channel(false);
        client.write_all(request.as_bytes()).await.expect("it has room");
        let router = Router::new().fallback(async || "x".repeat(1 << 20));
        timeout(2 * TIMEOUT, answer_all(server, router, Stay::Long, stop))
            .await
            .expect("the connection ends");
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.map(|_| answer).expect("text")
    }

    #[tokio::test(start_paused = true)]
    async fn idle_slow_and_stalled_clients_are_disconnected() {
        assert_eq!(answer_to("").await, "");
        assert!(answer_to("GET / HTTP/1.1\r\nHost").await.starts_with("HTTP/1.1 408"));
        let long = format!("GET / HTTP/1.1\r\nCookie: {}", "x".repeat(2 * HEADER_BYTES_MAX));
        assert!(answer_to(&long).await.starts_with("HTTP/1.1 431"));
        assert_eq!(answer_to("GET / HTTP/1.1\r\n\r\n").await.len(), 4 * HEADER_BYTES_MAX);
    }
}
