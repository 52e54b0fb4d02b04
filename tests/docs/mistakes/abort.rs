//! `.ci/mistakes` compiles this file with `panic = "abort"`.
use vsr_server::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Ledger;

#[actor(name = "ledger")]
impl Ledger {
    #[message] fn close(&mut self) {}
    #[transaction] fn post(&mut self) -> Result<(), String> { Ok(()) } //~ remove `panic = "abort"`
}
