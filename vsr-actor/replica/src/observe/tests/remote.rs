//! The metrics and events of a remote client and its port.

use super::{Capture, alone};
use crate::{ClientPort, Cluster, RemoteClient, ReplicaId, Verdict, doc_example::Counter};
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn calls_connections_and_refusals_are_counted() {
    let _alone = alone().await;
    let capture = Capture::default();
    let _subscriber = tracing::subscriber::set_default(capture.clone());
    let _recorder = metrics::set_default_local_recorder(&capture.metrics);
    let cluster = Cluster::in_process(2, Counter::default).await.unwrap();
    let port = ClientPort::new(&cluster.handle(ReplicaId(0)).unwrap());
    let dial = move |id| {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        let is_reachable = id == ReplicaId(0);
        is_reachable.then(|| tokio::spawn(port.serve(theirs)));
        async { Ok(ours) }
    };
    let client = RemoteClient::<Counter>::over([ReplicaId(0)], dial.clone()).await.unwrap();
    client.request(1).await.unwrap();
    client.submit(1).await.unwrap().await.unwrap();
    let _cut = cluster.rule(|_, _, _| Verdict::Drop);
    client.with_deadline(Duration::from_millis(50)).request(1).await.unwrap_err();
    RemoteClient::<Counter>::builder().name("Bank").over([ReplicaId(0)], dial).await.unwrap_err();

    let series = capture.metrics.series();
    let requests = |outcome: &str| {
        let labels =
            [("machine", "Counter"), ("outcome", outcome)].map(|(key, it)| (key.into(), it.into()));
        series[&("vsr_client_requests_total".to_owned(), labels.into())]
    };
    assert_eq!(["replied", "not_executed", "unknown"].map(requests), [2, 0, 1]);
    assert_eq!(capture.metrics.seconds("vsr_client_request_duration_seconds").last(), Some(&0.05));
    for name in [
        "client_connections_total",
        "client_refusals_total",
        "port_connections_total",
        "port_refusals_total",
    ] {
        assert_eq!(capture.metrics.total(&format!("vsr_{name}")), 1, "{name}");
    }
    assert_eq!(capture.metrics.gauge("vsr_port_connections", &[("replica", "0")]), Some(1.0));
    let refusals = capture.traced().into_iter().filter(|event| event.name.ends_with(".refused"));
    assert_eq!(
        refusals.filter(|it| it.field("reason").to_string().contains("\"Bank\"")).count(),
        2
    );
}
