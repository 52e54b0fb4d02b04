//! The layouts that a group's data was written with, as stored in the `types` file and in backups, and as
//! sent to other replicas.

use super::Layout;
use serde::{Deserialize, Serialize};
use vsr_core::checksum;

/// Begins format 2, followed by a checksum and MessagePack. The first byte is not UTF-8, so release `ba03735`
/// leaves the file alone.
const FORMAT_2: &[u8] = b"\xfftypes 2\n";

/// A type with a custom encoding has no layout.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Description {
    pub(crate) operation: Option<Layout>,
    pub(crate) state: Option<Layout>,
}

impl Description {
    pub(crate) fn is_empty(&self) -> bool {
        self.operation.is_none() && self.state.is_none()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        // Encoding these types into memory cannot fail.
        let body = rmp_serde::to_vec(self).unwrap_or_default();
        [FORMAT_2, &checksum(&body).to_le_bytes(), &body].concat()
    }

    /// Decodes format 1 or 2. The error completes the sentence "the description …".
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        const DAMAGED: &str = "is damaged";
        if let Some(rest) = bytes.strip_prefix(FORMAT_2) {
            let (sum, body) = rest.split_first_chunk().ok_or(DAMAGED)?;
            let body =
                Some(body).filter(|body| checksum(body).to_le_bytes() == *sum).ok_or(DAMAGED)?;
            let decoded: Self = rmp_serde::from_slice(body).map_err(|_| DAMAGED)?;
            let is_valid =
                decoded.operation.iter().chain(&decoded.state).all(Layout::is_well_formed);
            return if is_valid { Ok(decoded) } else { Err(DAMAGED) };
        }
        if bytes.starts_with(&FORMAT_2[..FORMAT_2.len() - 2]) {
            return Err("is damaged, or was written by a later version of this library");
        }
        let text = std::str::from_utf8(bytes).map_err(|_| DAMAGED)?;
        if !text.lines().all(|line| line.starts_with("Operation") || line.starts_with("State")) {
            return Err(DAMAGED);
        }
        Ok(Self {
            operation: Layout::from_format_1(text, "Operation"),
            state: Layout::from_format_1(text, "State"),
        })
    }
}
