//! One route without the application's types, and the steps that all requests share.

use crate::{
    Access, Brief, IGNORED_FIELDS, Problem,
    budget::Budget,
    parameters::{ACCESS_TOKEN, IDEMPOTENCY_KEY, KEY, Parameter, Values},
    request::{Call, NO_DATA},
    response::{Answer, close_if_unread, if_room, ignored_fields_header, with_share},
    shared::{SchemaOf, Shared},
    shutdown,
    span::RequestSpan,
    upload::{check_media_type, is_blank, read_body},
};
use axum::{
    body::{Body, Bytes},
    extract::Request,
    http::{
        HeaderMap, HeaderValue, StatusCode,
        header::{AUTHORIZATION, CACHE_CONTROL, X_CONTENT_TYPE_OPTIONS},
        request::Parts,
    },
    response::{IntoResponse, Response},
};
use futures_util::{FutureExt, future::BoxFuture};
use schemars::{JsonSchema, SchemaGenerator};
use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};
use tracing::Instrument;
use vsr_actor::{
    TraceContext,
    actors::workflows::{Run, Workflow},
};

const REQUESTS: &str = "vsr_gateway_requests_total";

/// The reads of one route at a time. The size of an answer is known only once it is in memory.
const READS_MAX: usize = 64;

/// One status of a route in the OpenAPI document.
pub(crate) struct DocumentedResponse {
    pub(crate) status: u16,
    pub(crate) description: &'static str,
    pub(crate) schema: SchemaOf,
}

