//! Snapshots are written on a background thread, whose errors reach the replica.

use std::{
    io,
    sync::{Arc, Mutex, mpsc},
};
use vsr_replica::{Config, Frozen, ReplicaBuilder, ReplicaError, ReplicaId, prelude::*};

/// What a snapshot does when it is written out.
type Write = dyn Fn() -> io::Result<()> + Send + Sync;

/// Adds, and writes its snapshots as the test says.
#[derive(Clone)]
struct Adder {
    total: i64,
    write: Arc<Write>,
}

impl Adder {
    fn new(write: impl Fn() -> io::Result<()> + Send + Sync + 'static) -> Self {
        Self { total: 0, write: Arc::new(write) }
    }
}

impl Snapshot for Adder {
    fn snapshot(&self) -> Frozen {
        let Self { total, write } = self.clone();
        Frozen::new(move |to| {
            write()?;
            to.write_all(&total.to_le_bytes())
        })
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes)?;
        self.total = i64::from_le_bytes(bytes);
        Ok(())
    }
}

impl StateMachine for Adder {
    type Operation = i64;
    type Reply = i64;

    fn handle_commit(&mut self, _commit: &Commit, add: i64) -> i64 {
        self.total += add;
        self.total
    }
}

fn config() -> Config {
    let mut config = Config::default();
    config.limits.snapshot_interval_ops = 4;
    config.limits.log_keep_ops = 0;
    config
}

#[tokio::test(start_paused = true)]
async fn commits_continue_while_a_snapshot_is_written() {
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let adder = Adder::new(move || {
        // Until the test lets go, and at once ever after.
        let _ = released.lock().map(|released| released.recv());
        Ok(())
    });
    let id = ReplicaId(0);
    let replica =
        ReplicaBuilder::new(id, [id], adder).config(config()).start().await.expect("it starts");
    let client = replica.client();
    for n in 1..=20 {
        assert_eq!(client.request(1).await, Ok(n));
    }
    assert_eq!(replica.status().protocol.snapshot.0, 0, "the first is still being written");
    drop(release);
    let mut watch = replica.watch_status();
    let mut status = watch.latest();
    while status.protocol.snapshot.0 == 0 {
        status = watch.next().await.expect("it runs");
    }
    assert_eq!(status.protocol.snapshot.0, 4, "it is that of the moment it was frozen");
    replica.shutdown().await.expect("nothing went wrong");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_cannot_be_written_stops_the_replica_and_says_why() {
    let panics = Adder::new(|| panic!("no paper"));
    let fails = Adder::new(|| Err(io::Error::other("no room")));
    for (adder, wanted) in [(panics, "no paper"), (fails, "no room")] {
        let id = ReplicaId(0);
        let replica =
            ReplicaBuilder::new(id, [id], adder).config(config()).start().await.expect("it starts");
        let client = replica.client();
        while client.request(1).await.is_ok() {}
        let joined = replica.join().await;
        let Err(ReplicaError::Callback { callback: "snapshot", reason }) = joined else {
            panic!("{joined:?}")
        };
        assert!(reason.contains(wanted), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_gone_does_not_wait_for_its_snapshot() {
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let adder = Adder::new(move || {
        let _ = released.lock().map(|released| released.recv());
        Ok(())
    });
    let id = ReplicaId(0);
    let replica =
        ReplicaBuilder::new(id, [id], adder).config(config()).start().await.expect("it starts");
    for _ in 0..8 {
        replica.client().request(1).await.expect("it runs");
    }
    replica.shutdown().await.expect("it does not wait");
    drop(release);
}

/// A process ends when its blocking threads have, and a state may take minutes to be written out.
#[tokio::test(start_paused = true)]
async fn a_shutdown_cancels_the_snapshot_in_progress() {
    /// Waits for the test, and tells whether it could write anything then.
    struct Long(Arc<Mutex<mpsc::Receiver<()>>>, mpsc::Sender<bool>);

    impl Snapshot for Long {
        fn snapshot(&self) -> Frozen {
            let (released, tell) = (self.0.clone(), self.1.clone());
            Frozen::new(move |to| {
                let _ = released.lock().map(|released| released.recv());
                let written = to.write_all(b"the state");
                tell.send(written.is_ok()).map_err(io::Error::other)?;
                written
            })
        }

        fn restore(&mut self, _from: &mut dyn io::Read) -> io::Result<()> {
            Ok(())
        }
    }

    impl StateMachine for Long {
        type Operation = ();
        type Reply = ();

        fn handle_commit(&mut self, _commit: &Commit, (): ()) {}
    }

    let ((release, released), (tell, told)) = (mpsc::channel(), mpsc::channel());
    let long = Long(Arc::new(Mutex::new(released)), tell);
    let id = ReplicaId(0);
    let replica =
        ReplicaBuilder::new(id, [id], long).config(config()).start().await.expect("it starts");
    for _ in 0..4 {
        replica.client().request(()).await.expect("it runs");
    }
    replica.shutdown().await.expect("it does not wait");
    drop(release);
    assert_eq!(told.recv(), Ok(false), "the state is written for nobody");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_far_behind_receives_the_snapshot_in_chunks() {
    let mut config = config();
    config.limits.transfer_bytes_max = 100;
    let adder = Adder::new(|| Ok(()));
    let cluster = Cluster::builder(3, move || adder.clone()).config(config).seed(5).start().await;
    let cluster = cluster.expect("the configuration is valid");
    let client = cluster.client();
    client.request(1).await.expect("the group is healthy");
    let away = cluster.ids().iter().copied().find(|id| *id != ReplicaId(0)).expect("a backup");
    cluster.crash(away).await.expect("it runs");
    for n in 2..=40 {
        assert_eq!(client.request(1).await, Ok(n));
    }
    cluster.restart(away).await.expect("it starts");
    cluster.await_convergence().await.expect("the group is healthy");
    let status = cluster.handle(away).expect("it was started").status().protocol;
    assert!(status.applied.0 > 40 && status.snapshot.0 > 0, "{status:?}");
    cluster.shutdown().await.expect("nothing went wrong");
}
