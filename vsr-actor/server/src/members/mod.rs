//! Lists and changes the members of a group.

mod addresses;
mod change;
mod report;

pub(crate) use change::UNKNOWN_CHANGE;
pub use change::{MemberChange, MembersError};
pub use report::{MemberLine, MembersReport, state};

use crate::replica::AnyReplica;
use addresses::{Addresses, Locator, stored_address};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::timeout;
use vsr_actor::{
    Handle, Membership, Place, ReplicaId, StateMachine, StatusName, Tcp, TcpConfig,
    actors::ActorSystem,
};

/// How long to wait for the replica's task to report the lag of each member.
const PATIENCE: Duration = Duration::from_secs(1);

/// Lists and changes the members of a group through one replica. Unlike [`Handle::change`], it also checks
/// and stores the members' addresses.
#[derive(Clone, Debug)]
pub struct Roster {
    pub(crate) replica: AnyReplica,
    locator: Locator,
    /// Carries out all commands for actors. A session for each would evict those of the application's clients.
    pub(crate) operators: Arc<OnceLock<ActorSystem>>,
}

impl Roster {
    /// Creates a roster that knows no addresses, as in a [`Cluster`](vsr_actor::Cluster). For a replica of a
    /// server, use [`Running::roster`](crate::Running::roster).
    #[must_use]
    pub fn new<M: StateMachine>(replica: Handle<M>) -> Self {
        Self::of(Arc::new(replica))
    }

    pub(crate) fn of(replica: AnyReplica) -> Self {
        Self { replica, locator: Locator::default(), operators: Arc::default() }
    }

    /// Adds the configured peer addresses. The group passes them on to replicas that join later.
    #[must_use]
    pub fn at(mut self, addresses: impl IntoIterator<Item = (ReplicaId, String)>) -> Self {
        // A forced group may list members with empty addresses.
        self.locator
            .configured
            .extend(addresses.into_iter().filter(|(_, address)| !address.is_empty()));
        self
    }

    /// Checks that a replica answers at an address before the group stores it. `config` should be that of the
    /// local replica, including its credentials.
    #[must_use]
    pub fn asking_as(mut self, config: TcpConfig) -> Self {
        self.locator.asks_as = Some(config);
        self
    }

    /// Sets the replica's transport, which knows where connected replicas listen.
    pub(crate) fn over(mut self, tcp: Arc<Tcp>) -> Self {
        self.locator.tcp = Some(tcp);
        self
    }

    /// Returns the address that the group has stored for a member, or else the configured one.
    pub(crate) fn address(&self, now: &Membership, id: ReplicaId) -> Option<String> {
        stored_address(now, id).or_else(|| self.locator.configured.get(&id).cloned())
    }

