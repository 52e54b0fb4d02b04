//! Without arguments, `http-transport` starts three replicas on loopback, sends each a request, kills one, and
//! sends more requests.
//!
//! `http-transport ID ADDRESS…` runs one replica, which listens on the address at position ID. Then `curl -d 5 -H
//! 'content-type: application/json' http://ADDRESS/request` adds 5.

use axum::{body::Bytes, http::Request};
use http_body_util::{BodyExt, Full};
use http_transport::node::Node;
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use std::{env, error::Error, net::SocketAddr};
use tokio::net::TcpListener;
use vsr_actor::ReplicaId;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let Some((id, address_arguments)) = arguments.split_first() else { return demo().await };
    let id = ReplicaId(id.parse()?);

    let mut addresses: Vec<(ReplicaId, SocketAddr)> = Vec::new();
    for (position, address) in (0..).zip(address_arguments) {
        addresses.push((ReplicaId(position), address.parse()?));
    }
    let (_, own_address) = addresses
        .iter()
        .find(|(member, _)| *member == id)
        .ok_or("the id must be the position of an address in the list")?;
    println!("replica {} at http://{own_address}", id.0);

    let listener = TcpListener::bind(own_address).await?;
    let node = Node::start(id, listener, &addresses).await?;
    node.join().await
}

async fn demo() -> Result<(), Box<dyn Error>> {
    // All ports are bound first, because each replica needs the addresses of the others.
    let mut listeners = Vec::new();
    let mut addresses = Vec::new();
    for id in (0..3).map(ReplicaId) {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        addresses.push((id, listener.local_addr()?));
        listeners.push(listener);
    }

    let mut nodes = Vec::new();
    for ((id, _), listener) in addresses.iter().zip(listeners) {
        nodes.push(Node::start(*id, listener, &addresses).await?);
    }

    let mut total = 0;
    for (id, address) in &addresses {
        total += 5;
        println!("5 more at {id}: {}", add(*address, 5, total).await?);
    }

    // Two of three replicas are still a quorum.
    drop(nodes.remove(0));
    println!("{} was killed", addresses[0].0);
    for (id, address) in &addresses[1..] {
        total += 7;
        println!("7 more at {id}: {}", add(*address, 7, total).await?);
    }

    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}

/// Sends a request over HTTP and checks the reply.
async fn add(address: SocketAddr, number: i64, total: i64) -> Result<String, Box<dyn Error>> {
    let request = Request::post(format!("http://{address}/request"))
        .header("content-type", "application/json")
        .body(Full::<Bytes>::from(number.to_string()))?;
    let client = Client::builder(TokioExecutor::new()).build_http();
    let response = client.request(request).await?;

    let body = response.into_body().collect().await?.to_bytes();
    let text = String::from_utf8(body.to_vec())?;
    assert_eq!(text, format!("{{\"total\":{total}}}"));
    Ok(text)
}
