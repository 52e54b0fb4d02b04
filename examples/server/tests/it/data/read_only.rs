//! The server names its routes and its requests in its errors. Each must have its class here.

use super::{BOOKS, Books, open};
use crate::process::{Process, Site};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use vsr_test_support::until;

const FLAGS: &str = "--admin-token-file full --admin-read-token-file read";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Class {
    Read,
    Change,
}
use Class::{Change, Read};

fn start() -> Books {
    let site = Site::new(BOOKS);
    site.directory.write("full", "full-token");
    site.directory.write("read", "read-token\n");
    Books { replicas: vec![site.start_alone(FLAGS).ready()], site }
}

fn post(replica: &Process, token: &str, path: &str, body: &str) -> String {
    replica.post(path, &format!("Connection: close\r\nAuthorization: Bearer {token}\r\n"), body)
}

#[track_caller]
fn assert_class(replica: &Process, path: &str, body: &str, class: Class) {
    let answer = post(replica, "read-token", path, body);
    let is_refused =
        answer.starts_with("HTTP/1.1 403") && answer.contains("the token is read-only");
    assert_eq!(is_refused, class == Change, "{path} {body}: {answer}");
    assert!(!answer.starts_with("HTTP/1.1 401"), "{path} {body}: {answer}");
}

fn actor_requests() -> Vec<(Class, Value)> {
    let actor = json!({"type_name": "account", "key": "ada"});
    let call = json!({"type_name": "account", "key": "ada", "message": "{\"Notify\":{}}", "idempotency_key": null});
    let query = json!({"type_name": "account", "key": "ada", "query": "none", "argument": null});
    let effects = json!({"name": "mail", "discards": true, "after": null, "count": 0});
    vec![
        (Read, json!({"list": {"list": "types", "json": true}})),
        (Read, json!({"show": actor})),
        (Read, json!({"limits": []})),
        (Read, json!({"indexes": {"json": true}})),
        (Read, json!({"find": {"type_name": "account", "index": "none"}})),
        (Read, json!({"query": query})),
        (Read, json!({"count": "dead-letters"})),
        (Read, json!("recovery")),
        (Read, json!({"workflows": "headline"})),
        (Change, json!({"limits": [["timers_max", "7"]]})),
        (Change, json!({"send": call})),
        (Change, json!({"send-terms": {"type_name": "account"}})),
        (Change, json!({"send-batch": {"type_name": "account", "lines": []}})),
        (Change, json!({"delete-actor": actor})),
        (Change, json!({"delete-type": {"type_name": "account", "count": 0}})),
        (Change, json!("end-pauses")),
        (Change, json!({"retry-dead-letters": null})),
        (Change, json!({"discard-dead-letters": null})),
        (Change, json!({"retry-effects": null})),
        (Change, json!({"discard-effects": null})),
        (Change, json!({"delete-effect": "00000001-1-1"})),
        (Change, json!({"hold-effects": null})),
        (Change, json!("resume-effects")),
        (Change, json!({"resume-effect-type": "mail"})),
        (Change, json!({"change-effects": effects})),
        (Change, json!({"continue": {"is_confirmed": false}})),
    ]
}

fn workflow_requests() -> Vec<(Class, Value)> {
    let filter = json!({"status": [], "version": null});
    let change = json!({"name": "payout", "filter": filter, "action": "cancel"});
    let message = json!({"name": "payout", "key": "p", "value": "\"go\"", "idempotency_key": null});
    vec![
        (Read, json!({"counts": {"json": true}})),
        (Read, json!({"list": {"name": "payout", "after": null, "filter": filter, "json": true}})),
        (Read, json!({"show": {"name": "payout", "key": "p", "json": true}})),
        (Read, json!({"attention": {"json": true}})),
        (Read, json!("headline")),
        (Read, json!({"recent": {"name": "payout", "filter": filter, "after": null}})),
        (Read, json!({"select": {"change": change, "after": null}})),
        (Read, json!({"select-keys": {"change": change, "keys": ["p"]}})),
        (Change, json!({"change": {"name": "payout", "key": "p", "change": "cancel"}})),
        (Change, json!({"change-batch": {"change": change, "targets": []}})),
        (Change, json!({"retry-all": {"name": "payout", "after": null, "count": 0}})),
        (
            Change,
            json!({"resolve-all": {"name": "payout", "note": "n", "after": null, "count": 0}}),
        ),
        (Change, json!({"signal": message})),
        (Change, json!({"update": {"update": "none", "message": message}})),
        (Change, json!("release")),
    ]
}

fn variant_of(request: &Value) -> String {
    let name = request.as_str().or_else(|| Some(request.as_object()?.keys().next()?));
    name.unwrap().into()
}

