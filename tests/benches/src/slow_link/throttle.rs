//! A TCP proxy whose connections share one rate, as those of a primary share its uplink.

use std::{io, net::Ipv4Addr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::Mutex,
    time::{Instant, sleep, sleep_until},
};

/// Connections take turns of this size.
const TURN_BYTES: usize = 32 << 10;
/// A timer that fires late must not waste the link, so it may make up for this much.
const CREDIT: Duration = Duration::from_millis(5);

/// Its tasks end with the runtime.
#[derive(Clone)]
pub(super) struct Throttle {
    megabits: u64,
    wire: Arc<Mutex<Wire>>,
}

struct Wire {
    free_at: Instant,
    carried_bytes: u64,
}

impl Throttle {
    pub(super) fn new(megabits: u64) -> Self {
        let wire = Wire { free_at: Instant::now(), carried_bytes: 0 };
        Self { megabits, wire: Arc::new(Mutex::new(wire)) }
    }

    pub(super) fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_nanos(bytes * 8000 / self.megabits)
    }

    pub(super) async fn carried_megabytes(&self) -> f64 {
        self.wire.lock().await.carried_bytes as f64 / 1e6
    }

    /// Passes nothing on for a while, and loses nothing.
    pub(super) async fn stall(&self, duration: Duration) {
        let _wire = self.wire.lock().await;
        sleep(duration).await;
    }

    /// Passes the connections of one local port on to another.
    pub(super) async fn forward(&self, from: u16, to: u16) -> io::Result<()> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, from)).await?;
        let throttle = self.clone();
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(throttle.clone().connect(caller, to));
            }
        });
        Ok(())
    }

    async fn connect(self, mut caller: TcpStream, port: u16) -> io::Result<()> {
        let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        caller.set_nodelay(true)?;
        server.set_nodelay(true)?;

        let (from_caller, to_caller) = caller.split();
        let (from_server, to_server) = server.split();
        tokio::try_join!(self.copy(from_caller, to_server), self.copy(from_server, to_caller))?;
        Ok(())
    }

    async fn copy(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let mut buffer = vec![0; TURN_BYTES];
        loop {
            let length = from.read(&mut buffer).await?;
            if length == 0 {
                return to.shutdown().await;
            }

            self.carry(length as u64).await;
            to.write_all(&buffer[..length]).await?;
        }
    }

    async fn carry(&self, bytes: u64) {
        let mut wire = self.wire.lock().await;
        let now = Instant::now();
        wire.carried_bytes += bytes;
        wire.free_at = wire.free_at.max(now - CREDIT) + self.time_for(bytes);

        if wire.free_at > now {
            sleep_until(wire.free_at).await;
        }
    }
}
