//! Describes the routes in OpenAPI 3.1.

use crate::{
    Problem,
    parameters::{IDEMPOTENCY_KEY, Kind, Parameter},
    route::{DocumentedResponse, Route},
    shared::Reason,
};
use schemars::{SchemaGenerator, generate::SchemaSettings};
use serde_json::{Map, Value, json};
use std::{collections::BTreeMap, sync::Arc};
use vsr_actor::actors::KEY_BYTES_MAX;

const SCHEMAS: &str = "/components/schemas";

/// Where the schemas of bodies are until they get their names. A type may be read differently than it is written.
const INPUTS: &str = "/inputs";

const ERRORS: [(u16, &str); 8] = [
    (400, "A parameter or the body is invalid."),
    (401, "The token is missing or unknown."),
    (403, "The caller may not use this route or this key."),
    (408, "The request arrived too slowly."),
    (413, "The body, or the actor with this change, exceeds a limit."),
    (415, "The body is not marked as JSON."),
    (500, "The application has failed."),
    (503, "Retry later. With the code `outcome-unknown`, a message may have been handled."),
];

pub(crate) fn document(
    title: &str,
    routes: &[Arc<Route>],
    reasons: &[Reason],
    is_strict: bool,
) -> Value {
    let mut inputs = settings_for(INPUTS).for_deserialize().into_generator();
    let mut outputs = settings_for(SCHEMAS).for_serialize().into_generator();

    let mut paths = Map::new();
    for route in routes {
        let method = if route.is_post { "post" } else { "get" };
        let operation = operation(route, is_strict, &mut inputs, &mut outputs);
        paths.insert(format!("/{}", route.name), json!({ method: operation }));
    }

    let mut schemas = output_schemas(outputs, reasons);
    let suffixes = add_input_schemas(&mut schemas, inputs);

    let mut document = json!({
        "openapi": "3.1.0",
        "info": { "title": title, "version": "1" },
        // Relative to the document, so that it holds for a nested router and behind a proxy.
        "servers": [{ "url": "." }],
        "security": [{ "token": [] }],
        "paths": paths,
        "components": { "schemas": schemas, "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } } },
    });
    if is_strict {
        document["info"]["description"] =
            "A body with a field that is not listed here is refused.".into();
    }

    finish(&mut document, &suffixes);
    document
}

fn settings_for(definitions_path: &'static str) -> SchemaSettings {
    SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = definitions_path.into())
}

fn output_schemas(mut outputs: SchemaGenerator, reasons: &[Reason]) -> Map<String, Value> {
    // A type of the application may have taken the plain name.
    let reference = outputs.subschema_for::<Problem>();
    let path = reference.as_value()["$ref"].as_str().unwrap_or_default();
    let problem_name = path.rsplit('/').next().unwrap_or_default();

    let reason = schema_of_reasons(reasons, &mut outputs);
    let mut schemas = outputs.take_definitions(true);
    if let Some(problem) = schemas.get_mut(problem_name)
        && let Some(reason) = reason
    {
        problem["properties"]["reason"] = reason;
    }
    schemas
}

/// Returns the suffix of each input's name, which is empty unless a different schema has that name.
fn add_input_schemas(
    schemas: &mut Map<String, Value>,
    mut inputs: SchemaGenerator,
) -> BTreeMap<String, String> {
    let mut suffixes = BTreeMap::new();
    for (name, schema) in inputs.take_definitions(true) {
        let mut suffix = String::new();
        while schemas.get(&format!("{name}{suffix}")).is_some_and(|other| *other != schema) {
            suffix += "Input";
        }

        schemas.insert(format!("{name}{suffix}"), schema);
        suffixes.insert(name, suffix);
    }
    suffixes
}

/// All errors keep one type, so that a generated client stays the same but for this field.
fn schema_of_reasons(reasons: &[Reason], outputs: &mut SchemaGenerator) -> Option<Value> {
    let mut schemas = Vec::new();
    for schema in reasons.iter().map(|reason| (reason.schema)(outputs)) {
        if !schemas.contains(&schema) {
            schemas.push(schema);
        }
    }
    (!schemas.is_empty())
        .then(|| json!({ "description": "Why a workflow has failed.", "anyOf": schemas }))
}

fn operation(
    route: &Route,
    is_strict: bool,
    inputs: &mut SchemaGenerator,
    outputs: &mut SchemaGenerator,
) -> Value {
    let responses = responses(route, outputs);
    let needs_idempotency_key = is_strict && route.counts_repeats;
    let parameters: Vec<_> =
        route.parameters.iter().map(|listed| parameter(listed, needs_idempotency_key)).collect();

    let mut operation = json!({
        "operationId": route.name.replace('/', "_"),
        "tags": [route.name.split('/').next()],
        "summary": route.summary,
        "parameters": parameters,
        "responses": responses,
    });
    if let Some(schema) = route.body {
        operation["requestBody"] = json!({ "required": true, "content": { "application/json": { "schema": schema(inputs) } } });
    }
    operation
}

fn responses(route: &Route, outputs: &mut SchemaGenerator) -> Map<String, Value> {
    let errors =
        ERRORS.map(|(status, description)| DocumentedResponse::of::<Problem>(status, description));

    let mut responses = Map::new();
    for DocumentedResponse { status, description, schema } in route.responses.iter().chain(&errors)
    {
        let content = if route.is_stream && *status == 200 {
            json!({ "text/event-stream": { "schema": { "type": "string" }, "x-data": schema(outputs) } })
        } else {
            json!({ "application/json": { "schema": schema(outputs) } })
        };
        responses
            .insert(status.to_string(), json!({ "description": description, "content": content }));
    }
    responses
}

fn parameter(
    &Parameter { name, kind, description }: &Parameter,
    needs_idempotency_key: bool,
) -> Value {
    let schema = match kind {
        Kind::Key => json!({ "type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX }),
        Kind::Text | Kind::Header => json!({ "type": "string" }),
        Kind::Flag => json!({ "type": "boolean" }),
        Kind::Texts => json!({ "type": "array", "items": { "type": "string" } }),
        Kind::Number { min, default, max } => {
            json!({ "type": "integer", "minimum": min, "default": default, "maximum": max })
        }
    };

    let is_required = kind == Kind::Key || needs_idempotency_key && name == IDEMPOTENCY_KEY.name;
    let place = if kind == Kind::Header { "header" } else { "query" };
    json!({ "name": name, "in": place, "required": is_required, "description": description, "schema": schema })
}

/// Points the references to inputs at their final names, and adds the bound of `u32`, which OpenAPI has no format for.
fn finish(value: &mut Value, suffixes: &BTreeMap<String, String>) {
    match value {
        Value::Array(items) => {
            for item in items {
                finish(item, suffixes);
            }
        }
        Value::Object(fields) => {
            if let Some(Value::String(target)) = fields.get_mut("$ref")
                && let Some(name) = target.strip_prefix(&format!("#{INPUTS}/"))
            {
                *target =
                    format!("#{SCHEMAS}/{name}{}", suffixes.get(name).map_or("", String::as_str));
            }
            if fields.get("format").is_some_and(|format| format == "uint32") {
                fields.entry("maximum").or_insert(u32::MAX.into());
            }

            for field in fields.values_mut() {
                finish(field, suffixes);
            }
        }
        _ => {}
    }
}
