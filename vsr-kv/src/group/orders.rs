//! Carries out the `VSR` commands that change the members. The text of each error starts with its code.

use crate::{error_message, server::Order};
use vsr_server::members::{MemberChange, MembersError, Roster};

pub(super) fn replica_id(id: u64) -> Result<u32, String> {
    u32::try_from(id).map_err(|_| format!("ERR {id} is not a replica id: ids must be below 2^32"))
}

pub(super) async fn execute(roster: &Roster, order: Order) -> Result<(), String> {
    let change = match order {
        Order::Join(_) => {
            return Err(
                "ERR VSR.JOIN works in dev mode only: start the new replica with --join".to_owned()
            );
        }
        Order::Add { id, address } => MemberChange::Add { id: replica_id(id)?, address },
        Order::Promote(id) => MemberChange::Promote { id: replica_id(id)? },
        Order::Remove(id) => MemberChange::Remove { id: replica_id(id)? },
        Order::Replace { old, new } => {
            MemberChange::Replace { old: replica_id(old)?, new: replica_id(new)? }
        }
        Order::Move { id, address } => MemberChange::Move { id: replica_id(id)?, address },
        Order::Lead(id) => MemberChange::Lead { id: replica_id(id)? },
    };
    roster.change(change).await.map_err(|error| reply(&error))
}

pub(super) fn reply(error: &MembersError) -> String {
    let code = match error {
        MembersError::NotPrimary(_) | MembersError::NoPrimary => "NOTPRIMARY",
        MembersError::Unknown => "ERR UNKNOWNOUTCOME",
        _ => "ERR",
    };
    format!("{code} {}", error_message(error))
}
