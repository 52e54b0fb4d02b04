//! Servers export by OTLP, as the standard variables say.

use super::{
    server::{line_with, serve},
    spans::Spans,
    *,
};
use std::{net::TcpListener, process::Command};
use tokio::task::JoinSet;
use vsr_actor::actors::ActorSystem;
use vsr_test_support::{Process, ProcessGroup, certificates, free_ports, get, http, until};

const ORDERS: &str = env!("CARGO_BIN_EXE_traced-orders");

struct Collector(Process);

impl Collector {
    fn start(group: &ProcessGroup, port: u16, tls_files: &[&str]) -> Self {
        let mut command = Command::new("python3");
        command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/collector.py"));
        command.arg(port.to_string()).args(tls_files).current_dir(&*group.directory);

        let process = Process::spawn(&mut command, &group.directory);
        line_with(&process, "listening");
        Self(process)
    }

    fn spans(&self) -> Spans {
        Spans(self.0.output().lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
    }

    fn await_span(&self, name: &str) -> Spans {
        line_with(&self.0, &format!(r#"{{"name": "{name}""#));
        self.spans()
    }
}

fn endpoint(port: u16) -> String {
    format!("RUST_LOG= OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:{port}")
}

/// Repeats a request to a gateway until it has succeeded.
fn post(port: u16, path: &str, header: &str, body: &str) {
    let request = format!(
        "POST {path} HTTP/1.1\r\n{header}\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    until(|| {
        let answer =
            http(("127.0.0.1", port), &request, None).map_err(|error| error.to_string())?;
        if answer.starts_with("HTTP/1.1 2") { Ok(()) } else { Err(answer) }
    });
}

fn primary(group: &ProcessGroup) -> usize {
    let leads = |id: &usize| group.await_ready(*id)["protocol"]["is_primary"] == true;
    until(|| (0..3).find(leads).ok_or("there is no primary".into()))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the Python package opentelemetry-proto: run .ci/traces"]
async fn an_order_is_one_trace_from_its_request_to_its_refund_across_a_kill() {
    let group = ProcessGroup::new(3);
    let port = free_ports(1);
    let collector = Collector::start(&group, port, &[]);
    let provider = orders::mock::spawn(([127, 0, 0, 1], 0).into()).unwrap();
    let mut servers = [0, 1, 2].map(|id| {
        let flags = format!(
            "--provider-url {provider} --http-listen 127.0.0.1:{} --heartbeat-timeout 3s",
            group.ports[id].http
        );
        group.spawn(ORDERS, &format!("{} {} {flags}", endpoint(port), group.serve_line(id)))
    });

    let first = primary(&group);
    let gateway = group.ports[(first + 1) % 3].http;
    post(gateway, "/product/add?key=desk", "Idempotency-Key: 1", r#"{"count":9,"cents":40000}"#);
    let order = format!(r#"{{"customer":"{SECRET}","product":"desk","count":1}}"#);
    let header = "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    post(gateway, "/order/start?key=o1", header, &order);

    // The primary dies with whatever it has not exported yet.
    collector.await_span("step charge");
    servers[first].kill();

    // Once no step is in flight, only the stored workflow knows the trace.
    until(|| {
        let state = get(("127.0.0.1", gateway), "/order/state?key=o1")
            .map_err(|error| error.to_string())?;
        if state.contains("awaiting") { Ok(()) } else { Err(state) }
    });
    post(gateway, "/order/signal?key=o1", "Idempotency-Key: 2", "false");

    collector.await_span("POST /order/start");
    let spans = collector.await_span("product/Release");
    let request = spans.named("POST /order/start")[0];
    assert_eq!(format!("traceparent: 00-{}-{}-01", request.trace, request.parent), header);

    let tree = spans.tree(request);
    for line in [
        "POST /order/start (server)",
        "  order/start (client)",
        "    order/start (server)",
        "    product/Reserve (consumer)",
        "    step charge: failed",
        "    undo refund",
        "    product/Release (consumer)",
    ] {
        assert!(tree.iter().any(|drawn| drawn == line), "{line} is missing from {tree:#?}");
    }

    let before = &spans.named("step charge")[0].attributes;
    let after = &spans.named("undo refund")[0].attributes;
    assert_eq!(before["process.pid"], servers[first].child.id().to_string());
    assert_eq!(before["vsr.replica.id"], first.to_string());
    for name in ["process.pid", "service.instance.id", "vsr.replica.id"] {
        assert_ne!(before[name], after[name], "{name}");
    }
    for name in ["host.name", "vsr.cluster.id"] {
        assert_eq!(before[name], after[name], "{name}");
    }

    for (name, value) in [
        ("service.name", "orders"),
        ("http.request.method", "POST"),
        ("http.route", "/order/start"),
        ("http.response.status_code", "200"),
    ] {
        assert_eq!(request.attributes[name], value);
    }
    spans.assert_none_has(SECRET);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the Python package opentelemetry-proto: run .ci/traces"]
async fn the_standard_variables_apply_and_a_shutdown_exports_the_rest() {
    let group = ProcessGroup::new(1);
    let (certificate, key) = certificates::self_signed();
    group.directory.write("ca.pem", &certificate);
    group.directory.write("identity.pem", certificate + &key);

    let port = free_ports(1);
    let collector = Collector::start(&group, port, &["ca.pem", "identity.pem"]);
    let variables = format!(
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=https://127.0.0.1:{port}/v1/traces OTEL_EXPORTER_OTLP_CERTIFICATE=ca.pem
         OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE=identity.pem OTEL_EXPORTER_OTLP_CLIENT_KEY=identity.pem
         OTEL_EXPORTER_OTLP_HEADERS=x-team=books OTEL_EXPORTER_OTLP_COMPRESSION=gzip OTEL_SERVICE_NAME=ledger
         OTEL_RESOURCE_ATTRIBUTES=region=north OTEL_BSP_SCHEDULE_DELAY=3600000 RUST_LOG=bank=info"
    );
    let (mut server, system) = serve(&group, &variables).await;
    system.actor("ada").invoke(Note { text: SECRET.into() }).await.unwrap();
    system.actor::<Account>("ada").query(Balance).await.unwrap();
    server.stop();

    let spans = collector.await_span("account/Note");
    let [note] = &spans.0[..] else { panic!("{spans:#?}") };
    assert_eq!(note.attributes["service.name"], "ledger");
    assert_eq!(note.attributes["region"], "north");
    assert_contains(&collector.0.output(), "x-team: books");
    assert_contains(&collector.0.output(), "content-encoding: gzip");

    assert_contains(&line_with(&server, SECRET), &format!("trace_id={}", note.trace));
    spans.assert_none_has(SECRET);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the Python package opentelemetry-proto: run .ci/traces"]
async fn an_outage_of_the_collector_is_logged_with_its_cause() {
    let group = ProcessGroup::new(1);
    let port = free_ports(1);
    let (server, system) = serve(&group, &endpoint(port)).await;

    system.actor("ada").invoke(Add { cents: 1 }).await.unwrap();
    assert_contains(&line_with(&server, "spans are dropped"), "refused");

    let collector = Collector::start(&group, port, &[]);
    system.actor("ada").invoke(Notify).await.unwrap();
    collector.await_span("effect mail");
    line_with(&server, "takes spans again");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the Python package opentelemetry-proto: run .ci/traces"]
async fn spans_that_the_collector_rejects_are_logged() {
    let group = ProcessGroup::new(1);
    let port = free_ports(1);
    let _collector = Collector::start(&group, port, &[]);
    let variables = format!("{} OTEL_EXPORTER_OTLP_HEADERS=x-reject=over-quota", endpoint(port));
    let (server, system) = serve(&group, &variables).await;

    system.actor("ada").invoke(Add { cents: 1 }).await.unwrap();
    assert_contains(&line_with(&server, "rejected_spans"), "over-quota");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the Python package opentelemetry-proto: run .ci/traces"]
async fn renewed_certificates_are_used_without_a_restart() {
    let group = ProcessGroup::new(1);
    let issue = || {
        let (certificate, key) = certificates::self_signed();
        group.directory.write("ca.pem", &certificate);
        group.directory.write("identity.pem", certificate + &key);
    };
    issue();

    let port = free_ports(1);
    let variables = format!(
        "RUST_LOG= OTEL_EXPORTER_OTLP_ENDPOINT=https://127.0.0.1:{port} OTEL_EXPORTER_OTLP_CERTIFICATE=ca.pem
         OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE=identity.pem OTEL_EXPORTER_OTLP_CLIENT_KEY=identity.pem"
    );
    let (server, system) = serve(&group, &variables).await;

    issue();
    let collector = Collector::start(&group, port, &["ca.pem", "identity.pem"]);
    system.actor("ada").invoke(Add { cents: 1 }).await.unwrap();
    until(|| {
        match collector.spans().0.len() + server.output().matches("spans are dropped").count() {
            0 => Err("nothing was exported".to_owned()),
            _ => Ok(()),
        }
    });

    system.actor("ada").invoke(Notify).await.unwrap();
    collector.await_span("effect mail");
}

async fn call_often(system: &ActorSystem, calls: usize) {
    let mut callers = JoinSet::new();
    for key in 0..100 {
        let account = system.actor(key.to_string());
        callers.spawn(async move {
            for _ in 0..calls / 100 {
                account.invoke(Add { cents: 1 }).await.unwrap();
            }
        });
    }
    callers.join_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collector_that_never_answers_holds_up_neither_calls_nor_the_exit() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = endpoint(silent.local_addr().unwrap().port());
    let group = ProcessGroup::new(1);
    let (mut server, system) =
        serve(&group, &format!("{endpoint} OTEL_EXPORTER_OTLP_TIMEOUT=3600000")).await;

    call_often(&system, 10_000).await;
    server.stop();

    // All but the queue and the batch in flight were dropped, so they took no memory.
    let report = line_with(&server, "dropped_span_count=");
    let count = report.split(' ').find_map(|field| field.strip_prefix("dropped_span_count="));
    assert!(count.unwrap().parse::<usize>().unwrap() >= 10_000 - 2048 - 512, "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistake_in_the_setup_is_named_and_the_server_still_serves() {
    for (variables, expected) in [
        ("OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "set it to http/protobuf"),
        ("OTEL_EXPORTER_OTLP_ENDPOINT=127.0.0.1:4318", "ENDPOINT must be a URL"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT=5s", "give a number of milliseconds"),
        ("OTEL_TRACES_EXPORTER=jaeger", "set it to otlp or none"),
        ("OWN_SUBSCRIBER=1", "has installed its own subscriber"),
        ("OTEL_TRACES_SAMPLER=sometimes", "OTEL_TRACES_SAMPLER"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION=gzpi", "gzpi"),
    ] {
        let group = ProcessGroup::new(1);
        let (server, system) =
            serve(&group, &format!("{} {variables}", endpoint(free_ports(1)))).await;

        system.actor("ada").invoke(Add { cents: 1 }).await.unwrap();
        line_with(&server, expected);
    }
}
