//! An HTTP client for the admin port of a replica.

use crate::{
    Program,
    auth::Operator,
    http::FINAL,
    settings::{OptionsError, refuse_empty_variable},
    sockets,
    tls::{self, ClientTls, TlsError},
};
use http_body_util::{BodyExt, Full};
use hyper::{
    Method, Request, StatusCode, Uri,
    body::{Bytes, Incoming},
    client::conn::http1::handshake,
    header::{AUTHORIZATION, HOST, HeaderValue},
};
use hyper_util::rt::TokioIo;
use std::{
    env, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::OnceLock,
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    task::JoinSet,
    time::timeout,
};
use tracing::warn;

/// Longer than a replica works on a request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(75);

/// Longer than `/readyz` waits for its replica.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// A client for the admin port of a replica. Flatten it into the flags of a
/// [command](crate::Server::command) that calls a [route](crate::Server::route).
#[derive(Clone, Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub struct AdminClient {
    /// The admin port of a replica, or several with commas, of which a ready one is used. Default: the environment variable for --admin of `serve`, or else
    /// 127.0.0.1:8400.
    #[arg(long, value_name = "HOST:PORT", global = true)]
    pub(crate) admin: Option<String>,
    #[command(flatten)]
    pub(crate) tls: ClientTls,
    /// All requests of a command go to one replica.
    #[arg(skip)]
    chosen: OnceLock<String>,
}

/// Why a request to an admin port failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// The environment variable for the address is empty.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The request was not sent.
    #[error(
        "no replica answers at {address} ({error}): give its admin port with --admin HOST:PORT"
    )]
    #[non_exhaustive]
    Unreachable {
        /// The address of the admin port.
        address: String,
        /// The cause.
        error: io::Error,
    },
    /// The replica answered with an error, or the TLS handshake failed.
    #[error("{address}: {reason}")]
    #[non_exhaustive]
    Refused {
        /// The address of the admin port.
        address: String,
        /// The reason that the replica gave.
        reason: String,
        /// Whether the primary refused a change of the members, so that no other replica would accept it.
        is_final: bool,
    },
    /// No answer arrived, so the request may or may not have been executed.
    #[error(
        "{address} did not answer ({reason}), so the outcome is unknown: check that it is the admin port of \
         a running replica, and whether the command took effect"
    )]
    #[non_exhaustive]
    NoAnswer {
        /// The address of the admin port.
        address: String,
        /// What happened instead.
        reason: String,
    },
}

impl AdminClient {
    /// Sends `body` to a route, with the token and the user's name from the environment, and returns the answer.
    ///
    /// # Errors
    /// See [`AdminError`]. An error of the route itself is [`Refused`](AdminError::Refused).
    pub async fn call(
        &self,
        program: &Program,
        path: &str,
        body: String,
    ) -> Result<String, AdminError> {
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = format!("{path}{separator}{}", Operator::own_query());

        let address = self.address(program).await?;
        self.text(address, program.admin_secret().as_deref(), Method::POST, &path, body).await
    }

    pub(crate) fn at(&self, address: String) -> Self {
        Self { admin: Some(address), tls: self.tls.clone(), chosen: OnceLock::new() }
    }

    /// Returns the first of the addresses whose replica is ready, or else one that answers at all.
    pub(crate) async fn address(&self, program: &Program) -> Result<String, OptionsError> {
        let all = self.addresses(program)?;
        let mut best = &all[0];
        if all.len() > 1 && self.chosen.get().is_none() {
            for address in &all {
                match timeout(PROBE_TIMEOUT, get(address, &self.tls, None, "/readyz")).await {
                    Ok(Ok(_)) => {
                        best = address;
                        break;
                    }
                    Ok(Err(Failure::Refused(_))) => best = address,
                    _ => {}
                }
            }
        }
        Ok(self.chosen.get_or_init(|| best.clone()).clone())
    }

    /// Returns the addresses from the flag, or else that at which `serve` listens in this environment.
    pub(crate) fn addresses(&self, program: &Program) -> Result<Vec<String>, OptionsError> {
        let variable =
            || Some(reachable(&env::var_os(program.variable("admin"))?.to_string_lossy()));
        let given = self.admin.clone().or_else(variable);
        refuse_empty_variable(program, "admin", given.as_deref())?;
        let list = given.as_deref().unwrap_or("127.0.0.1:8400");
        Ok(list.split(',').map(|address| address.trim().to_owned()).collect())
    }