    /// Returns the members, as this replica knows them.
    pub async fn report(&self) -> MembersReport {
        let replica = &self.replica;
        // A busy replica has still published its membership, so only the lag is missing after a timeout.
        let dump = timeout(PATIENCE, replica.dump()).await.ok().and_then(Result::ok);
        let behind = dump.map(|dump| dump.behind).unwrap_or_default();
        let (members, status) = (replica.members(), replica.status());
        let now = &members.now;
        let is_heard = |place: usize| status.protocol.peers >> place & 1 == 1;
        let line = |id: ReplicaId, role: &'static str, heard: bool| MemberLine {
            id: id.0.into(),
            role,
            address: self.address(now, id).unwrap_or_default(),
            heard,
            is_primary: id == status.protocol.primary && role == "voter",
            behind: behind
                .iter()
                .find(|(of, _)| *of == id && role != "outside")
                .map(|(_, operations)| *operations),
        };
        let roles =
            now.members.iter().map(|_| "voter").chain(now.learners.iter().map(|_| "learner"));
        let inside = now.everybody().zip(roles).enumerate().map(|(place, (it, role))| {
            let is_own = it.id == replica.id();
            line(it.id, role, is_own || is_heard(place))
        });
        let outside = members.outside.iter().map(|id| line(*id, "outside", true));
        MembersReport {
            epoch: now.epoch.0,
            settled: members.settled,
            members: inside.chain(outside).collect(),
        }
    }

    /// Makes a change, if this replica is the primary. Returns once a majority of the new members has adopted
    /// it.
    ///
    /// # Errors
    /// See [`MembersError`].
    pub async fn change(&self, change: MemberChange) -> Result<(), MembersError> {
        if !matches!(change, MemberChange::Lead { .. }) {
            self.check_primary()?;
        }
        let now = self.replica.members().now;
        let found =
            self.locator.addresses_for(&change, &now).await.map_err(MembersError::Refused)?;
        self.execute(change, &now, found).await
    }

    /// Makes a change for the command `members`, and returns the line to print. Operators take `done` as
    /// permission to switch a machine off, so a mistyped id must get another answer.
    pub(crate) async fn command(&self, change: MemberChange) -> Result<String, MembersError> {
        let now = self.replica.members().now;
        let leaving = match change {
            MemberChange::Remove { id } => Some(ReplicaId(id)),
            // The protocol refuses to replace an unknown id, unless the new one votes already.
            MemberChange::Replace { old, new } if now.members.iter().any(|it| it.id.0 == new) => {
                Some(ReplicaId(old))
            }
            _ => None,
        };
        if let Some(id) = leaving.filter(|id| !is_member(&now, *id)) {
            self.check_primary()?;
            // The command may be a repetition. An empty change waits until the earlier one is complete.
            self.replica.change(now.change()).await?;
            if !is_member(&self.replica.members().now, id) {
                return Ok(format!("{id} is not a member: nothing changed\n"));
            }
        }
        self.change(change).await.map(|()| "done\n".to_owned())
    }

    pub(crate) fn check_primary(&self) -> Result<(), MembersError> {
        let protocol = self.replica.status().protocol;
        if protocol.primary != protocol.replica && protocol.status == StatusName::Normal {
            return Err(MembersError::NotPrimary(protocol.primary));
        }
        Ok(())
    }

    /// Makes the change to the members `now`, and stores the addresses in `found` with it.
    async fn execute(
        &self,
        change: MemberChange,
        now: &Membership,
        found: Addresses,
    ) -> Result<(), MembersError> {
        let steps =
            found.into_iter().fold(now.change(), |steps, (id, address)| steps.at(id, address));
        let steps = match change {
            MemberChange::Add { id, address } => {
                self.check_addition(now, ReplicaId(id), &address).map_err(MembersError::Refused)?;
                steps.learner(ReplicaId(id), Place::from(address))
            }
            MemberChange::Promote { id } => steps.voter(ReplicaId(id)),
            MemberChange::Remove { id } => steps.without(ReplicaId(id)),
            MemberChange::Replace { old, new } => steps.instead_of(ReplicaId(old), ReplicaId(new)),
            MemberChange::Move { id, .. } if !is_member(now, ReplicaId(id)) => {
                let reason =
                    format!("{} is not a member: `members list` lists the members", ReplicaId(id));
                return Err(MembersError::Refused(reason));
            }
            MemberChange::Move { id, address } => steps.at(ReplicaId(id), address),
            MemberChange::Lead { id } => return Ok(self.replica.hand_over(ReplicaId(id)).await?),
        };
        Ok(self.replica.change(steps).await?)
    }

    fn check_addition(&self, now: &Membership, id: ReplicaId, address: &str) -> Result<(), String> {
        if address.is_empty() && !self.locator.configured.is_empty() {
            return Err(
                "the peer address is missing: use, for example, `members add 3 10.0.0.4:7400`"
                    .into(),
            );
        }
        if !is_member(now, id) {
            return Ok(());
        }
        if self.replica.members().outside.contains(&id) {
            return Err(format!(
                "{id} is already a member, and a replica with new storage is waiting to replace it: use \
                 `members replace {0} {0}`",
                id.0
            ));
        }
        if !address.is_empty() && self.address(now, id).is_some_and(|it| it != address) {
            return Err(format!(
                "{id} is already a member: to change its address, use `members move`"
            ));
        }
        Ok(())
    }
}

fn is_member(now: &Membership, id: ReplicaId) -> bool {
    now.everybody().any(|it| it.id == id)
}
