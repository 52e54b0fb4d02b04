//! Reports and changes the membership for the `VSR` commands.

use crate::server::{MemberLine, MembersReport, Order};
use crate::store::Store;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;
use vsr_actor::{
    Handle,
    vsr_core::{ChangeError, HandOverError, Membership, Place, ReplicaId},
};

/// How long to wait for the replica's task to report the lag of each member.
const PATIENCE: Duration = Duration::from_secs(1);

/// The peer addresses that this replica was started with.
pub(super) type Addresses = BTreeMap<ReplicaId, String>;

/// Returns the membership, as one replica knows it.
pub(super) async fn report(replica: &Handle<Store>, addresses: &Addresses) -> MembersReport {
    // A busy replica has still published its membership, so only the lag is missing after a timeout.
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

/// Returns the address that the group has for a replica. A group that was forced before its first change has
/// empty ones.
pub(super) fn stored_address(now: &Membership, id: ReplicaId) -> Option<String> {
    now.place(id).map(|place| place.replicas.clone()).filter(|it| !it.is_empty())
}

pub(super) fn replica_id(id: u64) -> Result<ReplicaId, String> {
    u32::try_from(id)
        .map(ReplicaId)
        .map_err(|_| format!("ERR {id} is not a replica id: ids must be below 2^32"))
}

/// Carries out the order on the members `now`, if this replica is the primary, and stores the addresses in
/// `found` with it. The text of an error starts with its code.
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
            return Err("ERR VSR.JOIN works in dev mode only: start the new replica with --join".to_owned());
        }
        Order::Add { address, .. } if address.is_empty() && !addresses.is_empty() => {
            return Err(
                "ERR the peer address is missing: use, for example, VSR.ADD 3 10.0.0.4:7400".to_owned()
            );
        }
        Order::Add { id: new, address } => {
            let new = id(new)?;
            if is_member(new) && replica.members().outside.contains(&new) {
                return Err(format!(
                    "ERR {new} is already a member, and a replica with new storage is waiting to replace it: use VSR.REPLACE {0} {0}",
                    new.0
                ));
            }
            let moves =
                !address.is_empty() && self::address(&now, addresses, new).is_some_and(|it| it != address);
            if is_member(new) && moves {
                return Err(format!("ERR {new} is already a member: to change its address, use VSR.MOVE"));
            }
            change.learner(new, Place::from(address))
        }
        Order::Promote(who) => change.voter(id(who)?),
        Order::Remove(who) => change.without(id(who)?),
        Order::Replace { old, new } => change.instead_of(id(old)?, id(new)?),
        Order::Move { id: who, address } => {
            let who = id(who)?;
            if !is_member(who) {
                return Err(format!("ERR {who} is not a member: VSR.MEMBERS lists the members"));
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
        Some(id) => format!("NOTPRIMARY send this command to {id}: it is the primary"),
        None => "NOTPRIMARY the group has no primary at the moment: try again".to_owned(),
    }
}
