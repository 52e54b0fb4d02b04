//! One route without the application's types, and the steps that all requests share.

use crate::{
    Access, Brief, IGNORED_FIELDS, NULL_NUMBERS, Problem,
    access::Authorize,
    body::is_blank,
    budget::{Budget, SMALL_BYTES, Share, counted},
    finite::is_finite,
    request::{ACCESS_TOKEN, Call, IDEMPOTENCY_KEY, KEY, Parameter, Values, check_media_type, read_body},
    shutdown,
    steering::Reason,
};
use axum::{
    body::{Body, Bytes, HttpBody, to_bytes},
    extract::Request,
    http::{
        HeaderMap, HeaderValue, StatusCode, Version,
        header::{AUTHORIZATION, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
        request::Parts,
    },
    response::{IntoResponse, Response},
};
use futures_util::{FutureExt, future::BoxFuture};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};
use vsr_actor::actors::ActorSystem;

const REQUESTS: &str = "vsr_gateway_requests_total";

/// The reads of one route at a time. The size of an answer is known only once it is in memory.
const READS_MAX: usize = 64;

/// The header of the ignored fields ends here, because nginx allows 4 KiB for all headers.
const IGNORED_BYTES_MAX: usize = 1024;

pub(crate) type Answer = Result<Response, Problem>;
pub(crate) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

pub(crate) struct Shared {
    pub(crate) system: ActorSystem,
    pub(crate) authorize: Authorize,
    pub(crate) body_bytes_max: usize,
    pub(crate) is_strict: bool,
    pub(crate) reasons: Vec<Reason>,
    pub(crate) bodies: Budget,
    pub(crate) answers: Budget,
}

pub(crate) struct Route {
    pub(crate) name: String,
    pub(crate) summary: String,
    pub(crate) is_post: bool,
    pub(crate) is_stream: bool,
    pub(crate) parameters: &'static [Parameter],
    pub(crate) body: Option<SchemaOf>,
    body_schema: Option<Arc<serde_json::Value>>,
    /// Whether a repeat without an `Idempotency-Key` may be handled again.
    pub(crate) counts_repeats: bool,
    /// `None` unless it is a read whose answer may be large.
    reads: Option<Budget>,
    /// Those beside the errors that every route has.
    pub(crate) responses: Vec<(u16, &'static str, SchemaOf)>,
    answer: Box<dyn Fn(Call) -> BoxFuture<'static, Answer> + Send + Sync>,
}

impl Route {
    pub(crate) fn new<F: Future<Output = Answer> + Send + 'static>(
        names: [&str; 2],
        summary: &str,
        parameters: &'static [Parameter],
        answer: impl Fn(Call) -> F + Send + Sync + 'static,
    ) -> Self {
        for name in names {
            let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
            assert!(
                is_plain && !name.trim_matches('.').is_empty(),
                "{name:?} cannot be part of a path: use ASCII letters, digits, `-`, `_` and `.`"
            );
        }
        Self {
            name: names.join("/"),
            summary: summary.into(),
            is_post: false,
            is_stream: false,
            parameters,
            body: None,
            body_schema: None,
            counts_repeats: false,
            reads: None,
            responses: Vec::new(),
            answer: Box::new(move |call| Box::pin(answer(call))),
        }
    }

    pub(crate) fn post(self) -> Self {
        Self { is_post: true, ..self }
    }

    pub(crate) fn read(self) -> Self {
        Self { reads: Some(Budget::new(READS_MAX)), ..self }
    }

    /// Like [`read`](Self::read), but any number may run at a time, because those that wait would hold up the others.
    pub(crate) fn long_poll(self) -> Self {
        Self { reads: Some(Budget::new(usize::MAX)), ..self }
    }

    /// A type without data, such as `()`, needs no body.
    pub(crate) fn takes<B: JsonSchema>(self) -> Self {
        if B::json_schema(&mut SchemaGenerator::default()).get("type").is_some_and(|it| it == "null") {
            return self;
        }
        let body_schema = Some(Arc::new(SchemaGenerator::default().into_root_schema_for::<B>().to_value()));
        Self { body: Some(SchemaGenerator::subschema_for::<B>), body_schema, ..self.post() }
    }

    pub(crate) fn returns<T: JsonSchema>(mut self, status: u16, description: &'static str) -> Self {
        self.responses.push((status, description, SchemaGenerator::subschema_for::<T>));
        self
    }

    pub(crate) fn has_key(&self) -> bool {
        self.parameters.contains(&KEY)
    }

