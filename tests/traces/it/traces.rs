//! The traces of a program with its own subscriber.

use super::{
    log::{Log, field},
    spans::{Span, Spans},
    *,
};
use opentelemetry::trace::{Status, TracerProvider};
use opentelemetry_sdk::{
    error::OTelSdkResult,
    trace::{SdkTracerProvider, SpanData, SpanExporter},
};
use std::sync::{Arc, Mutex};
use tracing::{Instrument, info_span};
use vsr_actor::{
    ClientPort, RemoteClient, TraceContext,
    actors::{ActorSystem, Actors},
};

#[derive(Clone, Debug, Default)]
struct Exported(Arc<Mutex<Vec<Span>>>);

impl SpanExporter for Exported {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(batch.iter().map(|data| {
            Span {
                name: data.name.to_string(),
                kind: format!("{:?}", data.span_kind).to_lowercase(),
                trace: data.span_context.trace_id().to_string(),
                id: data.span_context.span_id().to_string(),
                parent: data.parent_span_id.to_string(),
                links: data
                    .links
                    .iter()
                    .map(|link| link.span_context.trace_id().to_string())
                    .collect(),
                has_failed: matches!(data.status, Status::Error { .. }),
                attributes: data
                    .attributes
                    .iter()
                    .map(|pair| (pair.key.to_string(), pair.value.to_string()))
                    .collect(),
                whole: format!("{data:?}"),
            }
        }));
        Ok(())
    }
}

impl Exported {
    fn collect() -> (Self, Log) {
        let exported = Self::default();
        let provider = SdkTracerProvider::builder().with_simple_exporter(exported.clone()).build();
        (exported, Log::beside(tracing_opentelemetry::layer().with_tracer(provider.tracer("test"))))
    }

    /// Returns the spans once all work has ended.
    async fn spans(&self) -> Spans {
        sleep(2 * MINUTE).await;
        let mut spans = Spans(self.0.lock().unwrap().clone());
        spans.0.retain(|span| span.name != "vsr.leadership");
        spans.assert_none_has(SECRET);
        spans
    }
}

#[tokio::test(start_paused = true)]
async fn a_remote_call_continues_the_current_span_through_an_effect_and_its_result() {
    let (exported, log) = Exported::collect();
    let group = start(effects()).await;
    let replica = group.primary().await;
    let client = RemoteClient::<Actors<Types>>::over([replica.id()], move |_| {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        tokio::spawn(ClientPort::new(&replica).serve(theirs));
        async { Ok(ours) }
    });
    let ada = ActorSystem::remote(client.await.unwrap()).actor("ada");

    ada.invoke(Notify).instrument(info_span!("caller")).await.unwrap();

    let spans = exported.spans().await;
    let expected = [
        "caller",
        "  account/Notify (client)",
        "    account/Add (consumer)",
        "    account/Notify (server)",
        "    effect mail",
        "    effect mail: failed",
    ];
    assert_eq!(spans.tree(spans.named("caller")[0]), expected);
    assert_eq!(spans.0.len(), expected.len());

    let attempt = spans.named("effect mail")[0];
    let line = &log.lines_with("called mail")[0];
    assert_eq!(field(line, "traceparent"), format!("00-{}-{}-01", attempt.trace, attempt.id));
    assert_contains(line, &format!("trace_id={}", attempt.trace));
}

#[tokio::test(start_paused = true)]
async fn a_callee_is_a_child_of_its_transaction_and_only_a_fault_is_an_error() {
    let (exported, _log) = Exported::collect();
    let group = start(effects()).await;
    let ada = group.system.actor("ada");

    let calls = async {
        ada.invoke(Visit { other: "bob".into(), text: "hello".into() }).await.unwrap().unwrap_err();
        ada.invoke(Crash).await.unwrap_err();
        ada.invoke(RefuseUnheard { reason: SECRET.into() }).await.unwrap();
    };
    calls.instrument(info_span!("caller")).await;

    let spans = exported.spans().await;
    let expected = [
        "caller",
        "  account/Crash (client): panic",
        "    account/Crash (server): panic",
        "  account/RefuseUnheard (client)",
        "    account/Refuse (consumer)",
        "    account/RefuseUnheard (server)",
        "  account/Visit (client)",
        "    account/Visit (server)",
        "      account/Note",
    ];
    assert_eq!(spans.tree(spans.named("caller")[0]), expected);
    assert_eq!(spans.named("account/Visit")[0].attributes["vsr.outcome"], "rolled_back");
}

