//! Sagas and plain workflows that invoke transactions, and undo them with others.

use crate::{
    actors::{Ticket, Transact},
    observations::Observation,
    script::Reply,
    stage::Stage,
};
use vsr_actor::actors::{
    prelude::*,
    workflows::{saga::*, *},
};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Trip {
    pub(crate) is_saga: bool,
    pub(crate) legs: Vec<Leg>,
    /// Whether it fails even if all legs succeed.
    pub(crate) gives_up: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Leg {
    pub(crate) key: String,
    pub(crate) work: Ticket,
    pub(crate) undo: Ticket,
}

impl Workflow for Trip {
    const NAME: &str = "trip";
    type Signal = ();
    type Output = ();
}

pub(crate) async fn run_trip(trip: Trip, cx: WorkflowContext<Trip>) -> Result<(), WorkflowError> {
    if trip.is_saga { cx.saga(trip, as_saga).await } else { as_plain_workflow(trip, cx).await }
}

async fn as_saga(trip: Trip, mut cx: Saga<Trip>) -> Result<(), Aborted> {
    for Leg { key, work, undo } in trip.legs {
        let call = invoke(&key, Transact { ticket: work });
        let hash = cx.undoable(call, move |_| invoke(key, Transact { ticket: undo })).await?;
        observe(work, Ok(hash));
    }
    if trip.gives_up { cx.abort("given up") } else { Ok(()) }
}

#[expect(deprecated, reason = "undo actions must keep working")]
async fn as_plain_workflow(trip: Trip, cx: WorkflowContext<Trip>) -> Result<(), WorkflowError> {
    for Leg { key, work, undo } in trip.legs {
        let call = cx.invoke(&key, Transact { ticket: work });
        let reply = call.undo(&cx, move |cx, _| cx.invoke(key, Transact { ticket: undo })).await?;
        observe(work, reply.clone());
        reply?;
    }
    if trip.gives_up { Err("given up".into()) } else { Ok(()) }
}

fn observe(ticket: Ticket, reply: Reply) {
    Stage::of(ticket).observe(Observation::Reply(ticket.script, reply));
}
