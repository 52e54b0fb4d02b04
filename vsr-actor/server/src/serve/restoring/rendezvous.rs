//! Lets servers without data find out whether all of them wait for the same restore.
//!
//! A waiting server runs no replica. It only listens at its peer address, with the fingerprint of its settings in place
//! of the group id. A handshake compares group ids, so it tells whether a peer waits too, and with which settings.

use super::refused;
use crate::{
    serve::{
        ServeError,
        waiting::{self, Waiting},
    },
    settings::{Options, Peer},
};
use tokio::net::TcpListener;
use vsr_actor::{
    ConnectionError, DnsAddresses, HandshakeError, PeerRefusal, Probe, Tcp, TcpConfig,
    identify_for, probe, vsr_core::GroupId,
};

/// Marks the group id of a waiting server.
const WAITING: u64 = 0x7e57 << 48;
const FINGERPRINT_MASK: u64 = (1 << 48) - 1;

#[derive(PartialEq)]
pub(super) enum Outcome {
    /// All peers wait for this server to restore.
    Agreed,
    GroupExists,
}

/// What answers at the address of a peer.
enum Finding {
    Agrees,
    Disagrees,
    Member,
    /// Why the restore cannot begin yet.
    Obstacle(String),
}

/// The peers see this server as waiting until it is dropped.
pub(super) struct Rendezvous<'a> {
    options: &'a Options,
    config: TcpConfig,
    _transport: Tcp,
}

impl<'a> Rendezvous<'a> {
    pub(super) fn open(
        options: &'a Options,
        fingerprint: u64,
        peers: &TcpListener,
    ) -> Result<Self, ServeError> {
        let mut config = options.tcp([]);
        config.group = Some(GroupId(WAITING | fingerprint & FINGERPRINT_MASK));

        let listener = waiting::duplicate(peers, &options.listen, "the other replicas", "listen")?;
        let no_addresses = DnsAddresses::new(Vec::<(_, String)>::new());
        let transport = Tcp::listen(listener, config.clone(), no_addresses)?;
        Ok(Self { options, config, _transport: transport })
    }

    pub(super) async fn wait(
        &self,
        is_founder: bool,
        waiting: &Waiting,
    ) -> Result<Outcome, ServeError> {
        loop {
            let mut obstacles = Vec::new();
            let mut disagreeing = None;
            for peer in self.options.others() {
                match self.examine(peer).await {
                    Finding::Member => return Ok(Outcome::GroupExists),
                    Finding::Agrees => {}
                    Finding::Disagrees => disagreeing = Some(peer),
                    Finding::Obstacle(obstacle) => {
                        obstacles.push(format!("{} at {} {obstacle}", peer.id, peer.address))
                    }
                }
            }

            match disagreeing {
                Some(peer) => return Err(disagreement(peer)),
                None if !obstacles.is_empty() => waiting
                    .say(format!("the restore waits for all servers: {}", obstacles.join("; "))),
                None if is_founder => return Ok(Outcome::Agreed),
                None => waiting
                    .say(format!("waiting for {} to restore the data", self.options.peers[0].id)),
            }
            waiting.pause().await;
        }
    }

    async fn examine(&self, peer: &Peer) -> Finding {
        let error = match identify_for(&peer.address, &self.config).await {
            Ok((_, id)) if id == peer.id => return Finding::Agrees,
            Ok((_, id)) => return Finding::Obstacle(format!("answers as {id}")),
            Err(error) => error,
        };

        match refused_group(&error) {
            Some(GroupId(id)) if id & !FINGERPRINT_MASK == WAITING => Finding::Disagrees,
            Some(_) => self.examine_replica(peer).await,
            None => Finding::Obstacle(format!("does not answer ({error})")),
        }
    }

    async fn examine_replica(&self, peer: &Peer) -> Finding {
        Finding::Obstacle(match probe(&peer.address, &self.options.tcp([])).await {
            Ok(Probe { cluster, .. }) if cluster != self.config.cluster => {
                format!("belongs to {cluster}, and this server to {}", self.config.cluster)
            }
            Ok(Probe { is_empty: true, .. }) => {
                "has no data, but does not wait for a restore: restart it with the same --restore-from".into()
            }
            Ok(Probe { incarnation: Some(_), .. }) => return Finding::Member,
            Ok(_) => "has not said yet whether it has data".into(),
            Err(error) => format!("does not answer ({error})"),
        })
    }
}

/// Returns the group id of a peer that has refused this server's.
fn refused_group(error: &ConnectionError) -> Option<GroupId> {
    let ConnectionError::Handshake { error: HandshakeError::Refused { refusal, .. }, .. } = error
    else {
        return None;
    };
    if let PeerRefusal::Group { wanted, .. } = refusal { *wanted } else { None }
}

fn disagreement(peer: &Peer) -> ServeError {
    refused(format!(
        "{} at {} waits for another restore, so nothing was restored. Give all servers the same --restore-from, \
         --restore-until, --cluster-id and peers, and start them again",
        peer.id, peer.address
    ))
}
