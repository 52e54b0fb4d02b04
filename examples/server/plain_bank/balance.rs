//! The query that the server and its client share.
use crate::bank::Bank;
use vsr_actor::{Query, prelude::*};

#[derive(Serialize, Deserialize)]
pub struct Balance(pub String);

impl Query<Balance> for Bank {
    type Answer = u64;
    const NAME: &str = "balance";

    fn query(&self, Balance(name): Balance) -> u64 {
        self.balance(&name)
    }
}
