//! Builds the bodies and the headers of responses.

use crate::{
    NULL_NUMBERS, Problem,
    budget::{Budget, SMALL_BYTES, Share, counted},
    finite::is_finite,
};
use axum::{
    body::{Body, HttpBody, to_bytes},
    http::{
        HeaderValue, StatusCode, Version,
        header::{CONNECTION, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::Serialize;

/// The header of the ignored fields ends here, because nginx allows 4 KiB for all headers.
const IGNORED_BYTES_MAX: usize = 1024;

pub(crate) type Answer = Result<Response, Problem>;

pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Answer {
    let mut body = serde_json::to_string(value).map_err(Problem::no_json)?;
    body.shrink_to_fit();

    // Only a body with a `null` can hide such a number, so the others are not walked twice.
    let has_null_numbers = body.contains("null") && !is_finite(value);
    let warning = has_null_numbers.then_some([(NULL_NUMBERS, "true")]);

    let content_type = [(CONTENT_TYPE, HeaderValue::from_static("application/json"))];
    Ok((status, content_type, warning, body).into_response())
}

pub(crate) fn ok(value: &impl Serialize) -> Answer {
    json(StatusCode::OK, value)
}

/// An HTTP/1 server drops a connection with an unread body, so the client must not send its next request there.
pub(crate) fn close_if_unread(mut response: Response, version: Version, body: &Body) -> Response {
    if version < Version::HTTP_2 && body.size_hint().exact() != Some(0) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// Lets a large answer take its share of the budget until the client has read it. If there is no room, the error is its length.
pub(crate) async fn if_room(response: Response, answers: &Budget) -> Result<Response, usize> {
    let length = response.body().size_hint().lower() as usize;
    if length <= SMALL_BYTES {
        return Ok(response);
    }
    let share = answers.try_take(length).ok_or(length)?;
    Ok(with_share(response, share).await)
}

pub(crate) async fn with_share(response: Response, share: Share) -> Response {
    let (parts, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.expect("the answer is in memory");
    Response::from_parts(parts, counted(bytes, share).into())
}

pub(crate) fn ignored_fields_header(paths: &[String]) -> HeaderValue {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b',').add(b'%').add(b'"');

    let mut text = String::new();
    for path in paths {
        text += if text.is_empty() { "" } else { ", " };
        if text.len() > IGNORED_BYTES_MAX {
            text += "...";
            break;
        }
        text.extend(utf8_percent_encode(path, ESCAPED));
    }
    text.try_into().expect("it has only printable ASCII")
}