impl DocumentedResponse {
    pub(crate) fn of<T: JsonSchema>(status: u16, description: &'static str) -> Self {
        Self { status, description, schema: SchemaGenerator::subschema_for::<T> }
    }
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
    /// The type of workflow, if this is its route `result`.
    pub(crate) shown_output: Option<&'static str>,
    /// `None` unless it is a read whose answer may be large.
    reads: Option<Budget>,
    /// Those beside the errors that every route has.
    pub(crate) responses: Vec<DocumentedResponse>,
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
            let is_plain =
                name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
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
            shown_output: None,
            reads: None,
            responses: Vec::new(),
            answer: Box::new(move |call| Box::pin(answer(call))),
        }
    }

    pub(crate) fn post(self) -> Self {
        Self { is_post: true, ..self }
    }

    pub(crate) fn with_parameters(self, parameters: &'static [Parameter]) -> Self {
        Self { parameters, ..self }
    }

    pub(crate) fn shows_output_of<W: Workflow>(self) -> Self {
        Self { shown_output: Some(W::NAME), ..self }
    }

    pub(crate) fn stream(self) -> Self {
        Self { is_stream: true, ..self }
    }

    pub(crate) fn counts_repeats(self, counts_repeats: bool) -> Self {
        Self { counts_repeats, ..self }
    }

    /// Marks a route that is safe to repeat, and whose answers count towards the budget.
    pub(crate) fn read(self) -> Self {
        Self { reads: Some(Budget::new(READS_MAX)), ..self }
    }

    /// Like [`read`](Self::read), but any number may run at a time, because those that wait would hold up the others.
    pub(crate) fn long_poll(self) -> Self {
        Self { reads: Some(Budget::new(usize::MAX)), ..self }
    }

    /// A type without data, such as `()`, needs no body.
    pub(crate) fn takes<B: JsonSchema>(self) -> Self {
        let schema = B::json_schema(&mut SchemaGenerator::default());
        if schema.get("type").is_some_and(|name| name == "null") {
            return self;
        }

        let body_schema = Some(Arc::new(crate::body_schema::of::<B>()));
        Self { body: Some(SchemaGenerator::subschema_for::<B>), body_schema, ..self.post() }
    }

    pub(crate) fn returns<T: JsonSchema>(mut self, status: u16, description: &'static str) -> Self {
        self.responses.push(DocumentedResponse::of::<T>(status, description));
        self
    }

    /// Marks a route that needs an existing workflow. Its status 404 always means that the key is free.
    pub(crate) fn of_workflow<W: Workflow>(self) -> Self {
        let inner = self.answer;
        let answer = move |call: Call| {
            let run = call.system.actor::<Run<W>>(call.key());
            let answering = inner(call);
            let checked = async move {
                match answering.await {
                    Err(problem) if problem.status == StatusCode::NOT_FOUND => {
                        let (run, _) = run.state().await?;
                        Err(if run.has_only_key() { Problem::expired() } else { problem })
                    }
                    answer => answer,
                }
            };
            checked.boxed()
        };

        Self { answer: Box::new(answer), ..self }
            .returns::<Problem>(404, "No workflow has this key.")
            .returns::<Problem>(
                410,
                "The workflow has ended and expired, and its key is still taken.",
            )
    }

    pub(crate) fn has_key(&self) -> bool {
        self.parameters.contains(&KEY)
    }

    pub(crate) async fn serve(self: Arc<Self>, shared: Arc<Shared>, request: Request) -> Response {
        let span = RequestSpan::begin(&request, &self.name);
        let ignored = Arc::default();
        let stopped = shutdown::imminent(request.extensions().get().cloned());
        let version = request.version();
        let (parts, mut body) = request.into_parts();

        let serving = self.try_serve(&shared, parts, &mut body, &ignored, span.trace);
        let answer = tokio::select! {
            biased;
            answer = AssertUnwindSafe(serving.instrument(span.span.clone())).catch_unwind() => {
                answer.unwrap_or_else(|_| Err(Problem::panicked()))
            }
            () = stopped => Err(self.cut_off()),
        };

        let mut response = close_if_unread(answer.into_response(), version, &body);
        if let Some(paths) = ignored.get().filter(|paths| !paths.is_empty()) {
            response.headers_mut().insert(IGNORED_FIELDS, ignored_fields_header(paths));
        }
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));

        let status = response.status().as_str().to_owned();
        metrics::counter!(REQUESTS, "route" => self.name.clone(), "status" => status).increment(1);
        span.end(response.status());
        response
    }

    /// Returns the error for a request that a shutdown interrupts. Its message may have been sent.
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
        trace: Option<TraceContext>,
    ) -> Answer {
        let values = Values::parse(parts.uri.query().unwrap_or_default(), self.parameters)?;
        let access = self.access(parts.headers, &values)?;

        // Authorization comes first, so that an unknown caller cannot use up the budget for bodies.
        let caller = (shared.authorize)(access.clone()).await?;
        let body = self.read_body(&access.headers, body, shared).await?;

        let system = match trace {
            Some(trace) => shared.system.with_trace(trace),
            None => shared.system.clone(),
        };
        let mut call = Call {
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
        if self.body.is_none() {
            call.discard_body()?;
        }

        match &self.reads {
            Some(turns) => self.answer_read(call, turns, &shared.answers).await,
            None => (self.answer)(call).await,
        }
    }

    fn access(&self, mut headers: HeaderMap, values: &Values) -> Result<Access, Problem> {
        // From bytes, because `http` takes only ASCII from a string.
        if let Some(token) = values.get(ACCESS_TOKEN)
            && let Ok(header) = HeaderValue::try_from(format!("Bearer {token}").into_bytes())
        {
            headers.entry(AUTHORIZATION).or_insert(header);
        }

        let key = if self.has_key() { Some(values.key()?) } else { None };
        Ok(Access { headers, route: self.name.clone(), key })
    }

    /// Lets a large answer take its share of the budget until the client has read it.
    async fn answer_read(&self, call: Call, turns: &Budget, answers: &Budget) -> Answer {
        let turn = turns.take(1).await?;
        let response = (self.answer)(call.clone()).await.into_response();
        drop(turn);

        let length = match if_room(response, answers).await {
            Ok(response) => return Ok(response),
            Err(length) => length,
        };

        // Answers that waited in memory would defeat the budget, and a read is safe to repeat.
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
            return Ok(Bytes::from_static(NO_DATA));
        }

        check_media_type(headers)?;
        Ok(bytes)
    }
}

pub(crate) fn describe_metrics() {
    metrics::describe_counter!(
        REQUESTS,
        "Requests to the routes of the HTTP gateway, by route and status."
    );
}
