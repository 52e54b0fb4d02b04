//! Receives the body of a request, within the limits on its size and its time.

use crate::{
    Problem,
    budget::{SMALL_BYTES, counted},
    shared::Shared,
};
use axum::{
    body::{Body, Bytes, HttpBody},
    http::{HeaderMap, StatusCode, header::CONTENT_TYPE},
};
use http_body_util::BodyExt;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// A browser sends other types to a foreign site without asking it first.
pub(crate) fn check_media_type(headers: &HeaderMap) -> Result<(), Problem> {
    let media_type =
        headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    if media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case("application/json")) {
        return Ok(());
    }

    let message = "the body must be JSON: add the header `Content-Type: application/json`";
    Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "not-json", message))
}

/// Leaves `body` empty if it was read to its end.
pub(crate) async fn read_body(body: &mut Body, shared: &Shared) -> Result<Bytes, Problem> {
    let bytes_max = shared.body_bytes_max;
    let too_large = || {
        let message = format!("the body has more than {bytes_max} bytes: send less at once");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "too-large", message)
    };
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large());
    }

    let announced = body.size_hint().exact().map(|length| length as usize);
    let mut deadline = Instant::now() + BODY_TIMEOUT;
    let mut bytes = Vec::new();
    let usual_max = bytes_max.min(crate::BODY_BYTES_MAX);
    let mut room = SMALL_BYTES;
    let mut share = None;

    while let Some(part) = next_part(body, deadline).await? {
        let length = bytes.len() + part.len();
        if length > bytes_max {
            return Err(too_large());
        }

        if length > room {
            // Without a length, a high limit must not make every upload wait for so much room.
            room = announced.unwrap_or(if length > usual_max { bytes_max } else { usual_max });
            // Uploads that kept their shares while they waited would block each other.
            drop(share);

            // The wait for room is not the client's fault, so it extends the deadline.
            let began = Instant::now();
            share = Some(shared.bodies.take(room).await?);
            deadline += began.elapsed();
        }

        // Each part is copied, because a tiny one can keep a whole buffer of the connection in memory.
        bytes.extend_from_slice(&part);
    }

    *body = Body::empty();
    match share {
        Some(share) => Ok(counted(bytes.into(), share)),
        None => Ok(bytes.into()),
    }
}

async fn next_part(body: &mut Body, deadline: Instant) -> Result<Option<Bytes>, Problem> {
    let Ok(frame) = timeout_at(deadline, body.frame()).await else {
        let message =
            format!("the body did not arrive within {BODY_TIMEOUT:?}: send the request again");
        return Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "timeout", message));
    };

    let frame = frame
        .transpose()
        .map_err(|error| Problem::bad_request(format!("the body is incomplete: {error}")))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

/// Whether a body says nothing. Many clients send an empty object to a route that takes no body.
pub(crate) fn is_blank(body: &[u8]) -> bool {
    let letters = || body.iter().filter(|byte| !byte.is_ascii_whitespace());
    letters().next().is_none() || letters().eq(b"{}")
}