    /// Reads a page that needs no token.
    pub(crate) async fn read(&self, program: &Program, path: &str) -> Result<String, AdminError> {
        self.text(self.address(program).await?, None, Method::GET, path, String::new()).await
    }

    async fn text(
        &self,
        address: String,
        secret: Option<&str>,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<String, AdminError> {
        let exchange = async {
            let AdminResponse { body, _connection } =
                send(&address, &self.tls, secret, method, path, body).await?;
            body.collect().await.map_err(Failure::Broken)
        };
        let outcome = timeout(ANSWER_TIMEOUT, exchange).await;
        match outcome {
            Ok(Ok(body)) => Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned()),
            Ok(Err(Failure::Unreachable(error))) => Err(AdminError::Unreachable { address, error }),
            Ok(Err(Failure::Refused(reason))) => {
                Err(AdminError::Refused { address, reason, is_final: false })
            }
            Ok(Err(Failure::Final(reason))) => {
                Err(AdminError::Refused { address, reason, is_final: true })
            }
            Ok(Err(Failure::Broken(error))) => {
                Err(AdminError::NoAnswer { address, reason: error.to_string() })
            }
            Err(_) => {
                Err(AdminError::NoAnswer { address, reason: format!("waited {ANSWER_TIMEOUT:?}") })
            }
        }
    }
}

/// Replaces an unspecified IP address, such as 0.0.0.0, with the loopback address.
fn reachable(listen: &str) -> String {
    match listen.parse::<SocketAddr>().ok().filter(|at| at.ip().is_unspecified()) {
        Some(SocketAddr::V4(at)) => SocketAddr::from((Ipv4Addr::LOCALHOST, at.port())).to_string(),
        Some(SocketAddr::V6(at)) => SocketAddr::from((Ipv6Addr::LOCALHOST, at.port())).to_string(),
        None => listen.to_owned(),
    }
}

/// Why an exchange with the admin port failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The connection could not be established.
    Unreachable(io::Error),
    /// The connection was closed early.
    Broken(hyper::Error),
    /// The replica refuses the request, or TLS cannot be established.
    Refused(String),
    /// The primary refuses a change of the members.
    Final(String),
}

/// Reports a TLS failure as a refusal, because the address is right and a retry does not help.
fn unless_tls<E: std::error::Error + 'static>(error: E, otherwise: fn(E) -> Failure) -> Failure {
    tls::explain(&error).map_or_else(|| otherwise(error), Failure::Refused)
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
    path: &str,
) -> Result<AdminResponse, Failure> {
    send(address, tls, secret, Method::GET, path, String::new()).await
}

pub(crate) async fn send(
    address: &str,
    tls: &ClientTls,
    secret: Option<&str>,
    method: Method,
    path: &str,
    body: String,
) -> Result<AdminResponse, Failure> {
    send_guarded(|ip| ip.to_canonical().is_loopback(), address, tls, secret, method, path, body)
        .await
}

