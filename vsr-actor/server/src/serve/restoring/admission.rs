//! Makes the other servers voters of a restored group, as an operator would with `members add` and `members promote`.
//!
//! Each step follows from the current members, so it continues after any restart.

use super::{progress, source::leave_trace};
use crate::{
    admin::ProcessState,
    machine::App,
    members::{MemberChange, MembersError, Roster},
    settings::{Options, Peer},
};
use tokio::time::sleep;
use tracing::{info, warn};
use vsr_actor::Members;

/// Returns once all peers vote. The server is not ready until then.
pub(in crate::serve) async fn admit_peers(
    app: &App,
    options: &Options,
    roster: &Roster,
    state: &ProcessState,
) {
    leave_trace(app, options);

    while let Some(step) = next_step(options, &roster.replica.members()) {
        let outcome = match step {
            Step::Change(change) => make(roster, options, change).await,
            Step::WaitFor(peer) => {
                Err(format!("{} at {} has not asked to join yet", peer.id, peer.address))
            }
        };
        if let Err(obstacle) = outcome {
            state.show_unfinished_restore(Some(app.program.message(&obstacle)));
            sleep(options.config.heartbeat_interval).await;
        }
    }

    if let Err(error) = progress::finish(&options.data) {
        warn!("the restore is complete, but: {}", app.program.error_message(&error));
    }
    state.show_unfinished_restore(None);

    let advice = if app.program.actors.is_some() {
        ". `recovery` says what is held, and how to continue"
    } else {
        ""
    };
    info!("the restored group is complete{}", app.program.message(advice));
}

enum Step<'a> {
    Change(MemberChange),
    WaitFor(&'a Peer),
}

/// All become learners before any votes, so that the group does not depend on a server that still copies the data.
fn next_step<'a>(options: &'a Options, members: &Members) -> Option<Step<'a>> {
    let now = &members.now;
    let is_member = |peer: &Peer| now.everybody().any(|member| member.id == peer.id);
    let is_voter = |peer: &Peer| now.members.iter().any(|member| member.id == peer.id);
    let first_without_vote = options.others().find(|peer| !is_voter(peer))?;

    if let Some(peer) = options.others().find(|peer| members.outside.contains(&peer.id)) {
        let id = peer.id.0;
        return Some(Step::Change(if is_member(peer) {
            // It has lost its directory again.
            MemberChange::Replace { old: id, new: id }
        } else {
            MemberChange::Add { id, address: peer.address.clone() }
        }));
    }

    Some(match options.others().find(|peer| !is_member(peer)) {
        Some(missing) => Step::WaitFor(missing),
        None => Step::Change(MemberChange::Promote { id: first_without_vote.id.0 }),
    })
}

async fn make(roster: &Roster, options: &Options, change: MemberChange) -> Result<(), String> {
    let outcome = match roster.change(change.clone()).await {
        // Only this server knows that the restore is unfinished.
        Err(MembersError::NotPrimary(_)) => {
            roster.change(MemberChange::Lead { id: options.id.0 }).await
        }
        outcome => outcome,
    };
    outcome.map_err(|error| format!("cannot {change} yet: {error}"))
}
