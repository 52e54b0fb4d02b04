//! One route without the application's types, and the steps that all requests share.

use crate::{
    Access, Problem,
    access::Authorize,
    request::{ACCESS_TOKEN, Call, KEY, Parameter, Values, read_body},
};
use axum::{
    body::{Bytes, HttpBody},
    extract::Request,
    http::{
        HeaderValue, StatusCode,
        header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
    },
    response::{IntoResponse, Response},
};
use futures_util::future::BoxFuture;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use std::sync::Arc;
use vsr_actor::actors::ActorSystem;

const REQUESTS: &str = "vsr_gateway_requests_total";

pub(crate) type Answer = Result<Response, Problem>;
pub(crate) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

pub(crate) struct Shared {
    pub(crate) system: ActorSystem,
    pub(crate) authorize: Authorize,
    pub(crate) body_bytes_max: usize,
}

pub(crate) struct Route {
    pub(crate) name: String,
    pub(crate) summary: String,
    pub(crate) is_post: bool,
    pub(crate) is_stream: bool,
    pub(crate) parameters: &'static [Parameter],
    pub(crate) body: Option<SchemaOf>,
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
            responses: Vec::new(),
            answer: Box::new(move |call| Box::pin(answer(call))),
        }
    }

    pub(crate) fn post(self) -> Self {
        Self { is_post: true, ..self }
    }

    /// A type without data, such as `()`, needs no body.
    pub(crate) fn takes<B: JsonSchema>(self) -> Self {
        if B::json_schema(&mut SchemaGenerator::default()).get("type").is_some_and(|it| it == "null") {
            return self;
        }
        Self { body: Some(SchemaGenerator::subschema_for::<B>), ..self.post() }
    }

    pub(crate) fn returns<T: JsonSchema>(mut self, status: u16, description: &'static str) -> Self {
        self.responses.push((status, description, SchemaGenerator::subschema_for::<T>));
        self
    }

    pub(crate) fn has_key(&self) -> bool {
        self.parameters.contains(&KEY)
    }

    pub(crate) async fn serve(self: Arc<Self>, shared: Arc<Shared>, request: Request) -> Response {
        let mut response = self.try_serve(&shared, request).await.into_response();
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        let status = response.status().as_str().to_owned();
        metrics::counter!(REQUESTS, "route" => self.name.clone(), "status" => status).increment(1);
        response
    }

    async fn try_serve(&self, shared: &Shared, request: Request) -> Answer {
        let (mut parts, body) = request.into_parts();
        let values = Values::parse(parts.uri.query().unwrap_or_default(), self.parameters)?;
        if let Some(Ok(token)) =
            values.get(ACCESS_TOKEN).map(|it| HeaderValue::try_from(format!("Bearer {it}")))
        {
            parts.headers.entry(AUTHORIZATION).or_insert(token);
        }
        let key = self.has_key().then(|| values.key()).transpose()?;
        let access = Access { headers: parts.headers, route: self.name.clone(), key };
        let caller = (shared.authorize)(access.clone()).await?;
        let body = if self.body.is_some() || body.size_hint().lower() > 0 {
            read_body(&access.headers, body, shared.body_bytes_max).await?
        } else {
            Bytes::from_static(b"null")
        };
        let trace = access.headers.get("traceparent").and_then(|value| value.to_str().ok()?.parse().ok());
        let system = trace.map_or_else(|| shared.system.clone(), |trace| shared.system.with_trace(trace));
        let shutdown = parts.extensions.remove();
        (self.answer)(Call {
            system,
            authorize: shared.authorize.clone(),
            access,
            caller,
            values,
            body,
            shutdown,
        })
        .await
    }
}

pub(crate) fn describe_metrics() {
    metrics::describe_counter!(REQUESTS, "Requests to the routes of the HTTP gateway, by route and status.");
}

pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Answer {
    let body = serde_json::to_vec(value).map_err(Problem::no_json)?;
    Ok((status, [(CONTENT_TYPE, HeaderValue::from_static("application/json"))], body).into_response())
}

pub(crate) fn ok(value: &impl Serialize) -> Answer {
    json(StatusCode::OK, value)
}
