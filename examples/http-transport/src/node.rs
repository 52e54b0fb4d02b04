//! One replica of a counter, and its HTTP server.

use crate::transport::{Peers, route};
use axum::{
    Json, Router,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use serde_json::json;
use std::{error::Error, io, net::SocketAddr};
use tokio::{net::TcpListener, sync::oneshot, task::JoinSet};
use vsr_actor::{Client, Handle, ReplicaBuilder, ReplicaId, prelude::*, vsr_core::Status};

/// The replicated state.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Counter {
    total: i64,
}

impl StateMachine for Counter {
    type Operation = i64;
    type Reply = i64;

    fn handle_commit(&mut self, _commit: &Commit, add: i64) -> i64 {
        self.total += add;
        self.total
    }
}

/// A running replica and its server. Dropping it stops the server immediately, and aborts the replica once
/// the last connection has closed.
#[derive(Debug)]
pub struct Node {
    replica: Handle<Counter>,
    server: Server,
}

impl Node {
    /// Starts replica `id`. It listens before it sends anything.
    pub async fn start(
        id: ReplicaId,
        listener: TcpListener,
        addresses: &[(ReplicaId, SocketAddr)],
    ) -> Result<Self, Box<dyn Error>> {
        let members = addresses.iter().map(|(id, _)| *id);
        let builder =
            ReplicaBuilder::new(id, members, Counter::default()).transport(Peers::new(addresses));
        let replica = builder.start().await?;

        let deliver = {
            let replica = replica.clone();
            move |message| replica.deliver(message)
        };
        let server = Server::start(listener, route(deliver).merge(routes(&replica)));
        Ok(Self { replica, server })
    }

    /// Shuts down gracefully: first the replica, which hands over if it is the primary, and then the server.
    pub async fn shutdown(self) -> Result<(), Box<dyn Error>> {
        self.replica.shutdown().await?;
        Ok(self.server.shutdown().await?)
    }

    /// Waits until the server fails.
    pub async fn join(self) -> Result<(), Box<dyn Error>> {
        Ok(self.server.join().await?)
    }
}

/// Returns the routes for clients.
fn routes(replica: &Handle<Counter>) -> Router {
    Router::new()
        .route("/request", post(request).with_state(replica.client()))
        .route("/status", get(status).with_state(replica.clone()))
}

/// Adds a number. The `Client` handles forwarding and retries, and executes the request at most once.
async fn request(State(client): State<Client<Counter>>, Json(add): Json<i64>) -> Response {
    match client.request(add).await {
        Ok(total) => Json(json!({ "total": total })).into_response(),
        Err(error) => {
            let body =
                json!({ "error": error.to_string(), "outcome": format!("{:?}", error.outcome()) });
            (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
        }
    }
}

async fn status(State(replica): State<Handle<Counter>>) -> Json<Status> {
    Json(replica.status().protocol)
}

/// An HTTP server that closes its connections when it stops.
#[derive(Debug)]
pub struct Server {
    stop: Option<oneshot::Sender<()>>,
    /// The server's task, which is aborted on drop.
    task: JoinSet<io::Result<()>>,
}

impl Server {
    /// Starts serving `routes`.
    pub fn start(listener: TcpListener, routes: Router) -> Self {
        let (stop, stopped) = oneshot::channel();
        // Dropping the sender also stops the server.
        let stopped = async move { drop(stopped.await) };

        let mut task = JoinSet::new();
        task.spawn(async { axum::serve(listener, routes).with_graceful_shutdown(stopped).await });
        Self { stop: Some(stop), task }
    }

    /// Finishes the requests in flight, and closes all connections.
    pub async fn shutdown(mut self) -> io::Result<()> {
        drop(self.stop.take());
        self.join().await
    }

    /// Waits until the server stops.
    pub async fn join(mut self) -> io::Result<()> {
        let joined = self.task.join_next().await.expect("it is joined once");
        joined.map_err(io::Error::other)?
    }
}
