//! The members that `--peer` names, and the default cluster id.

use crate::sockets::check_address;
use serde::Deserialize;
use std::{
    fmt,
    hash::{BuildHasher as _, RandomState},
    str::FromStr,
};
use vsr_actor::{ReplicaId, vsr_core::ClusterId};

/// A member of the group and its address, written as `0=127.0.0.1:7400`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct Peer {
    /// The replica id.
    pub id: ReplicaId,
    /// A host name or IP address, and a port.
    pub address: String,
}

/// The error for an invalid value of `--peer`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a peer such as `0=127.0.0.1:7400`: {what}")]
#[non_exhaustive]
pub struct PeerError {
    /// The invalid value.
    pub text: String,
    /// What is wrong with it.
    pub what: &'static str,
}

impl FromStr for Peer {
    type Err = PeerError;

    fn from_str(text: &str) -> Result<Self, PeerError> {
        let wrong = |what| PeerError { text: text.to_owned(), what };
        if text.contains(',') {
            return Err(wrong("it contains a comma, but must be a single peer"));
        }
        let (id, address) = text.split_once('=').ok_or_else(|| wrong("there is no `=`"))?;
        let id = id.parse().map_err(|_| wrong("the id before `=` is not a number"))?;
        check_address(address).map_err(wrong)?;
        Ok(Self { id: ReplicaId(id), address: address.to_owned() })
    }
}

impl TryFrom<String> for Peer {
    type Error = PeerError;

    fn try_from(text: String) -> Result<Self, PeerError> {
        text.parse()
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.id.0, self.address)
    }
}

/// Returns the default cluster id: a hash of the peer list, so that replicas with different lists do not form
/// a group. It has 32 bits, to be easy to type.
pub(crate) fn cluster_of(peers: &[Peer]) -> ClusterId {
    let mut sorted: Vec<_> = peers.iter().map(ToString::to_string).collect();
    sorted.sort_unstable();
    ClusterId(xxhash_rust::xxh3::xxh3_64(sorted.join("\n").as_bytes()) >> 32)
}

/// Returns a new cluster id for a restored group whose peers have the default id `usual`.
///
/// Its upper half is random, so that no two restores give the same one. Its lower half is `usual`, so that a server
/// with those peers can tell that the directory is meant for it.
pub(crate) fn random_cluster_for(usual: ClusterId) -> ClusterId {
    let random = RandomState::new().hash_one(usual.0) >> 33;
    ClusterId(random.max(1) << 32 | usual.0)
}

/// Returns whether [`random_cluster_for`] may have made `cluster` from `usual`.
pub(crate) fn is_cluster_for(cluster: ClusterId, usual: ClusterId) -> bool {
    cluster.0 & u64::from(u32::MAX) == usual.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_has_a_number_a_host_and_a_port() {
        for text in ["0=127.0.0.1:7400", "12=db-12.example.org:1", "3=[::1]:7403"] {
            assert_eq!(text.parse::<Peer>().expect(text).to_string(), text);
        }
        for text in [
            "127.0.0.1:7400",
            "x=h:1",
            "-1=h:1",
            "0=h",
            "0=:7400",
            "0=h:0",
            "0=h:70000",
            "0=h:x",
            "0= h:1",
        ] {
            let error = text.parse::<Peer>().expect_err(text).to_string();
            assert!(error.contains(text) && error.contains("0=127.0.0.1:7400"), "{error}");
        }
    }

    #[test]
    fn the_cluster_is_that_of_the_list_in_any_order() {
        let peers = |texts: &[&str]| {
            texts.iter().map(|text| text.parse().expect(text)).collect::<Vec<Peer>>()
        };
        let cluster = cluster_of(&peers(&["0=a:1", "1=b:1", "2=c:1"]));
        assert_eq!(cluster, cluster_of(&peers(&["2=c:1", "0=a:1", "1=b:1"])));
        assert_ne!(cluster, cluster_of(&peers(&["0=a:1", "1=b:1", "2=c:2"])));
        assert_ne!(cluster, cluster_of(&peers(&["0=a:1", "1=b:1"])));
        // It is in every message and file of a group: another way to compute it is another cluster.
        assert_eq!(cluster, ClusterId(1_799_563_571));
    }
}
