use vsr_server::prelude::*;

#[derive(Default, Serialize, Deserialize)]
pub struct Provider {}

#[actor(name = "provider", derive(JsonSchema))]
impl Provider {
    #[transaction]
    pub fn remit(&mut self, payee: String, cents: u64, reference: String) -> Result<String, ()> {
        let receipt = format!("{reference}: {cents} to {payee}");
        if payee.starts_with("DE") { Ok(receipt) } else { Err(()) }
    }
}
