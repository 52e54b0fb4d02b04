//! The bytes of a stored workflow, in each of its formats.

use super::{
    declarations::Declarations,
    inbox::Inbox,
    journal::take,
    kept::{self, Remains},
    stored::{Progress, Safeguards, Stored},
};
use crate::actors::model::{
    Encoded,
    value::{append, as_bytes},
};
use bincode::error::DecodeError;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

impl Stored {
    /// Returns the oldest format that can hold this workflow.
    fn format_number(&self) -> u8 {
        if self.safeguards.inbox != Inbox::default() {
            4
        } else if self.safeguards.declared != Declarations::default() {
            3
        } else if self.safeguards != Safeguards::default() {
            2
        } else {
            1
        }
    }
}

fn decode_progress(format: u8, mut bytes: &[u8]) -> Result<(Progress, Safeguards), DecodeError> {
    let mut progress: Progress = take(&mut bytes)?;
    let mut safeguards = if format >= 2 { take(&mut bytes)? } else { Safeguards::default() };
    if format >= 3 {
        safeguards.declared = take(&mut bytes)?;
    }
    if format >= 4 {
        safeguards.inbox = take(&mut bytes)?;
    }
    if let Some((seen, mut rest)) = bytes.split_first_chunk() {
        progress.seen = u32::from_le_bytes(*seen).into();
        if !rest.is_empty() {
            (safeguards.kept_end, safeguards.lost) = take(&mut rest)?;
        }
    }
    Ok((progress, safeguards))
}

/// The journal comes first, so that a patch keeps it in place.
impl Serialize for Stored {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        #[serde(transparent)]
        struct Raw<'a>(#[serde(serialize_with = "as_bytes")] &'a [u8]);

        let mut progress = Vec::with_capacity(256);
        if self.is_compact {
            append(&Remains::from(self), &mut progress);
            return (kept::FORMAT, Raw(&[]), Raw(&progress)).serialize(serializer);
        }

        append(&self.progress, &mut progress);
        let format = self.format_number();
        if format >= 2 {
            append(&self.safeguards, &mut progress);
        }
        if format >= 3 {
            append(&self.safeguards.declared, &mut progress);
        }
        if format >= 4 {
            append(&self.safeguards.inbox, &mut progress);
        }

        let Safeguards { kept_end, lost, .. } = &self.safeguards;
        let has_more = kept_end.is_some() || lost.is_some();
        let seen = u32::try_from(self.progress.seen).ok().filter(|_| self.progress.is_unfinished());
        if seen > Some(0) || has_more {
            progress.extend_from_slice(&seen.unwrap_or(0).to_le_bytes());
        }
        if has_more {
            append(&(kept_end, lost), &mut progress);
        }
        (format, Raw(&self.journal), Raw(&progress)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Stored {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (format, journal, progress): (u8, Encoded, Encoded) =
            Deserialize::deserialize(deserializer)?;
        if format == kept::FORMAT {
            return take::<Remains>(&mut &progress[..]).map(Self::from).map_err(D::Error::custom);
        }
        if !matches!(format, 1..=4) {
            return Err(D::Error::custom(format!(
                "the workflow has format {format}, but this binary reads 1 to 5"
            )));
        }

        let (progress, safeguards) =
            decode_progress(format, &progress).map_err(D::Error::custom)?;

        // Most messages append a few entries.
        let mut with_room = Vec::with_capacity(journal.len() + 96);
        with_room.extend_from_slice(&journal);
        Ok(Self { progress, safeguards, journal: with_room, is_compact: false })
    }
}
