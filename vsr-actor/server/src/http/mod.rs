//! The HTTP server behind the admin port, and the parts that the gateway shares with it.

mod accept;
mod crowding;
mod origin;

pub(crate) use accept::{Pool, accept_until};
pub(crate) use origin::{
    has_own_origin, is_called_by_address, is_same_origin_to_browser, looks_proxied,
};

use crate::tls::Tls;
use crowding::{Admission, Place};
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{
    Request, Response, StatusCode,
    body::{Body, Bytes, Incoming},
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use std::{fmt, io, net::IpAddr, pin::Pin, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::{Instant, sleep_until},
};
use tracing::debug;

/// The header of a refusal after which a command should not try other replicas.
pub(crate) const FINAL: &str = "vsr-final";

/// Asks for a backup that counts only once its receiver has confirmed it at [`BACKUP_STORED`].
pub(crate) const CONFIRMED_BACKUP: &str = "/backup?confirms";
pub(crate) const BACKUP_STORED: &str = "/backup/stored";

/// The maximum number of concurrent connections. Further ones take the places of those that are idle.
const CONNECTIONS_MAX: usize = 64;
/// The time allowed for a request and its response, or between two chunks of a streamed response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a request's headers.
const REQUEST_BYTES_MAX: usize = 16 << 10;

pub(crate) const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
pub(crate) const PROMETHEUS: HeaderValue =
    HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

/// The response to a plaintext request on a TLS port.
const NEEDS_TLS: &[u8] = b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\nthis port requires TLS: use https:// in a URL, or give --cacert to a command\n";

pub(crate) type ResponseBody = UnsyncBoxBody<Bytes, io::Error>;
type ResponseFuture = Pin<Box<dyn Future<Output = Response<ResponseBody>> + Send>>;

/// A request handler. It is type-erased, so that the connection code is compiled only once.
#[derive(Clone)]
pub(crate) struct Site(Arc<dyn Fn(Request<Incoming>, Caller) -> ResponseFuture + Send + Sync>);

impl Site {
    pub(crate) fn new<F>(
        answer: impl Fn(Request<Incoming>, Caller) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Response<ResponseBody>> + Send + 'static,
    {
        Self(Arc::new(move |request, caller| Box::pin(answer(request, caller))))
    }
}

impl fmt::Debug for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Site")
    }
}

/// The client of a request.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) address: IpAddr,
    /// Whether the client's IP address equals the server's, which means that it runs on this machine.
    pub(crate) is_at_own_address: bool,
    pub(crate) timer: IdleTimer,
    pub(crate) admission: Admission,
}

/// The timeout of a connection. A streamed response renews it after each chunk.
#[derive(Clone, Debug)]
pub(crate) struct IdleTimer {
    lasts: Duration,
    until: Arc<Mutex<Instant>>,
}

impl IdleTimer {
    pub(crate) fn new(lasts: Duration) -> Self {
        Self { lasts, until: Arc::new(Mutex::new(Instant::now() + lasts)) }
    }

    fn until(&self) -> Instant {
        *self.until.lock()
    }

    pub(crate) fn renew(&self) {
        self.renew_for(self.lasts);
    }

    pub(crate) fn renew_for(&self, time: Duration) {
        *self.until.lock() = Instant::now() + time;
    }

    /// Waits until the timer expires.
    async fn end(&self) {
        while Instant::now() < self.until() {
            sleep_until(self.until()).await;
        }
    }
}

/// Serves requests until `stop` completes or the future is dropped. Closes all connections before it returns.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<Tls>,
    site: Site,
    stop: impl Future<Output = ()>,
) {
    let open = watch::Sender::new(0);
    let serve_one = |stream, ()| {
        let place = Place::take(&open);
        let admission = Admission::default();
        let timer = IdleTimer::new(CONNECTION_TIMEOUT);
        let connection =
            connection(stream, tls.clone(), site.clone(), timer.clone(), admission.clone());
        async move {
            tokio::select! {
                biased;
                () = connection => {}
                () = place.lost(CONNECTIONS_MAX, &admission) => {}
                () = timer.end() => {}
            }
        }
    };

    let mut pool = Pool::new((), CONNECTIONS_MAX);
    accept_until(&listener, "on the admin port", &mut [&mut pool], stop, serve_one).await;
    pool.tasks.shutdown().await;
}