#[test]
fn each_request_is_classed_and_the_read_only_token_changes_nothing() {
    let books = start();
    let replica = &books.replicas[0];
    let full = |line: &str| books.command(&format!("VSR_ADMIN_TOKEN=full-token {line}"));
    books.write_lines("file", [open("ada", 1)]);
    full("actors send account --from file --yes");

    let as_it_is: fn(Value) -> Value = |request| request;
    let families = [
        ("/actors", as_it_is, actor_requests()),
        ("/actors", |request| json!({"workflows": request}), workflow_requests()),
        ("/actors/erase", as_it_is, vec![(Read, json!("follow")), (Change, json!("begin"))]),
    ];

    for (path, wrap, requests) in &families {
        let error = post(replica, "full-token", path, &wrap(json!("unheard-of")).to_string());
        let (_, expected) = error.split_once("expected").expect(&error);
        let known = BTreeSet::from_iter(expected.split('`').skip(1).step_by(2).map(str::to_owned));
        let classed = BTreeSet::from_iter(requests.iter().map(|(_, request)| variant_of(request)));
        assert_eq!(classed, known, "give each new request its class in this file");
    }

    // Each change is an operation, and this idle group has no others.
    let commit = || books.status(0).unwrap()["protocol"]["commit"].take();
    let before = commit();
    for (path, wrap, requests) in &families {
        for (class, request) in requests {
            assert_class(replica, path, &wrap(request.clone()).to_string(), *class);
        }
    }
    assert_eq!(commit(), before);

    // An invalid request is refused too, so the refusals prove something only if these are valid.
    for (path, wrap, requests) in families {
        for (_, request) in requests {
            let answer = post(replica, "full-token", path, &wrap(request).to_string());
            assert!(
                !answer.contains("request is invalid") && !answer.contains(" 403 "),
                "{answer}"
            );
        }
    }
    assert_ne!(commit(), before);
}

#[test]
fn each_route_is_classed() {
    let books = start();
    let replica = &books.replicas[0];
    let pages = ["/", "/live", "/metrics", "/members", "/backup", "/healthz", "/readyz", "/status"];
    let actions = [
        ("/members", "promote 7", Change),
        ("/backup/stored", "", Read),
        ("/actors", "no request", Change),
        ("/actors/erase", "no request", Change),
        ("/own", "", Change),
    ];

    let paths = actions.map(|(path, ..)| path).join(", ");
    let classed = format!("use one of {}, or POST to {paths}\n", pages.join(", "));
    let known = post(replica, "full-token", "/unheard-of", "");
    assert!(known.ends_with(&classed), "give each new route its class in this file: {known}");

    for page in pages {
        let request = format!(
            "GET {page} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer read-token\r\n\r\n"
        );
        let answer = replica.http(&request, Some("\r\n")).unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{page}: {answer}");
    }
    for (path, body, class) in actions {
        assert_class(replica, path, body, class);
    }
    assert_class(replica, "/members", "activate 1", Change);
}

#[test]
fn commands_that_only_read_work_and_a_new_token_replaces_the_old() {
    let books = start();
    books.write_lines("file", [open("ada", 1)]);
    for read in ["actors list", "workflows attention", "export --to out", "backup --to monday"] {
        books.command(&format!("VSR_ADMIN_TOKEN=read-token {read}"));
    }
    books.refuses(
        "VSR_ADMIN_TOKEN=read-token actors send account --from file",
        "the token is read-only",
    );
    books.refuses("export --to without", "a token is needed");

    let await_answer = |token: &str, body: &str, status: &str| {
        until(|| {
            let answer = post(&books.replicas[0], token, "/actors", body);
            if answer.starts_with(&format!("HTTP/1.1 {status}")) { Ok(()) } else { Err(answer) }
        });
    };
    books.directory.write("read", "newer-token");
    await_answer("read-token", "\"recovery\"", "401");
    await_answer("newer-token", "\"recovery\"", "200");

    // Whichever file was overwritten by mistake, readers have this token.
    books.directory.write("read", "full-token");
    await_answer("full-token", "\"end-pauses\"", "403");
}

#[test]
fn a_read_only_token_that_would_protect_nothing_is_refused() {
    let site = Site::new(BOOKS);
    site.directory.write("full", "same");
    site.directory.write("read", "same\r\n");

    for (flags, reason) in
        [(FLAGS, "same as the admin token"), ("--admin-read-token-file read", "admin-token-file")]
    {
        let (code, output) = site.start_alone(flags).ended();
        assert!(code == 2 && output.contains(reason), "{output}");
    }
}
