//! The log of a server, whose own subscriber is the only one of its process.

use super::*;
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{ActorSystem, Actors},
};
use vsr_test_support::{Process, ProcessGroup, until};

/// Starts the only server of a bank, and connects to it.
pub(crate) async fn serve(group: &ProcessGroup, variables: &str) -> (Process, ActorSystem) {
    let line = format!("{variables} {}", group.serve_line(0));
    let server = group.spawn(env!("CARGO_BIN_EXE_traced-bank"), &line);
    group.await_ready(0);

    let address = group.ports[0].client_address();
    let client = RemoteClient::<Actors<Types>>::connect([address], ClientSecurity::none());
    (server, ActorSystem::remote(client.await.unwrap()))
}

/// Waits for the first line that has a text.
pub(crate) fn line_with(process: &Process, text: &str) -> String {
    until(|| {
        let output = process.output();
        let line =
            output.split_inclusive('\n').find(|line| line.contains(text) && line.ends_with('\n'));
        line.map(Into::into).ok_or(format!("no line has {text:?}: {output}"))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_names_its_actor_and_its_trace_and_text_stays_text() {
    let group = ProcessGroup::new(1);
    let (server, system) = serve(&group, "RUST_LOG=").await;
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01".parse().unwrap();

    let visit = Visit { other: "b\"o\nb".into(), text: "a\r\nERROR forged".into() };
    system.with_trace(trace).actor("ada").invoke(visit).await.unwrap().unwrap_err();

    let callee = r#"noted a\r\nERROR forged vsr.actor.type="account" vsr.actor.key="b\"o\nb""#;
    assert_contains(&line_with(&server, "noted"), callee);
    let outer = r#"vsr.actor.key="ada" trace_id=0af7651916cd43dd8448eb211c80319c"#;
    assert_contains(&line_with(&server, "visited"), outer);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_that_a_replay_reaches_first_is_logged_for_the_next_workflow() {
    let group = ProcessGroup::new(1);
    let payment = || Payment { card: SECRET.into() };
    let (mut server, system) = serve(&group, "RUST_LOG=bank=info").await;
    system.workflow("old").start(payment()).await.unwrap();
    assert_contains(&line_with(&server, "called charge"), r#"vsr.step.name="charge""#);
    server.stop();

    let (server, system) = serve(&group, "RUST_LOG=bank=info").await;
    system.workflow::<Payment>("old").signal(()).await.unwrap();
    line_with(&server, "signalled");
    system.workflow("n\"e\nw").start(payment()).await.unwrap();

    assert_contains(&line_with(&server, "began"), r#"vsr.actor.key="n\"e\nw""#);
}

#[cfg(not(feature = "opentelemetry"))]
#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_the_feature_says_why_it_exports_nothing() {
    let group = ProcessGroup::new(1);
    let (server, _) = serve(&group, "RUST_LOG= OTEL_TRACES_EXPORTER=otlp").await;
    assert_contains(&line_with(&server, "no traces"), "lacks the feature `opentelemetry`");
}
