//! Asks the admin port of a replica.

use crate::{sockets, tls};
use http_body_util::{BodyExt, Empty};
use hyper::{
    Request, StatusCode, Uri,
    body::{Bytes, Incoming},
    client::conn::http1::handshake,
    header::{AUTHORIZATION, HOST, HeaderValue},
};
use hyper_util::rt::TokioIo;
use std::{io, path::Path};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    task::JoinSet,
};

/// Why there is no answer.
#[derive(Debug)]
pub(crate) enum Unanswered {
    /// Nobody is there.
    Unreachable(io::Error),
    /// The connection has ended too early.
    Broken(hyper::Error),
    /// The replica says why.
    Refused(String),
}

/// An answer that comes part by part, for as long as this value lives.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) body: Incoming,
    /// Ends the connection with this value.
    _connection: JoinSet<Result<(), hyper::Error>>,
}

/// What a replica answers at its admin port. One that speaks TLS has a certificate that one of `authorities` has signed.
pub(crate) async fn get(
    address: &str,
    authorities: Option<&Path>,
    secret: Option<&str>,
    path: &'static str,
) -> Result<Answer, Unanswered> {
    let stream = TcpStream::connect(address).await.map_err(Unanswered::Unreachable)?;
    // A firewall may drop a connection silently while the replica prepares a long answer.
    sockets::keep_alive(&stream).map_err(Unanswered::Unreachable)?;
    let stream: Box<dyn Stream> = match authorities {
        None => Box::new(stream),
        Some(path) => Box::new(tls::connect(stream, address, path).await.map_err(Unanswered::Unreachable)?),
    };
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await.map_err(Unanswered::Broken)?;
    let mut connections = JoinSet::new();
    connections.spawn(connection);
    let mut request = Request::new(Empty::<Bytes>::new());
    *request.uri_mut() = Uri::from_static(path);
    let refused = |reason: &str| Unanswered::Refused(reason.to_owned());
    let host = HeaderValue::try_from(address).map_err(|_| refused("that is no address"))?;
    request.headers_mut().insert(HOST, host);
    if let Some(secret) = secret {
        let bearer = HeaderValue::try_from(format!("Bearer {secret}"));
        let bearer = bearer.map_err(|_| refused("the password or token has a line break"))?;
        request.headers_mut().insert(AUTHORIZATION, bearer);
    }
    let answer = sender.send_request(request).await.map_err(Unanswered::Broken)?;
    let status = answer.status();
    let body = answer.into_body();
    if status != StatusCode::OK {
        let reason = body.collect().await.map_err(Unanswered::Broken)?.to_bytes();
        return Err(refused(String::from_utf8_lossy(&reason).trim()));
    }
    Ok(Answer { body, _connection: connections })
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}
