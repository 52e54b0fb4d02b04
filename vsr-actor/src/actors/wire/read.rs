//! The reads of the actor layer. They change nothing, and create no actor.

use super::{
    overview::{ActorOverview, StoredActor},
    search::{Rows, Search},
    stats::Stats,
};
use crate::actors::{
    model::{ActorId, Encoded, Failure, Position},
    state::{
        DeadLetter,
        effects::PendingEffect,
        events::{Batch, Filter},
    },
    workflow_data::status::WorkflowInfo,
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) enum Read {
    Nothing,
    Actor(ActorId),
    Keys {
        type_name: SmolStr,
        after: Option<SmolStr>,
    },
    /// Without a position, the batch is empty and ends at the latest position.
    Events {
        after: Option<Position>,
        filter: Filter,
    },
    Stats,
    DeadLetters {
        after: Option<u64>,
    },
    Effects {
        after: Option<Position>,
    },
    FailingEffects {
        after: Option<Position>,
    },
    Overview(ActorId),
    Workflow(ActorId),
    Workflows {
        type_name: SmolStr,
        after: Option<SmolStr>,
    },
    Search(Box<Search>),
    /// What is stored under a scoped idempotency key. Since format 7.
    Reply(SmolStr),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) enum ReadAnswer {
    Nothing,
    Actor(Option<StoredActor>, Position),
    Keys(Vec<String>),
    Events(Option<Batch>),
    Stats(Box<Stats>),
    DeadLetters(Vec<DeadLetter>),
    Effects(Vec<PendingEffect>),
    Overview(Box<ActorOverview>),
    Workflow(Option<Box<WorkflowInfo>>, Position),
    Workflows(Vec<WorkflowInfo>),
    Rows(Rows),
    Reply(Option<Result<Encoded, Failure>>),
}
