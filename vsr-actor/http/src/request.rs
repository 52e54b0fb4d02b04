//! A request as the function of a route sees it.

use crate::{
    Access, Caller, Problem,
    parameters::{IDEMPOTENCY_KEY, Kind, Parameter, Values},
    shared::Shared,
};
use axum::{body::Bytes, http::StatusCode};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    convert::identity,
    fmt::Display,
    str::FromStr,
    sync::{Arc, OnceLock},
};
use vsr_actor::actors::{ActorSystem, json};

/// A type without data, such as `()`, is parsed from this.
pub(crate) const NO_DATA: &[u8] = b"null";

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

    /// Parses the body, and makes a message of it. `make` may also run on changed bodies, to find the ignored fields.
    pub(crate) fn message<B: DeserializeOwned, M: Serialize + DeserializeOwned>(
        &self,
        make: impl Fn(B) -> M,
    ) -> Result<M, Problem> {
        self.read_json(self.body_schema.as_deref(), make)
    }

    /// Treats all fields of the body as unknown, for a route that takes none.
    pub(crate) fn discard_body(&mut self) -> Result<(), Problem> {
        #[derive(Serialize, Deserialize)]
        #[serde(expecting = "no body")]
        struct NoFields {}

        if self.body.trim_ascii() == NO_DATA {
            return Ok(());
        }

        let schema = serde_json::json!({ "type": "object" });
        match self.read_json(Some(&schema), identity::<NoFields>) {
            Ok(NoFields {}) => self.body = Bytes::from_static(NO_DATA),
            Err(problem) if self.shared.is_strict => return Err(problem),
            // A route that parses its body refuses it then, and the others have always accepted any.
            Err(_) => {}
        }
        Ok(())
    }

    fn read_json<B: DeserializeOwned, M: Serialize + DeserializeOwned>(
        &self,
        schema: Option<&serde_json::Value>,
        make: impl Fn(B) -> M,
    ) -> Result<M, Problem> {
        let invalid =
            |reason: &str| Problem::bad_request(format!("the JSON body is invalid: {reason}"));
        let text = str::from_utf8(&self.body).map_err(|_| invalid("it is not UTF-8"))?;

        let read = json::read(text, schema, self.shared.is_strict, make);
        let (message, ignored) = read.map_err(|reason| invalid(&reason))?;
        _ = self.ignored.set(ignored);
        Ok(message)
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
            Kind::Header => self
                .access
                .headers
                .get(parameter.name)
                .map(|value| String::from_utf8_lossy(value.as_bytes())),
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
            return if self.shared.is_strict && self.counts_repeats {
                Err(missing)
            } else {
                Ok(None)
            };
        };

        match header.to_str() {
            Ok(key) if (1..=255).contains(&key.len()) => {
                Ok(Some(format!("{}:{}:{key}", self.caller.len(), self.caller)))
            }
            _ if !self.counts_repeats && !self.shared.is_strict => Ok(None),
            _ => Err(Problem::bad_request(
                "Idempotency-Key must have 1 to 255 ASCII characters, such as a UUID",
            )),
        }
    }
}
