//! The connection loop of the admin port and the gateway.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::sleep,
};
use tracing::warn;

/// The pause after `accept` fails, for example because the process is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A limited number of connections that a port treats alike. Dropping the pool closes them.
pub(crate) struct Pool<Kind> {
    kind: Kind,
    capacity: usize,
    pub(crate) tasks: JoinSet<()>,
}

impl<Kind> Pool<Kind> {
    pub(crate) fn new(kind: Kind, capacity: usize) -> Self {
        Self { kind, capacity, tasks: JoinSet::new() }
    }

    fn has_room(&self) -> bool {
        self.tasks.len() < self.capacity
    }
}

/// Spawns `serve` for each connection, in the first pool that has room. While all pools are full, clients
/// wait in the listener's backlog. `location` names the port in the log, as in "at the gateway".
///
/// Returns when `stop` completes. Open connections stay in their pools, for the caller to drain or close.
pub(crate) async fn accept_until<Kind: Copy, Serving>(
    listener: &TcpListener,
    location: &str,
    pools: &mut [&mut Pool<Kind>],
    stop: impl Future,
    serve: impl Fn(TcpStream, Kind) -> Serving,
) where
    Serving: Future<Output = ()> + Send + 'static,
{
    let mut stop = pin!(stop);
    let mut is_failing = false;

    loop {
        let has_room = pools.iter().any(|pool| pool.has_room());
        let accepted = tokio::select! {
            // Reap before accepting, so that closed connections do not count against a limit.
            biased;
            _ = &mut stop => return,
            () = reap_one(pools) => continue,
            accepted = listener.accept(), if has_room => accepted,
        };

        match accepted {
            Ok((stream, _)) => {
                is_failing = false;
                let pool = pools
                    .iter_mut()
                    .find(|pool| pool.has_room())
                    .expect("only this loop adds tasks");
                pool.tasks.spawn(serve(stream, pool.kind));
            }
            Err(error) => {
                if !is_failing {
                    warn!(%error, "cannot accept connections {location}; retrying");
                }
                is_failing = true;
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Waits until a connection has ended, and removes it from its pool.
async fn reap_one<Kind>(pools: &mut [&mut Pool<Kind>]) {
    poll_fn(|context| {
        for pool in pools.iter_mut() {
            if let Poll::Ready(Some(_)) = pool.tasks.poll_join_next(context) {
                return Poll::Ready(());
            }
        }
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        time::timeout,
    };

    /// Tells the client its pool, and waits until it disconnects.
    async fn greet(mut stream: TcpStream, pool: u8) {
        _ = stream.write_u8(pool).await;
        _ = stream.read_u8().await;
    }

    #[tokio::test]
    async fn pools_fill_in_order_and_further_clients_wait_for_room() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let mut first = TcpStream::connect(address).await?;
        let mut second = TcpStream::connect(address).await?;
        let mut third = TcpStream::connect(address).await?;

        let clients = async {
            assert_eq!(first.read_u8().await.ok(), Some(1));
            assert_eq!(second.read_u8().await.ok(), Some(2));
            assert!(timeout(Duration::from_millis(50), third.read_u8()).await.is_err());

            drop(second);
            assert_eq!(third.read_u8().await.ok(), Some(2));
        };
        let pools = &mut [&mut Pool::new(1, 1), &mut Pool::new(2, 1)];
        timeout(
            Duration::from_secs(60),
            accept_until(&listener, "in a test", pools, clients, greet),
        )
        .await?;

        assert!(pools.iter().all(|pool| pool.tasks.len() == 1), "the stop closes no connection");
        Ok(())
    }
}
