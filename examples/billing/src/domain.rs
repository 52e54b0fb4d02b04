//! Customers with a prepaid balance, and one workflow for each invoice.
use std::{sync::Arc, time::Duration};
use vsr_server::prelude::*;

pub type Billing = Actors<(Customer, Run<Invoice>)>;

#[derive(Default, Serialize, Deserialize)]
pub struct Customer {
    cents: u64,
}

#[actor(name = "customer", derive(JsonSchema))]
impl Customer {
    #[transaction]
    pub fn top_up(&mut self, cents: u64) -> Result<u64, String> {
        self.cents = self.cents.checked_add(cents).ok_or("too much money")?;
        Ok(self.cents)
    }

    #[transaction]
    fn charge(&mut self, cents: u64) -> Result<(), String> {
        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        Ok(())
    }

    #[query]
    pub fn balance(&self) -> u64 {
        self.cents
    }
}

/// What the workflows share with the rest of the application, such as a database pool.
pub struct App {
    pub sender: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Invoice {
    customer: String,
    cents: u64,
}

#[saga(name = "invoice")]
impl Invoice {
    async fn run(self, mut cx: Saga<Self>, app: Arc<App>) -> Result<(), Aborted> {
        let Self { customer, cents } = self;
        cx.irreversible(invoke(&customer, Charge { cents })).await?;

        // The customer has paid, so without `.catch()` a failed mail would wait for an operator.
        let receipt = step("receipt", customer, move |to, _attempt| mail_receipt(app, to));
        _ = cx.independent(receipt.deadline(Duration::from_secs(3600))).catch().await?;
        Ok(())
    }
}

async fn mail_receipt(app: Arc<App>, to: String) -> Result<(), EffectError> {
    println!("a receipt from {} to {to:?}", app.sender);
    Ok(())
}
