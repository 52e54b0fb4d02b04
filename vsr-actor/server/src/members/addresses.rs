//! Checks peer addresses before the group stores them. With a wrong address, all replicas look healthy until
//! a failover needs the missing connection.

use super::MemberChange;
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use vsr_actor::{Membership, ReplicaId, Tcp, TcpConfig, identify_for};

/// How long a command waits for a replica that was started just before it.
const START_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_millis(100);

pub(super) type Addresses = BTreeMap<ReplicaId, String>;

/// Returns the address that the group has for a replica. A group that was forced before its first change has
/// empty ones.
pub(super) fn stored_address(now: &Membership, id: ReplicaId) -> Option<String> {
    now.place(id).map(|place| place.replicas.clone()).filter(|it| !it.is_empty())
}

/// One replica's knowledge of the other replicas' addresses.
#[derive(Clone, Debug, Default)]
pub(super) struct Locator {
    /// From the flags.
    pub(super) configured: Addresses,
    /// The settings for the handshake that identifies another replica. With `None`, no address is checked.
    pub(super) asks_as: Option<TcpConfig>,
    pub(super) tcp: Option<Arc<Tcp>>,
}

impl Locator {
    /// Returns the addresses that the group should store together with this change: for members that have
    /// none, and for a new voter.
    ///
    /// # Errors
    /// The replica that the change is about does not answer at its address.
    pub(super) async fn addresses_for(
        &self,
        change: &MemberChange,
        now: &Membership,
    ) -> Result<Addresses, String> {
        let missing = now.everybody().filter(|it| stored_address(now, it.id).is_none());
        let mut found: Addresses = missing
            .filter_map(|it| Some((it.id, self.candidates(now, it.id).into_iter().next()?)))
            .collect();
        let is_voter = |id| now.members.iter().any(|it| it.id == id);
        let new_voter = match change {
            MemberChange::Add { id, address } | MemberChange::Move { id, address }
                if !address.is_empty() =>
            {
                self.check(ReplicaId(*id), address).await?;
                None
            }
            MemberChange::Replace { old, new } if old == new => Some(ReplicaId(*new)),
            MemberChange::Promote { id: new } | MemberChange::Replace { new, .. } => {
                Some(ReplicaId(*new)).filter(|id| !is_voter(*id))
            }
            _ => None,
        };
        // Without TCP the replicas find each other by id.
        if let Some(id) = new_voter.filter(|_| self.tcp.is_some()) {
            found.insert(id, self.find(now, id).await?);
        }
        Ok(found)
    }

    /// Where a replica may listen. Names that an operator gave come first, because they outlast an IP
    /// address.
    fn candidates(&self, now: &Membership, id: ReplicaId) -> Vec<String> {
        let peer =
            self.tcp.as_ref().and_then(|tcp| tcp.peers().into_iter().find(|peer| peer.id == id));
        let announced = peer.and_then(|peer| peer.listens_at).map(|address| address.to_string());
        let known = [stored_address(now, id), self.configured.get(&id).cloned(), announced];
        // A joiner's own entry is its `--listen`, which is often a wildcard that no other machine can dial.
        let can_be_dialled =
            |it: &String| !it.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_unspecified());
        let mut candidates: Vec<_> = known.into_iter().flatten().filter(can_be_dialled).collect();
        candidates.dedup();
        candidates
    }

    /// Returns the first known address at which the replica answers.
    async fn find(&self, now: &Membership, id: ReplicaId) -> Result<String, String> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let mut reason = None;
            for address in self.candidates(now, id) {
                match self.check(id, &address).await {
                    Ok(()) => return Ok(address),
                    Err(why) => reason = reason.or(Some(why)),
                }
            }
            if Instant::now() >= deadline {
                let reason = reason.unwrap_or_else(|| {
                    format!("no address is known for {id}: start it with --join")
                });
                let command = if now.everybody().any(|it| it.id == id) { "move" } else { "add" };
                return Err(format!(
                    "{reason}. If it is running, give its address with `members {command} {} HOST:PORT`, and \
                     repeat this command",
                    id.0
                ));
            }
            sleep(RETRY).await;
        }
    }

    async fn check(&self, id: ReplicaId, address: &str) -> Result<(), String> {
        let Some(mut asks_as) = self.asks_as.clone() else { return Ok(()) };
        if id == asks_as.id {
            if self.tcp.is_none() {
                return Ok(());
            }
            // A replica does not answer a caller that has its own id.
            asks_as.id = ReplicaId(!id.0);
        }
        match identify_for(address, &asks_as).await {
            Ok((cluster, found)) if cluster != asks_as.cluster && self.tcp.is_some() => {
                Err(format!(
                    "{found} of {cluster} listens at {address}, not {id} of {}",
                    asks_as.cluster
                ))
            }
            Ok((_, found)) if found == id => Ok(()),
            Ok((_, found)) => Err(format!("{found} listens at {address}, not {id}")),
            Err(error) => {
                Err(format!("{id} does not answer at {address}: start it there first ({error})"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vsr_actor::vsr_core::{Incarnation, Member};

    #[tokio::test]
    async fn missing_and_empty_addresses_are_filled_but_not_with_a_wildcard() {
        let ids = [0, 1, 2, 3].map(ReplicaId);
        let now = Membership {
            members: ids.map(|id| Member { id, incarnation: Incarnation(7) }).into(),
            places: vec![(ids[1], "".into()), (ids[3], "moved:7400".into())],
            ..Membership::default()
        };
        let flags = ["0.0.0.0:7400", "db-1:7400", "db-2:7400", "db-3:7400"].map(str::to_owned);
        let configured = ids.into_iter().zip(flags).collect();
        let locator = Locator { configured, ..Locator::default() };
        let found = locator
            .addresses_for(&MemberChange::Remove { id: 9 }, &now)
            .await
            .expect("a removal checks no address");
        assert_eq!(
            Vec::from_iter(found),
            [(ids[1], "db-1:7400".into()), (ids[2], "db-2:7400".into())]
        );
    }
}
