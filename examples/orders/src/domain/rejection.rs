//! The failures of an order that callers tell apart by their type.

use super::StockError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use vsr_actor::actors::workflows::FailureReason;

/// Why an order was not shipped.
#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Rejection {
    ZeroCount,
    NoSuchProduct,
    SoldOut,
    Declined,
    NotApproved,
}

impl FailureReason for Rejection {
    const REASON: &str = "rejection";
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ZeroCount => "the count must be at least 1",
            Self::NoSuchProduct => "no such product",
            Self::SoldOut => "sold out",
            Self::Declined => "the card was declined",
            Self::NotApproved => "not approved",
        })
    }
}

impl From<StockError> for Rejection {
    fn from(error: StockError) -> Self {
        match error {
            StockError::ZeroCount => Self::ZeroCount,
            StockError::NoSuchProduct => Self::NoSuchProduct,
            StockError::SoldOut => Self::SoldOut,
        }
    }
}
