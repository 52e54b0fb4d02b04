//! Who belongs to the group, and how a client of the server changes that.

use crate::server::{MemberLine, MembersReport, Order};
use crate::store::Store;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;
use vsr_actor::{
    Handle,
    vsr_core::{ChangeError, HandOverError, Membership, Place, ReplicaId},
};

/// How long the replica's task may take to tell who is behind.
const PATIENCE: Duration = Duration::from_secs(1);

/// Where replicas listen for each other, as this one was told at its start.
pub(super) type Addresses = BTreeMap<ReplicaId, String>;

/// What one replica knows of the members.
pub(super) async fn report(replica: &Handle<Store>, addresses: &Addresses) -> MembersReport {
    // A replica that does not answer at once still has shown who the members are.
    let dump = timeout(PATIENCE, replica.dump()).await.ok().and_then(Result::ok);
    let behind = dump.map(|dump| dump.behind).unwrap_or_default();
    let (members, status) = (replica.members(), replica.status());
    let now = &members.now;
    let is_heard = |place: usize| status.protocol.peers >> place & 1 == 1;
    let line = |id: ReplicaId, role: &'static str, heard: bool| MemberLine {
        id: id.0.into(),
        role,
        address: address(now, addresses, id).unwrap_or_default(),
        heard,
        is_primary: id == status.protocol.primary && role == "voter",
        behind: behind
            .iter()
            .find(|(of, _)| *of == id && role != "outside")
            .map(|(_, operations)| *operations),
    };
    let roles = now.members.iter().map(|_| "voter").chain(now.learners.iter().map(|_| "learner"));
    let inside = now.everybody().zip(roles).enumerate().map(|(place, (it, role))| {
        let is_own = it.id == replica.id();
        line(it.id, role, is_own || is_heard(place))
    });
    let outside = members.outside.iter().map(|id| line(*id, "outside", true));
    MembersReport { epoch: now.epoch.0, settled: members.settled, members: inside.chain(outside).collect() }
}

fn address(now: &Membership, addresses: &Addresses, id: ReplicaId) -> Option<String> {
    stored_address(now, id).or_else(|| addresses.get(&id).cloned())
}

/// Returns the address that the group has for a replica. A group that was forced before its first change has empty ones.
pub(super) fn stored_address(now: &Membership, id: ReplicaId) -> Option<String> {
    now.place(id).map(|place| place.replicas.clone()).filter(|it| !it.is_empty())
}

pub(super) fn replica_id(id: u64) -> Result<ReplicaId, String> {
    u32::try_from(id)
        .map(ReplicaId)
        .map_err(|_| format!("ERR {id} is no replica: the numbers end before 2^32"))
}

/// Carries out the order on the members `now`, if this replica is the primary, and stores the addresses in `found` with it. The text of an error starts with its code.
pub(super) async fn execute(
    replica: &Handle<Store>,
    now: Membership,
    addresses: &Addresses,
    found: Addresses,
    order: Order,
) -> Result<(), String> {
    let id = replica_id;
    let change = found.into_iter().fold(now.change(), |change, (id, address)| change.at(id, address));
    let is_member = |id: ReplicaId| now.everybody().any(|it| it.id == id);
    let change = match order {
        Order::Join(_) => {
            return Err("ERR in dev mode only: elsewhere start a replica with --join".to_owned());
        }
        Order::Add { address, .. } if address.is_empty() && !addresses.is_empty() => {
            return Err("ERR say where it listens for the other replicas: VSR.ADD 3 10.0.0.4:7400".to_owned());
        }
        Order::Add { id: new, address } => {
            let new = id(new)?;
            if is_member(new) && replica.members().outside.contains(&new) {
                return Err(format!(
                    "ERR {new} is a member, and a new storage asks for its seat: VSR.REPLACE {0} {0}",
                    new.0
                ));
            }
            let moves =
                !address.is_empty() && self::address(&now, addresses, new).is_some_and(|it| it != address);
            if is_member(new) && moves {
                return Err(format!(
                    "ERR {new} is a member already: to say that it listens elsewhere, use VSR.MOVE"
                ));
            }
            change.learner(new, Place::from(address))
        }
        Order::Promote(who) => change.voter(id(who)?),
        Order::Remove(who) => change.without(id(who)?),
        Order::Replace { old, new } => change.instead_of(id(old)?, id(new)?),
        Order::Move { id: who, address } => {
            let who = id(who)?;
            if !is_member(who) {
                return Err(format!("ERR {who} is not a member: VSR.MEMBERS lists them"));
            }
            change.at(who, address)
        }
        Order::Lead(who) => {
            return match replica.hand_over(Some(id(who)?)).await {
                Ok(_) => Ok(()),
                Err(HandOverError::NotPrimary { primary }) => Err(ask(Some(primary))),
                Err(error) => Err(format!("ERR {error}")),
            };
        }
    };
    match replica.change(change).await {
        Ok(_) => Ok(()),
        Err(ChangeError::NotPrimary { primary }) => Err(ask(primary)),
        Err(error @ ChangeError::Unknown) => Err(format!("ERR UNKNOWNOUTCOME {}", &error)),
        Err(error) => Err(format!("ERR {}", &error)),
    }
}

pub(super) fn ask(primary: Option<ReplicaId>) -> String {
    match primary {
        Some(id) => format!("NOTPRIMARY give this command to {id}: it leads the group"),
        None => "NOTPRIMARY no replica leads the group at the moment: try again".to_owned(),
    }
}
