//! Decodes the values of a journal for the code.

use crate::actors::model::{
    Encoded, Failure, MigrationRules,
    losses::{Comparison, Loss, describe_renaming},
    value::decode_stored,
};
use serde::{Serialize, de::DeserializeOwned};
use std::cmp::Ordering;

#[derive(Clone, Copy)]
pub(in crate::actors) struct JournalReader {
    /// Compares the workflow's version with that of this binary.
    pub(in crate::actors) writer: Ordering,
    pub(in crate::actors) rules: &'static MigrationRules,
}

impl JournalReader {
    /// A panic here makes the workflow stuck.
    pub(in crate::actors) fn decode<T: Serialize + DeserializeOwned>(self, bytes: &Encoded) -> T {
        match self.try_decode(bytes) {
            Ok((value, None)) => value,
            Ok((_, Some(Loss::Unknown(field)))) => panic!(
                "a value in the journal has the field `{field}`, which this binary does not know: give it a serde alias \
                 if it was renamed, or raise the version of `Actors` to drop it"
            ),
            Ok((_, Some(Loss::Renamed(field)))) => {
                panic!("a value in the journal cannot be used: {}", describe_renaming(&field))
            }
            Err(error) => panic!("a value in the journal has another type: {error}"),
        }
    }

    fn try_decode<T: Serialize + DeserializeOwned>(
        self,
        bytes: &Encoded,
    ) -> Result<(T, Option<Loss>), Failure> {
        let (value, ignored) = decode_stored(bytes)?;
        let comparison = Comparison::if_ignored(&value, bytes, ignored, *self.rules)?;
        Ok((value, comparison.and_then(|comparison| comparison.check(self.writer).err())))
    }
}