    pub(crate) async fn serve(self: Arc<Self>, shared: Arc<Shared>, request: Request) -> Response {
        let ignored = Arc::default();
        let stopped = shutdown::imminent(request.extensions().get().cloned());
        let version = request.version();
        let (parts, mut body) = request.into_parts();

        let answer = tokio::select! {
            biased;
            answer = AssertUnwindSafe(self.try_serve(&shared, parts, &mut body, &ignored)).catch_unwind() => {
                answer.unwrap_or_else(|_| Err(Problem::panicked()))
            }
            () = stopped => Err(self.cut_off()),
        };

        let mut response = close_if_unread(answer.into_response(), version, &body);
        if let Some(paths) = ignored.get().filter(|paths| !paths.is_empty()) {
            response.headers_mut().insert(IGNORED_FIELDS, header_of(paths));
        }
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        let status = response.status().as_str().to_owned();
        metrics::counter!(REQUESTS, "route" => self.name.clone(), "status" => status).increment(1);
        response
    }

    fn cut_off(&self) -> Problem {
        if self.parameters.contains(&IDEMPOTENCY_KEY) {
            Problem::outcome_unknown("the server is stopping")
        } else {
            Problem::unavailable("the server is stopping: retry")
        }
    }

    async fn try_serve(
        &self,
        shared: &Arc<Shared>,
        mut parts: Parts,
        body: &mut Body,
        ignored: &Arc<OnceLock<Vec<String>>>,
    ) -> Answer {
        let values = Values::parse(parts.uri.query().unwrap_or_default(), self.parameters)?;
        if let Some(Ok(token)) =
            values.get(ACCESS_TOKEN).map(|it| HeaderValue::try_from(format!("Bearer {it}")))
        {
            parts.headers.entry(AUTHORIZATION).or_insert(token);
        }
        let key = self.has_key().then(|| values.key()).transpose()?;
        let access = Access { headers: parts.headers, route: self.name.clone(), key };
        let caller = (shared.authorize)(access.clone()).await?;
        let body = self.read_body(&access.headers, body, shared).await?;

        let trace = access.headers.get("traceparent").and_then(|value| value.to_str().ok()?.parse().ok());
        let system = trace.map_or_else(|| shared.system.clone(), |trace| shared.system.with_trace(trace));
        let call = Call {
            system,
            shared: shared.clone(),
            body_schema: self.body_schema.clone(),
            counts_repeats: self.counts_repeats,
            access,
            caller,
            values,
            body,
            shutdown: parts.extensions.remove(),
            is_brief: parts.extensions.get::<Brief>().is_some(),
            ignored: ignored.clone(),
        };

        match &self.reads {
            Some(turns) => self.answer_read(call, turns, &shared.answers).await,
            None => (self.answer)(call).await,
        }
    }

    /// Lets a large answer take its share of the budget until the client has read it.
    async fn answer_read(&self, call: Call, turns: &Budget, answers: &Budget) -> Answer {
        let turn = turns.take(1).await?;
        let response = (self.answer)(call.clone()).await.into_response();
        drop(turn);

        let length = response.body().size_hint().lower() as usize;
        if length <= SMALL_BYTES {
            return Ok(response);
        }
        if let Some(share) = answers.try_take(length) {
            return Ok(with_share(response, share).await);
        }

        // Answers that waited in memory would defeat the budget, and a read is safe to repeat.
        drop(response);
        let share = answers.take(length).await?;
        Ok(with_share((self.answer)(call).await.into_response(), share).await)
    }

    async fn read_body(
        &self,
        headers: &HeaderMap,
        body: &mut Body,
        shared: &Shared,
    ) -> Result<Bytes, Problem> {
        if self.body.is_some() {
            check_media_type(headers)?;
            return read_body(body, shared).await;
        }

        let bytes = read_body(body, shared).await?;
        if is_blank(&bytes) {
            Ok(Bytes::from_static(b"null"))
        } else {
            check_media_type(headers).map(|()| bytes)
        }
    }
}

/// An HTTP/1 server drops a connection with an unread body, so the client must not send its next request there.
pub(crate) fn close_if_unread(mut response: Response, version: Version, body: &Body) -> Response {
    if version < Version::HTTP_2 && body.size_hint().exact() != Some(0) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn with_share(response: Response, share: Share) -> Response {
    let (parts, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.expect("the answer is in memory");
    Response::from_parts(parts, counted(bytes, share).into())
}

fn header_of(paths: &[String]) -> HeaderValue {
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

pub(crate) fn describe_metrics() {
    metrics::describe_counter!(REQUESTS, "Requests to the routes of the HTTP gateway, by route and status.");
}

pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Answer {
    let mut body = serde_json::to_string(value).map_err(Problem::no_json)?;
    body.shrink_to_fit();
    let warning = (body.contains("null") && !is_finite(value)).then_some([(NULL_NUMBERS, "true")]);
    Ok((status, [(CONTENT_TYPE, HeaderValue::from_static("application/json"))], warning, body)
        .into_response())
}

pub(crate) fn ok(value: &impl Serialize) -> Answer {
    json(StatusCode::OK, value)
}
