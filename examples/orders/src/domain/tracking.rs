//! What a customer can read and change while an order runs.

use super::Order;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use vsr_actor::actors::workflows::{WorkflowState, WorkflowUpdate};

const ADDRESS_CHARS_MAX: usize = 500;

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Tracking {
    pub stage: Stage,
    /// Replaces the address that the carrier has on file for the customer.
    pub address: Option<String>,
}

impl WorkflowState for Order {
    type State = Tracking;
}

/// How far an order has got. An aborted order has the status `running` until it is refunded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Stage {
    #[default]
    Reserving,
    Paying,
    AwaitingApproval,
    Shipping,
    Shipped,
    Aborted,
}

/// Sends the parcel to another address.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChangeAddress {
    #[schemars(length(min = 1, max = ADDRESS_CHARS_MAX))]
    pub address: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum AddressRefusal {
    TooLate,
    InvalidLength,
}

impl WorkflowUpdate<ChangeAddress> for Order {
    const UPDATE: &str = "change-address";
    /// The stage at which the address was changed.
    type Accepted = Stage;
    type Refused = AddressRefusal;

    fn update(tracking: &mut Tracking, change: ChangeAddress) -> Result<Stage, AddressRefusal> {
        // Only the gateway checks the schema. `workflows update` and Rust clients do not.
        if !(1..=ADDRESS_CHARS_MAX).contains(&change.address.chars().count()) {
            return Err(AddressRefusal::InvalidLength);
        }

        match tracking.stage {
            Stage::Reserving | Stage::Paying | Stage::AwaitingApproval => {
                tracking.address = Some(change.address);
                Ok(tracking.stage)
            }
            Stage::Shipping | Stage::Shipped | Stage::Aborted => Err(AddressRefusal::TooLate),
        }
    }
}
