//! Brings a replay up to date with its journal.

use super::run_code;
use crate::{
    ErrorChain,
    actors::{
        client::connection::wrong_answer,
        effects::{function::Unfinished, shared::Shared},
        model::{ActorError, ActorId},
        wire::read::{Read, ReadAnswer},
        workflow_data::stored::Stored,
        workflows::replay::Replay,
    },
};

/// Feeds the entries that an effect carries, or else the stored journal. Returns `None` if the workflow has ended.
pub(super) async fn follow(
    shared: &Shared,
    actor: &ActorId,
    run: u64,
    replay: &mut Replay,
    from: u64,
    entries: &[u8],
) -> Result<Option<Result<(), String>>, Unfinished> {
    match run_code(actor, || replay.follow(from as usize, entries)) {
        Ok(false) => catch_up(shared, actor, run, replay).await,
        fed => Ok(Some(fed.map(drop))),
    }
}

/// Feeds the rest of the stored journal. Returns `None` if the workflow has ended.
pub(super) async fn catch_up(
    shared: &Shared,
    actor: &ActorId,
    run: u64,
    replay: &mut Replay,
) -> Result<Option<Result<(), String>>, Unfinished> {
    let stored = read_stored(shared, actor).await.map_err(|error| {
        Unfinished::Unable(format!("cannot read the journal: {}", ErrorChain(&error)))
    })?;
    let Some(stored) = stored else { return Ok(None) };
    if stored.progress.run != run || !stored.progress.is_unfinished() {
        return Ok(None);
    }

    replay.log_from(stored.progress.seen, stored.safeguards.trace);
    Ok(Some(run_code(actor, || replay.follow(0, &stored.journal).map(drop))))
}

async fn read_stored(shared: &Shared, actor: &ActorId) -> Result<Option<Stored>, ActorError> {
    match shared.connection.read(Read::Actor(actor.clone())).await? {
        ReadAnswer::Actor(Some(found), _) => Ok(Some(found.state.decode()?)),
        ReadAnswer::Actor(None, _) => Ok(None),
        _ => Err(wrong_answer()),
    }
}
