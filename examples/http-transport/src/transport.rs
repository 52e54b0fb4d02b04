//! Sends each message as JSON to `POST /vsr` at the address of its replica.

use axum::{
    Json, Router,
    body::Bytes,
    extract::DefaultBodyLimit,
    http::{Request, StatusCode, header::CONTENT_TYPE},
    routing::post,
};
use http_body_util::Full;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};
use tokio::{sync::mpsc, task::JoinSet, time::timeout};
use vsr_actor::{Message, ReplicaId, Transport};

/// How many messages may wait for one peer. Further ones are dropped.
const QUEUE_CAPACITY: usize = 1024;

/// The timeout for one message. It allows for the largest messages, which have tens of megabytes.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends messages to the other replicas. Each peer has its own queue and task, so one that hangs does not
/// delay the others. Dropping this aborts the tasks.
#[derive(Debug)]
pub struct Peers {
    queues: BTreeMap<ReplicaId, mpsc::Sender<Message>>,
    _tasks: JoinSet<()>,
}

impl Peers {
    /// Creates a transport to the replicas at these addresses.
    pub fn new(addresses: &[(ReplicaId, SocketAddr)]) -> Self {
        let mut tasks = JoinSet::new();
        let mut queues = BTreeMap::new();
        for (id, address) in addresses {
            let (queue, waiting) = mpsc::channel(QUEUE_CAPACITY);
            queues.insert(*id, queue);
            tasks.spawn(post_all(*address, waiting));
        }
        Self { queues, _tasks: tasks }
    }
}

impl Transport for Peers {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        if let Some(queue) = self.queues.get(&to) {
            // This must not block, so the message is encoded on the peer's task.
            let _ = queue.try_send(message);
        }
    }
}

/// Posts messages in order over one connection, and reconnects if it breaks.
async fn post_all(address: SocketAddr, mut waiting: mpsc::Receiver<Message>) {
    let client: Client<HttpConnector, Full<Bytes>> =
        Client::builder(TokioExecutor::new()).build_http();
    while let Some(message) = waiting.recv().await {
        let body = serde_json::to_vec(&message).expect("messages have a JSON form");
        let request = Request::post(format!("http://{address}/vsr"))
            .header(CONTENT_TYPE, "application/json")
            .body(Full::from(body))
            .expect("an address makes a valid URI");

        // Errors are ignored, because the protocol resends what it needs.
        let _ = timeout(SEND_TIMEOUT, client.request(request)).await;
    }
}

/// Returns the route that receives messages and passes them to `deliver`.
pub fn route(deliver: impl Fn(Message) + Clone + Send + Sync + 'static) -> Router {
    let receive = move |Json(message): Json<Message>| async move {
        deliver(message);
        StatusCode::NO_CONTENT
    };

    // A message has up to `Limits::frame_bytes_max` bytes, and about twice that as JSON. axum's default limit
    // of 2 MB would reject the largest ones every time.
    Router::new().route("/vsr", post(receive)).layer(DefaultBodyLimit::max(80 << 20))
}
