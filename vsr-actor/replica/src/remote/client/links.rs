//! Keeps one connection to each address that the directory wants.

use super::{
    connection::{self, DecodeReply},
    directory::{Address, Directory},
    turns::{Turn, take_turn},
};
use crate::{
    ClientConfig, ClientSecurity,
    observe::ClientEvent,
    remote::{
        frames::{Reader, TIMEOUT, Writer, split},
        security::{Protected, Stream},
        wire::{CloseReason, Hello, MESSAGE_BYTES_MAX, ToClient, ToPort, VERSION, Welcome},
    },
    util::{panics::caught_future, tasks::Work},
};
use std::{collections::BTreeMap, io, pin::Pin, sync::Arc};
use tokio::{
    select,
    sync::mpsc,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};

pub(super) type Dialing = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

/// The reads that may wait for one connection.
const READS_MAX: usize = 1024;

pub(super) struct Links<R> {
    pub(super) directory: Directory<R>,
    pub(super) dial: Box<dyn Fn(&Address) -> Dialing + Send + Sync>,
    pub(super) security: ClientSecurity,
    pub(super) hello: Hello,
    pub(super) config: ClientConfig,
    pub(super) decode: DecodeReply<R>,
}

impl<R: Send + 'static> Links<R> {
    /// Runs until the client and all its tickets are dropped.
    pub(super) async fn run(self: Arc<Self>) {
        let telemetry = &self.directory.telemetry;
        let report = |reason| telemetry.report(&ClientEvent::CertificatesUnusable { reason });
        select! {
            biased;
            () = self.directory.endpoints.closed() => {}
            never = self.security.keep_renewed(false, report) => match never {},
            () = self.follow_directory() => {}
            () = self.probe_when_stalled() => {}
        }
    }

    /// Behind a load balancer, a new connection is the only way to another replica.
    async fn probe_when_stalled(self: &Arc<Self>) {
        let mut extra = JoinSet::new();
        let mut stalls = 0;
        loop {
            self.directory.session.stalled.notified().await;
            while extra.try_join_next().is_some() {}
            let seeds = self.directory.seeds_to_probe();
            stalls += 1;
            if let Some(seed) = seeds.get(stalls % seeds.len().max(1)).cloned() {
                let links = self.clone();
                let probe: Work = Box::pin(async move {
                    // It waits only until the next probe is due, so that probes do not pile up.
                    if let Ok(turn) = timeout(links.config.retry_max, take_turn(&seed)).await {
                        let _ = caught_future(links.connect_and_serve(&seed, turn, true)).await;
                    }
                });
                extra.spawn(probe);
                sleep(self.config.retry_max).await;
            }
        }
    }

    async fn follow_directory(self: &Arc<Self>) {
        let (mut tasks, mut links) = (JoinSet::new(), BTreeMap::<Address, AbortHandle>::new());
        loop {
            let wanted = self.directory.wanted();
            links.retain(|address, link| {
                if !wanted.contains(address) {
                    link.abort();
                }
                wanted.contains(address)
            });
            for address in wanted {
                links.entry(address).or_insert_with_key(|address| {
                    let link: Work = Box::pin(self.clone().stay_connected(address.clone()));
                    tasks.spawn(link)
                });
            }
            while tasks.try_join_next().is_some() {}
            self.directory.addresses_changed.notified().await;
        }
    }

    async fn stay_connected(self: Arc<Self>, address: Address) {
        let mut backoff = self.config.backoff();
        loop {
            let turn = take_turn(&address).await;
            let began = Instant::now();
            let served = caught_future(self.connect_and_serve(&address, turn, false)).await;
            match served.unwrap_or_else(|panic| {
                Err(CloseReason::temporary(format!("the transport panicked: {panic}")))
            }) {
                Ok(CloseReason { reason, .. }) => {
                    let address = address.to_string();
                    self.directory.telemetry.report(&ClientEvent::Disconnected { address, reason });
                    if began.elapsed() > self.config.retry_max {
                        backoff.reset();
                    }
                }
                Err(failure) => self.directory.failed(&address, failure),
            }
            sleep(backoff.wait()).await;
            backoff.grow();
        }
    }

    /// Returns why the connection ended, or as the error why it could not be established. A probe is kept only
    /// if it reaches a replica to which there is no connection yet.
    async fn connect_and_serve(
        &self,
        address: &Address,
        turn: Turn,
        is_probe: bool,
    ) -> Result<CloseReason, CloseReason> {
        let too_slow = |_| CloseReason::temporary(format!("no handshake within {TIMEOUT:?}"));
        let (reader, writer, welcome, renewed) =
            timeout(TIMEOUT, self.handshake(address)).await.map_err(too_slow)??;
        drop(turn);

        if is_probe && self.directory.is_connected_to(welcome.replica) {
            return Err(CloseReason::temporary("the client is already connected to this replica"));
        }
        let ((requests, ready), (reads, jobs)) = (mpsc::channel(1), mpsc::channel(READS_MAX));
        let entry = self.directory.open(address, &welcome, (requests, reads))?;
        let connected =
            ClientEvent::Connected { address: address.to_string(), replica: welcome.replica };
        self.directory.telemetry.report(&connected);
        let serving = connection::serve(
            reader,
            writer,
            (ready, jobs),
            &welcome,
            &self.directory,
            &entry,
            self.decode,
        );
        Ok(select! {
            biased;
            () = entry.outdated.cancelled() => CloseReason::temporary("another group has replaced the replica's"),
            () = renewed => CloseReason::temporary("the client has new certificates"),
            failure = serving => failure,
        })
    }

    async fn handshake(
        &self,
        address: &Address,
    ) -> Result<(Reader, Writer, Welcome, Work), CloseReason> {
        let stream = (self.dial)(address)
            .await
            .map_err(|error| CloseReason::temporary(error.to_string()))?;
        let Protected { stream, proof, renewed } = self.security.protect(stream, false).await?;
        let (mut reader, mut writer) = split(stream, TIMEOUT);
        // A port that has refused the client may have closed already, so its answer is read in any case.
        let written = writer.begin(&ToPort::Hello(Box::new(self.hello.clone()))).await;
        let version = reader.preamble("server").await?;
        match reader.next(MESSAGE_BYTES_MAX).await? {
            (ToClient::Goodbye(failure), _) => Err(failure),
            (ToClient::Welcome(welcome), _) if version == VERSION && welcome.window > 0 => {
                // A learned address is often an IP address, which the certificate need not have.
                let mut addresses = vec![address.to_string()];
                addresses.extend(self.directory.seeds().iter().map(Address::to_string));
                written.and_then(|()| proof.check(&addresses, welcome.cluster, welcome.replica))?;
                Ok((reader, writer, *welcome, renewed))
            }
            _ => Err(CloseReason::refusal("the server's handshake is not valid")),
        }
    }
}
