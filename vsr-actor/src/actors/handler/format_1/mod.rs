//! Runs one handler. Limits count the [size](Summary::size) of a value, because its bytes differ between
//! replicas.
//!
//! These are the rules of format 1, so no decision here may ever change.

pub(in crate::actors) mod encoding;

use super::{
    context::ActorContext,
    failed::Failed,
    loading::upgraded,
    types::{AnyMessage, Call, Format1Reply, stored},
};
use crate::{
    actors::{
        model::{Actor, limits::at_most, summary::Summary},
        state::record::ActorRecord,
    },
    util::caught,
};
use encoding::{check_size, encode, encode_checked};

pub(in crate::actors) fn handle<A: Actor>(
    call: Call<'_>,
    record: &mut ActorRecord<'_>,
    message: AnyMessage,
    reply: Option<&mut Format1Reply>,
) -> Result<(), Failed> {
    let message = message.into_inner::<A>();
    let stored = record.exists().then(|| stored::<A>(record));
    let version = call.commit.version;
    let limits = call.limits;

    let handled = caught(|| {
        let mut actor =
            stored.map_or_else(A::default, |actor| upgraded(actor, record.version, version));
        let mut cx = ActorContext::new(call);
        let replied = actor.handle_commit(&mut cx, message);
        #[cfg(feature = "inject")]
        super::journal::may_panic(0);

        let outputs = cx.call.outputs;
        if let Some(failure) = outputs.failure.take() {
            return Err(failure);
        }
        if let Some(reply) = reply {
            encode(&replied, &mut reply.bytes)?;
            reply.summary = Summary::of(&replied)?;
            at_most("state_bytes_max", reply.summary.size, limits.state_bytes_max)?;
        }
        if outputs.deletes {
            return Ok(());
        }

        record.change_timers(&outputs.list, None);
        at_most("timers_max", record.timers.len() as u64, limits.timers_max)?;

        encode_checked(&actor, &mut outputs.bytes)?;
        // In format 1, the note of a timer is the size of its message.
        let timers = record.timers.iter().map(|timer| timer.note + timer.name.len() as u64).sum();
        check_size(&actor, outputs.bytes.len(), timers, "state_bytes_max", limits.state_bytes_max)
    });
    Ok(handled.map_err(Failed::panicked)??)
}