async fn connection(
    stream: TcpStream,
    tls: Option<Tls>,
    site: Site,
    timer: IdleTimer,
    admission: Admission,
) {
    let Ok(address) = stream.peer_addr().map(|peer| peer.ip().to_canonical()) else { return };
    let is_at_own_address = stream.local_addr().is_ok_and(|own| own.ip().to_canonical() == address);
    let caller = Caller { address, is_at_own_address, timer, admission };
    match tls {
        None => answer_all(stream, site, caller).await,
        Some(tls) => match tls.accept(stream, NEEDS_TLS).await {
            Ok(stream) => answer_all(stream, site, caller).await,
            Err(error) => debug!(%error, "a connection at the admin port was refused"),
        },
    }
}

async fn answer_all(stream: impl AsyncRead + AsyncWrite + Unpin, site: Site, caller: Caller) {
    let answer = service_fn(|request| {
        let answering = (site.0)(request, caller.clone());
        async move { Ok::<_, !>(answering.await) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(CONNECTION_TIMEOUT)
        .max_buf_size(REQUEST_BYTES_MAX)
        .keep_alive(false)
        // Probes such as `nc -N` close their sending side after the request.
        .half_close(true)
        .serve_connection(TokioIo::new(stream), answer)
        .await;
    if let Err(error) = served {
        debug!(%error, "a connection at the admin port ended early");
    }
}

pub(crate) fn full_response(
    status: StatusCode,
    kind: HeaderValue,
    text: impl Into<Bytes>,
) -> Response<ResponseBody> {
    response(status, kind, Full::new(text.into()).map_err(|never| match never {}))
}

pub(crate) fn response(
    status: StatusCode,
    kind: HeaderValue,
    body: impl Body<Data = Bytes, Error = io::Error> + Send + 'static,
) -> Response<ResponseBody> {
    let mut response = Response::new(body.boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    #[tokio::test]
    async fn a_client_that_closes_its_sending_side_gets_its_answer() {
        let (mut client, server) = duplex(1024);
        client
            .write_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n")
            .await
            .expect("it has room");
        client.shutdown().await.expect("it is open");
        let site = Site::new(|_, _| async {
            // Like a probe that waits for the replica's task.
            tokio::task::yield_now().await;
            full_response(StatusCode::OK, TEXT, "ok")
        });
        let timer = IdleTimer::new(CONNECTION_TIMEOUT);
        answer_all(
            server,
            site,
            Caller {
                address: [127, 0, 0, 1].into(),
                is_at_own_address: true,
                timer,
                admission: Admission::default(),
            },
        )
        .await;
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.expect("text");
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer:?}");
    }

    #[tokio::test]
    async fn idle_clients_make_room_for_a_probe_but_an_admitted_one_stays() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        // The first request is answered only together with the second.
        let both = Arc::new(tokio::sync::Barrier::new(2));
        let site = Site::new(move |_, caller| {
            caller.admission.grant();
            let both = both.clone();
            async move {
                both.wait().await;
                full_response(StatusCode::OK, TEXT, "ok")
            }
        });
        tokio::spawn(serve(listener, None, site, std::future::pending()));

        let ask = async || {
            let mut client = TcpStream::connect(address).await?;
            client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.map(|()| client)
        };
        let first = ask().await?;
        let mut idle = Vec::new();
        for _ in 0..2 * CONNECTIONS_MAX {
            idle.push(TcpStream::connect(address).await?);
        }

        // Behind the timeouts of the idle clients, the first one would have timed out too.
        for mut client in [first, ask().await?] {
            let mut answer = String::new();
            client.read_to_string(&mut answer).await?;
            assert!(answer.starts_with("HTTP/1.1 200"), "{answer:?}");
        }
        Ok(())
    }
}
