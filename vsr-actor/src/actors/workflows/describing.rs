//! Turns the arguments of an operation into what the journal needs, for plain workflows and for sagas.

use super::replay::{Reread, Signature, StepCode};
use crate::{
    actors::{
        effects::{Attempt, EffectError},
        model::{
            ActorId, Encoded, Failure, limits::check_key, losses::loses_value,
            summary::content_hash, value::encoded_checked, workflow::TURN,
        },
        workflow_data::{
            control::Command,
            journal::{Kind, MILLISECOND},
            stored::seed_of,
        },
    },
    util::mix,
};
use serde::{Serialize, de::DeserializeOwned};
use smol_str::{SmolStr, format_smolstr};
use std::{sync::Arc, time::Duration};

pub(super) fn step_signature(name: &'static str, hash: Option<u64>) -> Signature {
    assert!(name != TURN, "the name {TURN:?} is reserved: give the step another");
    Signature { kind: Kind::Step, name: SmolStr::new_static(name), hash }
}

pub(super) fn message_signature(kind: Kind, to: &ActorId, hash: Option<u64>) -> Signature {
    let key = if check_key(to.key()).is_ok() { to.key() } else { "" };
    Signature { kind, name: format_smolstr!("{} {key}", to.type_name()), hash }
}

pub(super) fn rehash<I: Serialize + DeserializeOwned>(recorded: &Encoded) -> Reread {
    Reread {
        hash: recorded.decode::<I>().ok().and_then(|input| content_hash(&input)),
        has_lost_field: loses_value::<I>(recorded),
    }
}

pub(super) fn child_seed(parent_seed: u64, child: &ActorId, number: u64) -> u64 {
    mix(mix(parent_seed ^ seed_of(child)) ^ number)
}

pub(super) fn erased<T, F>(
    code: impl FnOnce(Attempt) -> F + Clone + Send + Sync + 'static,
) -> StepCode
where
    T: Serialize + DeserializeOwned,
    F: Future<Output = Result<T, EffectError>> + Send + 'static,
{
    Arc::new(move |attempt| {
        let running = code.clone()(attempt);
        Box::pin(async move { Ok(encoded_checked(&running.await?).map_err(Into::into)) })
    })
}

pub(super) fn sending(to: ActorId, message: Result<Encoded, Failure>) -> Command {
    check_key(to.key())
        .and(message)
        .map_or_else(Command::Refused, |message| Command::Send(to, message))
}

pub(super) fn milliseconds(time: Duration) -> u64 {
    time.as_nanos().div_ceil(MILLISECOND.into()).try_into().unwrap_or(u64::MAX)
}
