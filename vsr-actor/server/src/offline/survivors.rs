//! The safety check of `force`: probes every known address for a running replica of the group.
//!
//! One running replica is enough to refuse. It may belong to a serving group that is missing from the forced
//! replica's record, and its log cannot be compared while it runs. Only a replica that reports an empty
//! directory is harmless.

use super::{OfflineError, names, print};
use crate::settings::Peer;
use std::{collections::BTreeSet, fmt};
use tokio::task::JoinSet;
use vsr_actor::{
    ConnectionError, HandshakeError, Inspection, PeerSecurity, Probe, ReplicaId, TcpConfig, probe,
    vsr_core::{Member, Membership},
};

/// The other replicas of a group, and the addresses at which they may run.
pub(super) struct Survivors {
    /// The record's membership, then the later ones from the log.
    memberships: Vec<Membership>,
    is_voter: bool,
    addresses: BTreeSet<String>,
    assumed_lost: Vec<String>,
    config: TcpConfig,
}

/// What was found at an address.
enum Finding {
    /// Nothing that could belong to the group, with the reason.
    Absent(String),
    Empty(ReplicaId),
    /// A replica on the storage that the record lists.
    Member(ReplicaId),
    /// A replica of the cluster that the record does not account for.
    Unlisted(ReplicaId),
    /// Something accepts connections, but does not identify itself.
    Unknown(HandshakeError),
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent(reason) => f.write_str(reason),
            Self::Empty(id) => {
                write!(f, "{id} runs on an empty directory; restart it with --join after the force")
            }
            Self::Member(id) => write!(f, "{id} answers, and is a member of the group"),
            Self::Unlisted(id) => write!(f, "{id} answers, and may belong to a group that serves"),
            Self::Unknown(error) => {
                write!(f, "a process accepts connections, but does not identify itself ({error})")
            }
        }
    }
}

impl Survivors {
    /// Collects addresses from the flags, the record and the log, because any of them may be outdated.
    pub(super) fn new(
        found: &Inspection,
        peers: &[Peer],
        join: &[String],
        assumed_lost: Vec<String>,
        security: Option<PeerSecurity>,
    ) -> Result<Self, OfflineError> {
        let record = &found.record;
        let memberships: Vec<_> =
            record.membership.iter().cloned().chain(found.later_memberships()).collect();
        let stored =
            memberships.iter().flat_map(|it| &it.places).map(|(id, place)| (*id, &place.replicas));
        let given = peers.iter().map(|peer| (peer.id, &peer.address));
        let known: Vec<_> =
            stored.chain(given).filter(|(_, address)| !address.is_empty()).collect();
        let mut config = TcpConfig::new(record.replica, []);
        (config.cluster, config.group, config.security) =
            (record.cluster, Some(record.group), security);
        let own = Member { id: record.replica, incarnation: record.incarnation };
        let survivors = Self {
            is_voter: record.membership.as_ref().is_some_and(|it| it.members.contains(&own)),
            addresses: known.iter().map(|(_, address)| *address).chain(join).cloned().collect(),
            memberships: memberships.clone(),
            assumed_lost,
            config,
        };
        let mut ids = survivors.other_voters();
        ids.retain(|id| known.iter().all(|(of, _)| of != id));
        if ids.is_empty() { Ok(survivors) } else { Err(OfflineError::Unasked { ids }) }
    }

    /// Returns the other replicas that are voters, or may have become voters.
    pub(super) fn other_voters(&self) -> Vec<ReplicaId> {
        let voters: BTreeSet<_> =
            self.memberships.iter().flat_map(|it| &it.members).map(|it| it.id).collect();
        voters.into_iter().filter(|id| *id != self.config.id).collect()
    }

    /// Returns whether the replica is a working group without any other.
    pub(super) fn is_alone(&self) -> bool {
        self.is_voter && self.other_voters().is_empty()
    }

    /// Probes all addresses concurrently and prints the results. Fails if the group may still run at any of
    /// them.
    pub(super) async fn check(&self) -> Result<(), OfflineError> {
        let mut questions = JoinSet::new();
        for address in self.addresses.iter().cloned() {
            let config = self.config.clone();
            questions.spawn(async move { (probe(&address, &config).await, address) });
        }
        let answers = questions.join_all().await.into_iter();
        let mut answers: Vec<_> =
            answers.map(|(found, address)| (self.classify(found), address)).collect();
        answers.sort_by(|(_, one), (_, other)| one.cmp(other));
        for (answer, address) in &answers {
            print(&format!("{address}: {answer}\n"));
        }
        self.decide(answers)
    }

    fn classify(&self, found: Result<Probe, ConnectionError>) -> Finding {
        match found {
            Ok(Probe { cluster, replica, .. }) if cluster != self.config.cluster => {
                Finding::Absent(format!("{replica} of another cluster answers ({cluster})"))
            }
            Ok(Probe { replica, is_empty: true, .. }) => Finding::Empty(replica),
            Ok(Probe { replica: id, incarnation, .. }) => {
                let is_listed = |incarnation| {
                    self.memberships.iter().any(|it| it.lists(Member { id, incarnation }))
                };
                if incarnation.is_some_and(is_listed) {
                    Finding::Member(id)
                } else {
                    Finding::Unlisted(id)
                }
            }
            // Even an answer that looks like another protocol may be a TLS error of a replica.
            Err(ConnectionError::Handshake { error, .. }) => Finding::Unknown(error),
            Err(error) => Finding::Absent(format!("no answer ({error})")),
        }
    }

    fn decide(&self, answers: Vec<(Finding, String)>) -> Result<(), OfflineError> {
        let (mut members, mut running, mut unknown) = (BTreeSet::new(), Vec::new(), None);
        for (answer, address) in answers {
            match answer {
                Finding::Member(id) => {
                    members.insert(id);
                    running.push(Peer { id, address });
                }
                Finding::Unlisted(id) => running.push(Peer { id, address }),
                Finding::Unknown(error) if !self.assumed_lost.contains(&address) => {
                    unknown.get_or_insert(OfflineError::Unidentified { address, error });
                }
                Finding::Absent(_) | Finding::Empty(_) | Finding::Unknown(_) => {}
            }
        }
        let has_majority = |membership: &Membership| {
            let is_here =
                |it: &&Member| members.contains(&it.id) || self.is_voter && it.id == self.config.id;
            membership.members.iter().filter(is_here).count() > membership.members.len() / 2
        };
        if !members.is_empty() && self.memberships.iter().all(has_majority) {
            return Err(OfflineError::Alive { ids: members.into_iter().collect() });
        }
        if running.is_empty() {
            unknown.map_or(Ok(()), Err)
        } else {
            Err(OfflineError::Running { replicas: running })
        }
    }
}

/// `R1 at 10.0.0.2:7400 and R2 at 10.0.0.3:7400`.
pub(super) fn located(replicas: &[Peer]) -> String {
    names(&replicas.iter().map(|it| format!("{} at {}", it.id, it.address)).collect::<Vec<_>>())
}
