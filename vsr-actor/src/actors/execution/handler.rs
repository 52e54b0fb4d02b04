//! Runs one handler, and checks that nothing is lost when its actor is read and written.

use crate::{
    actors::{
        Actor, ActorContext, Failure,
        ask::Extra,
        limits::at_most,
        outputs::Output,
        reads::catalog::list_entries,
        state::record::ActorRecord,
        summary::content_hash,
        types::{Call, Delivery, Failed, Source, check_active, upgraded},
        value::{Loss, decode, decode_whole, encode_checked, encode_stored, encoded_checked},
    },
    codec::{Ignored, lost_field, with_unknown_fields},
    util::panics::caught,
};

pub(in crate::actors) fn handle<A: Actor>(
    call: Call<'_>,
    record: &mut ActorRecord<'_>,
    Delivery { message, version, source, indexes }: Delivery<'_>,
) -> Result<(), Failed> {
    let (active, limits) = (call.commit.version, call.limits);
    let is_request = matches!(source, Source::Caller(_));
    let (extra, message) = if is_request { (None, message) } else { Extra::split(message) };
    let handled = caught(|| {
        let message = match source {
            Source::Caller(_) => {
                let message = decode_call::<A>(message)?;
                check_active(A::introduced_in(&message).max(A::SINCE), active)?;
                message
            }
            Source::Stored(writer) => {
                let (message, loss) = decode_whole::<A::Message>(message)?;
                if let Some(Loss { field, .. }) = loss {
                    if writer >= version {
                        return Err(Failure::unknown_field::<A::Message>(&field, writer));
                    }
                    call.outputs.dropped_field = Some(field);
                }
                message
            }
        };
        let (stored, writer, size_before) = (record.state, record.writer(), record.bytes());
        let (mut actor, known) = match record.exists().then(|| decode_whole::<A>(stored)).transpose()? {
            Some((actor, loss)) => {
                if let Some(loss) = loss.as_ref().filter(|_| writer <= version) {
                    call.outputs.dropped_field = Some(loss.field.clone());
                }
                let known = loss.map(|it| judge::<A>(it, record, active, version)).transpose()?;
                (upgraded(actor, record.version, active), known.flatten())
            }
            None => (A::default(), None),
        };
        let mut cx = ActorContext::new(call);
        cx.is_request = is_request;
        if let Some(Extra::Answer(answer)) = &extra {
            cx.answer = Some(answer.clone());
        }
        let content_before =
            matches!(extra, Some(Extra::AskIfChanged { .. })).then(|| content_hash(&actor)).flatten();
        let replied = actor.handle_commit(&mut cx, message);
        #[cfg(feature = "inject")]
        crate::actors::inject::may_panic();
        let Call { outputs, timer, commit, sender, actor: id, .. } = cx.call;
        outputs.failure.take().map_or(Ok(()), Err)?;
        let has_changed = || {
            content_before.is_none()
                || content_before != content_hash(&actor)
                || outputs.deletes
                || !outputs.list.is_empty()
        };
        if let Source::Caller(reply) = source {
            encode_checked(&replied, reply)?;
            at_most("state_bytes_max", reply.len() as u64, limits.state_bytes_max)?;
        } else if let (Some(then), Some(asker)) =
            (extra.as_ref().and_then(|extra| extra.then(has_changed())), sender)
        {
            let reply = encoded_checked(&replied)?;
            at_most("message_bytes_max", reply.len() as u64, limits.message_bytes_max)?;
            outputs.list.push(Output::Send(asker.clone(), Extra::Answer(Ok(reply)).with(then)));
        }
        if outputs.deletes {
            return Ok(());
        }
        record.carried_from = known.as_ref().map(|_| record.carried_from.unwrap_or(writer));
        record.set_writer(version);
        timer.into_iter().for_each(|fired| outputs.defer_timers(fired, commit.timestamp));
        record.change_timers(&outputs.list);
        at_most("timers_max", record.timers.len() as u64, limits.timers_max)?;
        let copy = encode_stored(&actor, &mut outputs.bytes)?;
        if !indexes.is_empty() {
            // The entries must still be right once this binary's version is active, which writes nothing.
            let copy = caught(|| upgraded(copy, active, version));
            list_entries(
                indexes,
                id,
                copy.as_ref().map(|it| it as _).map_err(String::as_str),
                &mut outputs.entries,
            );
        }
        if let Some(carried) = known.and_then(|known| with_unknown_fields(&outputs.bytes, stored, &known)) {
            outputs.bytes = carried;
        }
        // An actor that is already above the limit may stay as it is, and shrink.
        let size = record.bytes() - stored.len() as u64 + outputs.bytes.len() as u64;
        if size > size_before && !outputs.limits_own_size {
            at_most("state_bytes_max", size, limits.state_bytes_max)
        } else {
            Ok(())
        }
    });
    Ok(handled.map_err(Failed::panicked)??)
}

/// A workflow stores its input and its signals, so it refuses those that it would not store whole.
fn decode_call<A: Actor>(bytes: &[u8]) -> Result<A::Message, Failure> {
    match A::IS_WORKFLOW.then(|| decode_whole(bytes)) {
        Some(Ok((message, None))) => Ok(message),
        Some(Ok((_, Some(Loss { field, .. })))) => Err(Failure::unencodable::<A::Message>(format!(
            "the primary does not know its field `{field}`, and would lose it. Repeat the call after the deploy, or let it \
             wait with `Workflow::introduced_in`"
        ))),
        _ => decode(bytes).map_err(|error| Failure::unencodable::<A::Message>(error.why)),
    }
}

/// Decides about a stored field that this binary does not know. Returns the known part of the actor if the
/// other fields must stay in the record.
///
/// Only a higher version than the one that wrote the field may drop it, and only once there is no way back.
fn judge<A: Actor>(
    Loss { field, known }: Loss,
    record: &ActorRecord<'_>,
    active: u32,
    version: u32,
) -> Result<Option<Vec<u8>>, Failure> {
    let (stored, writer) = (record.state, record.writer());
    let source = record.carried_from.filter(|_| writer <= version).unwrap_or(writer);
    if source < version {
        // Until then, the active version may know the field, however long ago it was written.
        if version == active {
            return Ok(None);
        }
        let is_whole = |carried: Vec<u8>| {
            lost_field(stored, &carried, Ignored::Something).is_none() && decode::<A>(&carried).is_ok()
        };
        if with_unknown_fields(&known, stored, &known).is_some_and(is_whole) {
            return Ok(Some(known));
        }
    }
    Err(Failure::unknown_field::<A>(&field, source))
}
