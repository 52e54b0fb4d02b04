//! Generates values of the type that the mock of a step returns.

use crate::{
    actors::{
        model::{Encoded, value::encoded_checked},
        workflow_data::journal::{ERR_PREFIX, is_err},
    },
    codec,
};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, Error as _},
};

/// Each function returns `None` if the type has no such value.
#[derive(Clone, Copy)]
pub(super) struct AnswerType {
    pub(super) any_success: fn() -> Option<Encoded>,
    pub(super) any_refusal: fn() -> Option<Encoded>,
    pub(super) refusal_with: fn(&Encoded) -> Option<Encoded>,
}

impl AnswerType {
    pub(super) fn of<T: Serialize + DeserializeOwned>() -> Self {
        Self {
            any_success: sample::<T, false>,
            any_refusal: sample::<T, true>,
            refusal_with: |reason| {
                let answer = Encoded([ERR_PREFIX, reason].concat().into());
                encoded_checked(&answer.decode::<T>().ok()?).ok().filter(|answer| is_err(answer))
            },
        }
    }
}

fn sample<T: Serialize + DeserializeOwned, const IS_ERR: bool>() -> Option<Encoded> {
    let Only::<T, IS_ERR>(answer) = codec::sample()?;
    encoded_checked(&answer).ok()
}

/// Fails to decode the other kind of answer, so that the generator continues until it has this kind.
struct Only<T, const IS_ERR: bool>(T);

impl<'de, T: Serialize + DeserializeOwned, const IS_ERR: bool> Deserialize<'de>
    for Only<T, IS_ERR>
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let answer = T::deserialize(deserializer)?;
        let fits = encoded_checked(&answer).is_ok_and(|bytes| is_err(&bytes) == IS_ERR);
        if fits { Ok(Self(answer)) } else { Err(D::Error::custom("it is the other kind")) }
    }
}
