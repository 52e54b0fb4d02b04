//! An HTTP client for the admin port of a replica.

use crate::{
    sockets,
    tls::{self, ClientTls, TlsError},
};
use http_body_util::{BodyExt, Empty};
use hyper::{
    Request, StatusCode, Uri,
    body::{Bytes, Incoming},
    client::conn::http1::handshake,
    header::{AUTHORIZATION, HOST, HeaderValue},
};
use hyper_util::rt::TokioIo;
use std::io;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    task::JoinSet,
};

/// Why a request to the admin port failed.
#[derive(Debug)]
pub(crate) enum AdminError {
    /// The connection could not be established.
    Unreachable(io::Error),
    /// The connection was closed early.
    Broken(hyper::Error),
    /// The replica refuses the request, or TLS cannot be established.
    Refused(String),
}

/// Reports a TLS failure as a refusal, because the address is right and a retry does not help.
fn unless_tls<E: std::error::Error + 'static>(error: E, otherwise: fn(E) -> AdminError) -> AdminError {
    tls::explain(&error).map_or_else(|| otherwise(error), AdminError::Refused)
}

/// A streamed response. Dropping it closes the connection.
#[derive(Debug)]
pub(crate) struct AdminResponse {
    pub(crate) body: Incoming,
    _connection: JoinSet<Result<(), hyper::Error>>,
}

/// Sends a GET request to the admin port of a replica.
pub(crate) async fn get(
    address: &str,
    tls: &ClientTls,
    secret: Option<&str>,
    path: &'static str,
) -> Result<AdminResponse, AdminError> {
    let connector =
        tls.connector().map_err(|error| AdminError::Refused(TlsError::from(error).to_string()))?;
    let stream = TcpStream::connect(address).await.map_err(AdminError::Unreachable)?;
    // A firewall may drop a connection silently while the replica prepares a long answer.
    sockets::keep_alive(&stream).map_err(AdminError::Unreachable)?;
    let stream: Box<dyn Socket> = match connector {
        None => Box::new(stream),
        Some(connector) => Box::new(
            connector
                .connect(stream, address)
                .await
                .map_err(|error| unless_tls(error, AdminError::Unreachable))?,
        ),
    };
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await.map_err(AdminError::Broken)?;
    let mut connections = JoinSet::new();
    connections.spawn(connection);
    let mut request = Request::new(Empty::<Bytes>::new());
    *request.uri_mut() = Uri::from_static(path);
    let refused = |reason: &str| AdminError::Refused(reason.to_owned());
    let host = HeaderValue::try_from(address).map_err(|_| refused("the address is invalid"))?;
    request.headers_mut().insert(HOST, host);
    if let Some(secret) = secret {
        let bearer = HeaderValue::try_from(format!("Bearer {secret}"));
        let bearer = bearer.map_err(|_| refused("the password or token contains a line break"))?;
        request.headers_mut().insert(AUTHORIZATION, bearer);
    }
    let answer = match sender.send_request(request).await {
        Ok(answer) => answer,
        Err(error) => {
            // If the connection failed before it took the request, only its task knows the cause.
            drop(sender);
            let cause = connections.join_next().await.and_then(|ended| ended.ok()?.err());
            return Err(unless_tls(cause.unwrap_or(error), AdminError::Broken));
        }
    };
    let status = answer.status();
    let body = answer.into_body();
    if status != StatusCode::OK {
        let reason = body.collect().await.map_err(AdminError::Broken)?.to_bytes();
        return Err(refused(String::from_utf8_lossy(&reason).trim()));
    }
    Ok(AdminResponse { body, _connection: connections })
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}
