//! Parses the parameters and the body of a request.

use crate::{
    Access, Caller, Problem, body,
    budget::{SMALL_BYTES, counted},
    route::Shared,
};
use axum::{
    body::{Body, Bytes, HttpBody},
    http::{HeaderMap, StatusCode, header::CONTENT_TYPE},
};
use http_body_util::BodyExt;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use std::{
    fmt::Display,
    str::FromStr,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::{Instant, timeout_at};
use vsr_actor::actors::{ActorSystem, KEY_BYTES_MAX};

const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// A parameter of a route. Both the OpenAPI document and the checks come from it.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Parameter {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) description: &'static str,
}

/// All but a header are in the query string.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Key,
    Text,
    Texts,
    Flag,
    Number { min: usize, default: usize, max: usize },
    Header,
}

pub(crate) const KEY: Parameter =
    Parameter { name: "key", kind: Kind::Key, description: "The key of the actor or the workflow." };

pub(crate) const IDEMPOTENCY_KEY: Parameter = Parameter {
    name: "Idempotency-Key",
    kind: Kind::Header,
    description: "Up to 255 ASCII characters. A repeat with the same value is not handled again, and gets the first answer.",
};

pub(crate) const ACCESS_TOKEN: Parameter = Parameter {
    name: "access_token",
    kind: Kind::Text,
    description: "The bearer token, for a browser's EventSource, which cannot send headers.",
};

/// The decoded query string.
#[derive(Clone)]
pub(crate) struct Values(Vec<(&'static str, String)>);

impl Values {
    /// Refuses unknown names, because a misspelt filter would select everything.
    pub(crate) fn parse(query: &str, known: &[Parameter]) -> Result<Self, Problem> {
        let known = known.iter().filter(|it| it.kind != Kind::Header);
        // A lossy decoder would send different keys to one actor.
        let decoded = |text: &str| {
            let text = percent_decode_str(&text.replace('+', " ")).decode_utf8().map(String::from);
            text.map_err(|_| Problem::bad_request("the query string is not UTF-8: encode its values as that"))
        };
        let mut values = Self(Vec::new());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decoded(name)?;
            let Some(parameter) = known.clone().find(|it| it.name == name) else {
                let names = Vec::from_iter(known.map(|it| it.name)).join(", ");
                return Err(Problem::bad_request(format!(
                    "there is no parameter {name:?}: this route has {names}"
                )));
            };
            if parameter.kind != Kind::Texts && values.get(*parameter).is_some() {
                return Err(Problem::bad_request(format!("the parameter {name} is repeated: give it once")));
            }
            values.0.push((parameter.name, decoded(value)?));
        }
        Ok(values)
    }

    pub(crate) fn all(&self, parameter: Parameter) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(name, _)| *name == parameter.name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn get(&self, parameter: Parameter) -> Option<&str> {
        self.all(parameter).next()
    }

    pub(crate) fn key(&self) -> Result<String, Problem> {
        let key = self.get(KEY).filter(|key| (1..=KEY_BYTES_MAX).contains(&key.len()));
        let missing = || format!("add ?key= to the URL, with a key of 1 to {KEY_BYTES_MAX} bytes");
        key.map(String::from).ok_or_else(|| Problem::bad_request(missing()))
    }

    pub(crate) fn number(&self, parameter: Parameter) -> Result<usize, Problem> {
        let Parameter { name, kind: Kind::Number { min, default, max }, .. } = parameter else {
            unreachable!("{} is no number", parameter.name)
        };
        let number = self.get(parameter).map_or(Some(default), |text| text.parse().ok());
        let invalid = || Problem::bad_request(format!("{name} must be a whole number from {min} to {max}"));
        number.filter(|number| (min..=max).contains(number)).ok_or_else(invalid)
    }
}

/// A browser sends other types to a foreign site without asking it first.
pub(crate) fn check_media_type(headers: &HeaderMap) -> Result<(), Problem> {
    let media_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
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
            let began = Instant::now();
            share = Some(shared.bodies.take(room).await?);
            deadline += began.elapsed();
        }
        // Each part is copied, because a tiny one can keep a whole buffer of the connection in memory.
        bytes.extend_from_slice(&part);
    }

    *body = Body::empty();
    Ok(share.into_iter().fold(bytes.into(), counted))
}

