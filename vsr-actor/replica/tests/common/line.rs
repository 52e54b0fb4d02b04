//! A client's line, which has a bandwidth and a delay.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex, split},
    sync::mpsc,
    time::{Instant, sleep_until},
};

const PACKET_BYTES: usize = 16 << 10;

/// All connections over a line share its bandwidth.
#[derive(Clone)]
pub(crate) struct Line {
    pub(crate) up: Arc<Direction>,
    pub(crate) down: Arc<Direction>,
}

pub(crate) struct Direction {
    bytes_per_second: u64,
    delay: Duration,
    busy_until: Mutex<Instant>,
    carried: AtomicUsize,
}

impl Line {
    pub(crate) fn new(megabits: u64, round_trip: Duration) -> Self {
        let direction = || {
            let (bytes_per_second, busy_until) = (megabits * 125_000, Mutex::new(Instant::now()));
            Arc::new(Direction {
                bytes_per_second,
                delay: round_trip / 2,
                busy_until,
                carried: 0.into(),
            })
        };
        Self { up: direction(), down: direction() }
    }

    /// Returns the client's end of a connection that leads over this line to `far`.
    pub(crate) fn extend(&self, far: DuplexStream) -> DuplexStream {
        let (ours, near) = duplex(1 << 16);
        let ((from_client, to_client), (from_port, to_port)) = (split(near), split(far));
        tokio::spawn(self.up.clone().carry(from_client, to_port));
        tokio::spawn(self.down.clone().carry(from_port, to_client));
        ours
    }

    /// Returns the bytes that have passed in both directions.
    pub(crate) fn carried(&self) -> usize {
        self.up.carried.load(Ordering::Relaxed) + self.down.carried.load(Ordering::Relaxed)
    }
}

impl Direction {
    async fn carry(
        self: Arc<Self>,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) {
        let (sender, mut in_flight) = mpsc::channel(1024);
        let send = async move {
            let mut packet = vec![0; PACKET_BYTES];
            while let Ok(count @ 1..) = from.read(&mut packet).await {
                let sent = {
                    let mut busy_until = self.busy_until.lock().unwrap();
                    let nanos = count as u64 * 1_000_000_000 / self.bytes_per_second;
                    *busy_until = Instant::now().max(*busy_until) + Duration::from_nanos(nanos);
                    *busy_until
                };
                // Timers count whole milliseconds, which would limit a fast line.
                if sent > Instant::now() + Duration::from_millis(2) {
                    sleep_until(sent).await;
                }
                self.carried.fetch_add(count, Ordering::Relaxed);
                if sender.send((sent + self.delay, packet[..count].to_vec())).await.is_err() {
                    return;
                }
            }
        };
        let deliver = async move {
            while let Some((arrival, packet)) = in_flight.recv().await {
                sleep_until(arrival).await;
                to.write_all(&packet).await?;
            }
            to.shutdown().await
        };
        let _ = tokio::join!(biased; send, deliver);
    }
}
