//! `--auto-replace`: gives a replica that has lost its directory its old place again.
//!
//! This is a policy on top of the protocol, in two halves that exchange no messages of their own.
//!
//! A replica with an empty directory first tries to found its group. That needs all members to be empty, so
//! it succeeds only at the very first start. If any member knows a group, the protocol stops the attempt, and
//! the replica starts again as one that asks to join. It leaves a marker file in its directory, so that it
//! does not try to found the group again after a restart.
//!
//! The primary does what an operator would do: `members replace` with the same id twice. The protocol refuses
//! that unless the other voters are a healthy majority. The checks here are for what the protocol cannot
//! know: whether the old process is really gone.

use crate::{
    Program,
    members::{MemberChange, Roster},
    replica::AnyReplica,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use vsr_actor::{
    AddressBook as _, Config, DnsAddresses, ReplicaError, ReplicaId, Tcp, TcpConnection,
    vsr_core::StopReason,
};

/// How many heartbeat timeouts the conditions must hold. The protocol forgets a request to join after as
/// many, so a request that is left then comes from the process at the member's address.
const PATIENCE_TIMEOUTS: u32 = 4;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until a replica that tries to found a group is bound to one, or has stopped. Returns whether it
/// stopped because its group exists already.
pub(super) async fn finds_group(replica: &AnyReplica) -> bool {
    // The gateway refuses requests until this returns, so it must not lag behind the replica's readiness.
    let mut members = replica.watch_members();
    while members.latest().now.members.is_empty() && members.next().await.is_some() {}

    // A replica that was bound before it stopped is part of a conflict that needs an operator.
    replica.members().now.members.is_empty()
        && matches!(
            replica.join().await,
            Err(ReplicaError::Fenced(
                StopReason::StrangeIncarnation { .. }
                    | StopReason::Removed { .. }
                    | StopReason::BootstrapConflict { .. },
            ))
        )
}

/// A replica that asks to join.
#[derive(Default)]
struct Applicant {
    /// Since when nothing has spoken against admitting it.
    eligible_since: Option<Instant>,
    /// The last reason for waiting that was logged.
    logged: String,
}

/// Admits the replacements of members whenever this replica is the primary. Runs until dropped.
pub(super) async fn admit_replacements(
    program: Program,
    roster: Roster,
    tcp: Arc<Tcp>,
    config: Config,
) {
    let mut applicants = BTreeMap::<ReplicaId, Applicant>::new();
    loop {
        sleep(config.heartbeat_interval).await;
        let status = roster.replica.status();
        let leads = status.protocol.is_primary && status.is_ready();
        let outside = if leads { roster.replica.members().outside } else { Vec::new() };
        applicants.retain(|id, _| outside.contains(id));
        for id in outside {
            let applicant = applicants.entry(id).or_default();
            let outcome = match check(&roster, &tcp, id).await {
                Ok(()) => {
                    let since = applicant.eligible_since.get_or_insert_with(Instant::now);
                    if since.elapsed() < config.heartbeat_timeout * PATIENCE_TIMEOUTS {
                        continue;
                    }
                    let change = MemberChange::Replace { old: id.0, new: id.0 };
                    roster.change(change).await.map_err(|error| error.to_string())
                }
                Err(reason) => Err(reason),
            };
            applicant.eligible_since = None;
            match outcome {
                Ok(()) => {
                    info!("--auto-replace: {id} has taken its old place with an empty directory")
                }
                Err(reason) if reason != applicant.logged => {
                    warn!("--auto-replace does not admit {id} yet: {}", program.message(&reason));
                    applicant.logged = reason;
                }
                Err(_) => {}
            }
        }
    }
}

/// Returns why the replica that asks to join as `id` may not replace the member with that id.
async fn check(roster: &Roster, tcp: &Tcp, id: ReplicaId) -> Result<(), String> {
    let now = roster.replica.members().now;
    let Some(place) = now.everybody().position(|member| member.id == id) else {
        return Err(
            "it is not a member, so it has no place to take: add it with `members add`".into()
        );
    };
    if roster.replica.status().protocol.peers >> place & 1 == 1 {
        return Err(
            "the member with this id still answers: if two processes have the id, stop one".into(),
        );
    }
    let by_hand = format!("if the member's disk is lost, run `members replace {0} {0}`", id.0);
    let address =
        roster.address(&now, id).ok_or(format!("the member's address is unknown; {by_hand}"))?;
    // Two processes cannot listen at one address, so this rules out a member that is only slow or restarting.
    let resolved =
        timeout(LOOKUP_TIMEOUT, DnsAddresses::new([(id, address.clone())]).address(id)).await;
    let resolved =
        resolved.ok().and_then(Result::ok).ok_or(format!("{address} cannot be resolved"))?;
    let peer = tcp.peers().into_iter().find(|peer| peer.id == id);
    let peer = peer.filter(|peer| matches!(peer.connection, TcpConnection::Connected { .. }));
    match peer.and_then(|peer| peer.listens_at) {
        Some(at)
            if resolved
                .iter()
                .any(|it| it.port() == at.port() && it.ip() == at.ip().to_canonical()) =>
        {
            Ok(())
        }
        Some(at) => {
            Err(format!("it listens at {at}, but the member's address is {address}; {by_hand}"))
        }
        None => Err("it is not connected".into()),
    }
}