async fn next_part(body: &mut Body, deadline: Instant) -> Result<Option<Bytes>, Problem> {
    let Ok(frame) = timeout_at(deadline, body.frame()).await else {
        let message = format!("the body did not arrive within {BODY_TIMEOUT:?}: send the request again");
        return Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "timeout", message));
    };
    let frame = frame
        .transpose()
        .map_err(|error| Problem::bad_request(format!("the body is incomplete: {error}")))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

/// A request that was authorized.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) system: ActorSystem,
    pub(crate) shared: Arc<Shared>,
    pub(crate) body_schema: Option<Arc<serde_json::Value>>,
    /// Whether a repeat without an `Idempotency-Key` may be handled again.
    pub(crate) counts_repeats: bool,
    pub(crate) access: Access,
    pub(crate) caller: String,
    pub(crate) values: Values,
    pub(crate) body: Bytes,
    pub(crate) shutdown: Option<crate::Shutdown>,
    /// Whether its connection is [`Brief`](crate::Brief).
    pub(crate) is_brief: bool,
    /// The paths of the fields that the type of the body has ignored.
    pub(crate) ignored: Arc<OnceLock<Vec<String>>>,
}

impl Call {
    pub(crate) fn key(&self) -> &str {
        self.access.key.as_deref().expect("the route has the parameter")
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let (value, ignored) = body::parse(&self.body, self.body_schema.as_deref(), self.shared.is_strict)?;
        _ = self.ignored.set(ignored);
        Ok(value)
    }

    pub(crate) fn sender(&self) -> Caller {
        Caller { name: self.caller.clone(), key: self.key().into() }
    }

    pub(crate) fn check_may_wait(&self) -> Result<(), Problem> {
        let message = "the gateway has too many connections for a stream or a long poll: retry, or raise --http-connections";
        if self.is_brief { Err(Problem::unavailable(message)) } else { Ok(()) }
    }

    /// Parses a parameter. An empty one counts as missing, as clients send that before their first page or event.
    pub(crate) fn parsed<T: FromStr<Err: Display>>(
        &self,
        parameter: Parameter,
    ) -> Result<Option<T>, Problem> {
        let text = match parameter.kind {
            Kind::Header => {
                self.access.headers.get(parameter.name).map(|it| String::from_utf8_lossy(it.as_bytes()))
            }
            _ => self.values.get(parameter).map(Into::into),
        };
        let parsed = text.filter(|text| !text.is_empty()).map(|text| text.parse()).transpose();
        parsed.map_err(|error| Problem::bad_request(format!("{}: {error}", parameter.name)))
    }

    /// Returns the idempotency key behind the caller's name. The name's length keeps different pairs apart.
    pub(crate) fn idempotency_key(&self) -> Result<Option<String>, Problem> {
        let header = self.access.headers.get(IDEMPOTENCY_KEY.name);
        let Some(header) = header.filter(|header| self.counts_repeats || !header.is_empty()) else {
            let message = "a repeat of this request would count twice: add the header `Idempotency-Key`, with a \
                           new value for each intent, such as a UUID";
            let missing = Problem::new(StatusCode::BAD_REQUEST, "no-idempotency-key", message);
            return if self.shared.is_strict && self.counts_repeats { Err(missing) } else { Ok(None) };
        };
        match header.to_str() {
            Ok(key) if (1..=255).contains(&key.len()) => {
                Ok(Some(format!("{}:{}:{key}", self.caller.len(), self.caller)))
            }
            _ => Err(Problem::bad_request(
                "Idempotency-Key must have 1 to 255 ASCII characters, such as a UUID",
            )),
        }
    }
}