/// Keeps the secret off unencrypted connections to other machines, unless the port asks for it.
///
/// A replica refuses such a request whatever its secret is, so a forgotten --cacert must not reveal it.
/// Only behind a tunnel, which makes the request look local, does a replica ask for it.
async fn send_guarded(
    is_local: fn(IpAddr) -> bool,
    address: &str,
    tls: &ClientTls,
    secret: Option<&str>,
    method: Method,
    path: &str,
    body: String,
) -> Result<AdminResponse, Failure> {
    let connector =
        tls.connector().map_err(|error| Failure::Refused(TlsError::from(error).to_string()))?;
    let stream = TcpStream::connect(address).await.map_err(Failure::Unreachable)?;
    // A firewall may drop a connection silently while the replica prepares a long answer.
    sockets::keep_alive(&stream).map_err(Failure::Unreachable)?;
    let is_private =
        connector.is_some() || stream.peer_addr().is_ok_and(|peer| is_local(peer.ip()));
    let stream: Box<dyn Socket> = match connector {
        None => Box::new(stream),
        Some(connector) => Box::new(
            connector
                .connect(stream, address)
                .await
                .map_err(|error| unless_tls(error, Failure::Unreachable))?,
        ),
    };
    let (mut sender, connection) =
        handshake(TokioIo::new(stream)).await.map_err(Failure::Broken)?;
    let mut request = Request::new(Full::new(Bytes::from(body.clone())));
    let refused = |reason: &str| Failure::Refused(reason.to_owned());
    *request.method_mut() = method.clone();
    *request.uri_mut() = Uri::try_from(path).map_err(|_| refused("the path is invalid"))?;
    let host = HeaderValue::try_from(address).map_err(|_| refused("the address is invalid"))?;
    request.headers_mut().insert(HOST, host);
    if let Some(secret) = secret.filter(|_| is_private) {
        // From bytes, because `http` takes only ASCII from a string.
        let bearer = HeaderValue::try_from(format!("Bearer {secret}").into_bytes());
        let bearer = bearer.map_err(|_| refused("the password or token contains a line break"))?;
        request.headers_mut().insert(AUTHORIZATION, bearer);
    }

    // The request is queued before the connection runs. hyper 1.12 never answers one that is being queued at the
    // moment when the connection fails on another thread.
    let answering = sender.send_request(request);
    let mut connections = JoinSet::new();
    connections.spawn(connection);

    let answer = match answering.await {
        Ok(answer) => answer,
        Err(error) => {
            // If the connection failed before it took the request, only its task knows the cause.
            drop(sender);
            let cause = connections.join_next().await.and_then(|ended| ended.ok()?.err());
            return Err(unless_tls(cause.unwrap_or(error), Failure::Broken));
        }
    };
    let status = answer.status();
    if status == StatusCode::UNAUTHORIZED && secret.is_some() && !is_private {
        warn!(
            "sending the token or password to {address} without encryption: start the replica with TLS, and \
             give --cacert"
        );
        return Box::pin(send_guarded(|_| true, address, tls, secret, method, path, body)).await;
    }
    let failure =
        if answer.headers().contains_key(FINAL) { Failure::Final } else { Failure::Refused };
    let body = answer.into_body();
    if status != StatusCode::OK {
        let reason = body.collect().await.map_err(Failure::Broken)?.to_bytes();
        return Err(failure(String::from_utf8_lossy(&reason).trim().to_owned()));
    }
    Ok(AdminResponse { body, _connection: connections })
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::{self, Site, TEXT, full_response};
    use std::sync::{Arc, Mutex};
    use tokio::net::TcpListener;

    /// Sends a token without TLS to a port that answers requests without one with `status`. Returns whether
    /// the command succeeded, and for each request whether it had the token.
    async fn tokens_seen(is_local: fn(IpAddr) -> bool, status: StatusCode) -> (bool, Vec<bool>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let recorded = seen.clone();
        let site = Site::new(move |request, _| {
            let has_token = request.headers().contains_key(AUTHORIZATION);
            recorded.lock().expect("no panic").push(has_token);
            async move { full_response(if has_token { StatusCode::OK } else { status }, TEXT, "") }
        });
        tokio::spawn(http::serve(listener, None, site, std::future::pending()));
        let tls = ClientTls::default();
        let sent =
            send_guarded(is_local, &address, &tls, Some("token"), Method::GET, "/", String::new())
                .await;
        (sent.is_ok(), seen.lock().expect("no panic").clone())
    }

    #[tokio::test]
    async fn another_machine_gets_an_unencrypted_token_only_if_it_asks_for_it() {
        assert_eq!(tokens_seen(|_| true, StatusCode::UNAUTHORIZED).await, (true, vec![true]));
        // A replica with TLS answers 400, and one without TLS answers 403 to other machines.
        for refusal in [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN] {
            assert_eq!(tokens_seen(|_| false, refusal).await, (false, vec![false]));
        }
        assert_eq!(tokens_seen(|_| false, StatusCode::OK).await, (true, vec![false]));
        assert_eq!(
            tokens_seen(|_| false, StatusCode::UNAUTHORIZED).await,
            (true, vec![false, true])
        );
    }

    #[test]
    fn only_an_unspecified_address_becomes_loopback() {
        assert_eq!(reachable("0.0.0.0:81"), "127.0.0.1:81");
        assert_eq!(reachable("[::]:81"), "[::1]:81");
        for address in ["192.0.2.1:81", "bank-0:81", ""] {
            assert_eq!(reachable(address), address);
        }
    }
}
