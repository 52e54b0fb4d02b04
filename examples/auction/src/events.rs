//! Server-sent events. The id of an event is its [`Position`], so a browser can resume at any front end.
//!
//! - `reset` has all auctions. It starts a stream that is new or cannot be resumed.
//! - `auction` has one change, and the auction after it.
//! - `wallet` has the wallet named in the URL. It shares the stream because browsers allow few connections.

use crate::{
    domain::{Auction, Wallet},
    web::{Error, all_auctions, describe, wallet_in},
};
use axum::{
    BoxError,
    extract::{RawQuery, State},
    http::HeaderMap,
    response::{
        IntoResponse,
        sse::{Event, KeepAlive, Sse},
    },
};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use vsr_actor::actors::{ActorSystem, Position, Watched};

type Sender = mpsc::Sender<Result<Event, !>>;

pub(crate) async fn stream(
    State(system): State<ActorSystem>,
    query: RawQuery,
    headers: HeaderMap,
) -> Result<impl IntoResponse, Error> {
    let wallet = wallet_in(query)?;
    let last = last_position(&headers)?;

    let (sender, receiver) = mpsc::channel(16);
    // Any error ends the stream, and the browser resumes it. After an error status it would give up instead.
    tokio::spawn(async move {
        tokio::select! {
            _ = follow_auctions(&system, last, &sender) => {}
            _ = follow_wallet(&system, wallet, &sender) => {}
            () = sender.closed() => {}
        }
    });

    let events = Sse::new(ReceiverStream::new(receiver)).keep_alive(KeepAlive::default());
    // Otherwise nginx holds the events back until its buffer is full.
    Ok(([("x-accel-buffering", "no")], events))
}

/// Returns the position from which a browser resumes its stream.
fn last_position(headers: &HeaderMap) -> Result<Option<Position>, Error> {
    // Some clients and proxies send an empty header before the first event.
    let Some(id) = headers.get("last-event-id").filter(|id| !id.is_empty()) else {
        return Ok(None);
    };

    match id.to_str().map(str::parse) {
        Ok(Ok(position)) => Ok(Some(position)),
        _ => Err(Error::bad_request("Last-Event-ID must be the id of an earlier event")),
    }
}

async fn follow_auctions(
    system: &ActorSystem,
    mut last: Option<Position>,
    to: &Sender,
) -> Result<(), BoxError> {
    to.send(Ok(Event::default().retry(Duration::from_millis(500)))).await?;
    loop {
        let position = match last.take() {
            Some(position) => position,
            None => send_reset(system, to).await?,
        };

        let mut watch = system.watch::<Auction>(position);
        while let Some(item) = watch.next().await {
            let event = match item? {
                Watched::Event { key, event: (change, auction), position } => {
                    let data = json!({ "change": change, "auction": describe(&key, &auction) });
                    frame("auction", &data).id(position.to_string())
                }
                Watched::Progress(position) => Event::default().id(position.to_string()),
                Watched::Reset => break,
            };
            to.send(Ok(event)).await?;
        }
    }
}

/// Sends all auctions, and returns the position from which to watch them.
async fn send_reset(system: &ActorSystem, to: &Sender) -> Result<Position, BoxError> {
    // The list may be newer than the position. That is harmless, because each event has the whole auction.
    let position = system.position().await?;
    let auctions = all_auctions(system).await?.into();

    to.send(Ok(frame("reset", &auctions).id(position.to_string()))).await?;
    Ok(position)
}

/// Only the latest balance matters, so these events have no id, and each connection starts with a read.
async fn follow_wallet(
    system: &ActorSystem,
    name: Option<String>,
    to: &Sender,
) -> Result<(), BoxError> {
    let Some(name) = name else { return std::future::pending().await };
    let wallet = system.actor::<Wallet>(name);
    loop {
        let (state, position) = wallet.state().await?;
        to.send(Ok(frame("wallet", &json!(state)))).await?;

        let mut watch = wallet.watch(position);
        while let Some(item) = watch.next().await {
            if let Watched::Event { event, .. } = item? {
                to.send(Ok(frame("wallet", &json!(event)))).await?;
            }
        }
    }
}

/// JSON escapes line breaks, so users' text cannot end the frame or add a field to it.
fn frame(name: &str, data: &Value) -> Event {
    Event::default().event(name).data(data.to_string())
}