#[tokio::test(start_paused = true)]
async fn a_saga_stays_in_one_trace_across_a_failover_and_repeats_no_span() {
    let (exported, _log) = Exported::collect();
    let mut group = start(effects()).await;
    let payment = begin_payment(&group).instrument(info_span!("caller")).await;
    refund_after_failover(&mut group, payment).await;

    let spans = exported.spans().await;
    let caller = spans.named("caller")[0];
    let expected = [
        "caller",
        "  payment/start (client)",
        "    payment/start (server)",
        "    step charge",
        "    step charge: failed",
        "    turn payment",
        "    turn payment",
        "    turn payment",
        "    turn payment",
        "      paying",
        "    undo refund",
    ];
    assert_eq!(spans.tree(caller), expected);
    assert_eq!(spans.named("payment/signal")[0].links, [&*caller.trace]);
}

#[tokio::test(start_paused = true)]
async fn each_timer_begins_a_trace_that_links_to_the_one_that_set_it() {
    let (exported, _log) = Exported::collect();
    let mut group = start(effects()).await;
    let ada = group.system.actor("ada");
    for timer in ["first", "second"] {
        ada.invoke(NotifyLater { timer: timer.into() })
            .instrument(info_span!("caller"))
            .await
            .unwrap();
    }
    group.crash_primary().await;
    group.deploy(effects());

    let spans = exported.spans().await;
    for index in [0, 1] {
        let fired = spans.named("account/Notify")[index];
        assert_eq!(fired.links, [&*spans.named("caller")[index].trace]);

        let expected = [
            "account/Notify (consumer)",
            "  account/Add (consumer)",
            "  effect mail",
            "  effect mail: failed",
        ];
        assert_eq!(spans.tree(fired), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn no_part_of_an_unsampled_trace_is_exported() {
    let (exported, log) = Exported::collect();
    let mut group = start(effects()).await;
    group.system = group.system.with_trace(TraceContext::new(1, 2, 0).unwrap());

    group.system.actor("ada").invoke(Notify).await.unwrap();
    let payment = begin_payment(&group).await;
    refund_after_failover(&mut group, payment).await;

    let spans = exported.spans().await;
    assert!(spans.0.is_empty(), "{spans:#?}");
    assert_eq!(field(&log.only("called refund"), "vsr.actor.key"), "p1");
}

#[tokio::test(start_paused = true)]
async fn a_step_that_is_cut_off_does_not_look_like_a_success() {
    let (exported, _log) = Exported::collect();
    let group = start(effects()).await;
    begin_payment(&group).await;
    sleep(SECOND / 2).await;
    group.stop_runner();

    let spans = exported.spans().await;
    assert_eq!(spans.named("step charge")[0].attributes["error.type"], "interrupted");
}

#[tokio::test]
async fn a_query_begins_no_trace() {
    let (exported, log) = Exported::collect();
    let group = start(effects()).await;
    group.system.actor::<Account>("ada").query(Balance).await.unwrap();

    assert_eq!(field(&log.only("queried"), "vsr.actor.key"), "ada");
    assert!(exported.0.lock().unwrap().iter().all(|span| span.name == "vsr.leadership"));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_its_caller_gives_up_does_not_look_like_a_success() {
    let (exported, _log) = Exported::collect();
    let group = start(effects()).await;
    let ada = group.system.actor("ada");
    tokio::select! {
        biased;
        _ = ada.invoke(Add { cents: 1 }) => panic!("a call takes more than one poll"),
        () = async {} => {}
    }

    let spans = exported.spans().await;
    let expected = ["account/Add (client): interrupted", "  account/Add (server)"];
    assert_eq!(spans.tree(&spans.0[0]), expected);
}

#[tokio::test(start_paused = true)]
async fn a_turn_is_exported_while_a_span_of_its_code_still_waits() {
    let (exported, _log) = Exported::collect();
    let group = start(effects()).await;
    group.system.hold_effects(Some("charge")).await.unwrap();
    begin_payment(&group).await;

    let spans = exported.spans().await;
    assert!(spans.named("paying").is_empty());
    assert_eq!(spans.named("turn payment").len(), 1);
}
