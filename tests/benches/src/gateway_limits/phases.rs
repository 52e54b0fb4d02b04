//! The requests that cost a gateway most.

use super::service::ESCAPED;
use crate::service_group::connection::{Connection, Request};
use serde_json::{Value, json};
use vsr_benches::deployment::Fallible;

const BODY_BYTES_MAX: usize = 384 << 10;

/// Just below the default limits, which also count the names of fields and variants.
const MESSAGE_BYTES: usize = (64 << 10) - 256;
const STATE_BYTES: usize = (1 << 20) - 1024;

/// The size of `{"":""}` in an array, as JSON and as it is stored.
const OBJECT_JSON_BYTES: usize = 8;
const OBJECT_STORED_BYTES: usize = 3;

/// A stored entry of the map of prices.
const PRICE_BYTES: usize = 6;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Phase {
    /// The largest bodies, with a text that just fits into a message.
    Texts,
    /// The largest bodies, with a `serde_json::Value` of as many objects as fit into a message.
    Values,
    /// The same with as many as fit into the body. They are parsed, and then refused with 413.
    RefusedValues,
    /// Reads of the largest state that is a map.
    MapStates,
    /// Reads of the largest state that is a text, which has 6 MiB as JSON.
    TextStates,
    /// Like `map-states`, by callers that read only the status, at the end.
    UnreadMaps,
    /// Likewise for `text-states`.
    UnreadTexts,
    /// Calls of a route whose function takes 100 ms.
    SlowRoute,
}

impl Phase {
    pub(super) fn request(self) -> Request {
        let objects = |count| Value::from(vec![json!({ "": "" }); count]);
        match self {
            Self::Texts => largest("text", &ESCAPED.repeat(MESSAGE_BYTES).into()),
            Self::Values => largest("value", &objects(MESSAGE_BYTES / OBJECT_STORED_BYTES)),
            Self::RefusedValues => {
                largest("value", &objects(BODY_BYTES_MAX / OBJECT_JSON_BYTES - 1))
            }
            Self::MapStates | Self::UnreadMaps => Request::get("/catalog/state?key=map"),
            Self::TextStates | Self::UnreadTexts => Request::get("/catalog/state?key=text"),
            Self::SlowRoute => Request::post("/catalog/slow?key=inbox", ""),
        }
    }

    pub(super) fn reads_answers(self) -> bool {
        !matches!(self, Self::UnreadMaps | Self::UnreadTexts)
    }
}

fn largest(route: &str, value: &Value) -> Request {
    let body = value.to_string();
    let padding = " ".repeat(BODY_BYTES_MAX - body.len());
    Request::post(&format!("/catalog/{route}?key=inbox"), &(body + &padding))
}

pub(super) async fn create_states(port: u16) -> Fallible<()> {
    let mut connection = Connection::open(port).await?;
    for (path, count) in [
        ("/catalog/fill-text?key=text", STATE_BYTES),
        ("/catalog/fill-map?key=map", STATE_BYTES / PRICE_BYTES),
    ] {
        let mut answer = Vec::new();
        if connection.ask(&Request::post(path, &count.to_string()), &mut answer).await? != 200 {
            return Err(format!("{path} has failed: {}", String::from_utf8_lossy(&answer)).into());
        }
    }
    Ok(())
}
