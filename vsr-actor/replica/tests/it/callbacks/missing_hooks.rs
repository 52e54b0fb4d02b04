//! A message or a reply that no hook takes causes an error that names the hook.

use std::time::Duration;
use tokio::time::Instant;
use vsr_replica::{
    Handle, Message, Outcome, ReplicaBuilder, ReplicaId, ReplyTo, RequestError, Transport,
    doc_example::Counter, prelude::*,
};

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

#[track_caller]
fn assert_names(error: &RequestError, missing: &str) {
    assert!(matches!(error, RequestError::MissingHook { hook, .. } if *hook == missing), "{error}");
    assert!(error.to_string().contains(&format!("`VsrServer::{missing}`")), "{error}");
    assert_eq!((error.outcome(), error.is_retryable()), (Outcome::NotExecuted, false));
}

fn submit_custom(replica: &Handle<Counter>) -> Result<(), RequestError> {
    replica.try_submit_to(1, ReplyTo::Custom("ada".into()))
}

#[tokio::test(start_paused = true)]
async fn a_plain_state_machine_refuses_a_custom_request() {
    let cluster = Cluster::in_process(3, Counter::default).await.unwrap();
    let replica = cluster.handle(IDS[0]).unwrap();
    assert_names(&submit_custom(&replica).unwrap_err(), "send_reply");

    replica.try_submit_to(10, ReplyTo::Nobody).unwrap();
    cluster.client().request(0).await.unwrap();
    assert_eq!(replica.client().request(0).await, Ok(10));
}

#[tokio::test(start_paused = true)]
async fn a_server_with_the_default_send_reply_refuses_custom_requests_after_its_first_reply() {
    let cluster = Cluster::servers(3, Counter::default).await.unwrap();
    let replica = cluster.handle(IDS[0]).unwrap();
    replica.client().request(0).await.unwrap();
    assert_names(&submit_custom(&replica).unwrap_err(), "send_reply");
}

#[tokio::test(start_paused = true)]
async fn requests_and_reads_of_a_group_without_a_transport_name_the_cause() {
    let builders = [
        ReplicaBuilder::new(IDS[0], IDS, Counter::default()),
        ReplicaBuilder::server(IDS[0], IDS, Counter::default()),
        ReplicaBuilder::join(IDS[2], [IDS[0]], Counter::default()),
    ];
    for builder in builders {
        let replica = builder.start().await.unwrap();
        let client = replica.client();
        let began = Instant::now();
        assert_names(&client.request(1).await.unwrap_err(), "send_vsr");
        assert!(began.elapsed() < Duration::from_secs(1));

        let read = client.read_linearizable(|counter| counter.total).await;
        assert_names(&read.unwrap_err(), "send_vsr");
    }
}

/// Passes its first messages on to the default transport, and has a network of its own for the others.
#[derive(Serialize, Deserialize)]
struct Relay {
    passes_on: u32,
}

impl StateMachine for Relay {
    type Operation = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, (): ()) {}
}

impl VsrServer for Relay {
    fn send_vsr(&mut self, to: ReplicaId, message: Message, default: &mut dyn Transport) {
        if let Some(left) = self.passes_on.checked_sub(1) {
            self.passes_on = left;
            default.send_vsr(to, message);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_send_vsr_lacks_a_transport_only_if_it_passes_all_messages_on() {
    let error_of = async |passes_on| {
        let replica = ReplicaBuilder::server(IDS[0], IDS, Relay { passes_on }).start().await;
        let replica = replica.unwrap();
        replica.client().request(()).await.unwrap_err()
    };

    let outage = error_of(3).await;
    assert!(matches!(outage, RequestError::NoPrimary { .. }), "{outage}");
    assert_names(&error_of(u32::MAX).await, "send_vsr");
}
