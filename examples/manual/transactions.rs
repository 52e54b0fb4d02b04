//! The examples of `docs/transactions.md`.

use std::{error::Error, time::Duration};
use vsr_server::prelude::*;

const DAY: Duration = Duration::from_secs(86_400);

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[actor(name = "account")]
impl Account {
    #[transaction]
    fn deposit(&mut self, cents: u64) -> Result<(), String> {
        self.cents = self.cents.checked_add(cents).ok_or("too much money")?;
        Ok(())
    }

    #[transaction]
    fn pay(&mut self, tx: &mut Transaction<Self>, to: String, cents: u64) -> Result<u64, String> {
        if to == tx.key() || !tx.exists::<Account>(&to) {
            return Err("the payee must be another open account".into());
        }

        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        tx.invoke(to, Deposit { cents })?; // both accounts change, or neither does
        Ok(self.cents)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Cart {
    items: Vec<String>,
}

#[actor(name = "cart")]
impl Cart {
    #[transaction]
    fn check_out(&mut self, tx: &mut Transaction<Self>, order_id: String) -> Result<(), String> {
        let items = std::mem::take(&mut self.items);
        tx.try_start(order_id, Order { items })?; // if the id is taken, the cart keeps its items
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Order {
    items: Vec<String>,
}

#[saga(name = "order")]
impl Order {
    async fn run(self, _cx: Saga<Self>) -> Result<usize, Aborted> {
        Ok(self.items.len())
    }
}

#[test]
fn a_second_cart_cannot_use_the_id_of_an_order() -> Result<(), Box<dyn Error>> {
    let mut ada = TestActor::<Cart>::new("ada");
    ada.with_actor("bob", Cart { items: vec!["lamp".into()] });
    ada.invoke(CheckOut { order_id: "17".into() })??;

    let mut bob = ada.actor::<Cart>("bob");
    assert!(bob.invoke(CheckOut { order_id: "17".into() })?.is_err());
    assert_eq!(bob.state().items, ["lamp"]);
    Ok(())
}

/// A payment that is due later.
#[derive(Default, Serialize, Deserialize)]
struct Transfer {
    outcome: Option<Result<u64, String>>,
}

#[actor(name = "transfer")]
impl Transfer {
    #[message]
    fn plan(&mut self, cx: &mut ActorContext<Self>, after: Duration, from: String, pay: Pay) {
        self.outcome = None;
        cx.set_timer("due", after, Settle { from, pay }.into());
    }

    #[transaction]
    fn settle(&mut self, tx: &mut Transaction<Self>, from: String, pay: Pay) -> Result<(), String> {
        self.outcome = Some(tx.invoke(from, pay));
        Ok(())
    }
}

#[test]
fn a_refused_deposit_takes_the_debit_back() -> Result<(), Box<dyn Error>> {
    let mut ada = TestActor::<Account>::new("ada");
    ada.with_actor("bob", Account { cents: u64::MAX });
    ada.invoke(Deposit { cents: 500 })??;

    assert_eq!(ada.invoke(Pay { to: "bob".into(), cents: 100 })?, Err("too much money".into()));
    assert_eq!(ada.state().cents, 500);
    Ok(())
}

#[test]
fn a_timer_records_the_refusal_of_its_callee() -> Result<(), Box<dyn Error>> {
    let mut rent = TestActor::<Transfer>::new("rent");
    rent.with_actor("ada", Account { cents: 500 });
    rent.with_actor("bob", Account { cents: u64::MAX });
    let pay = Pay { to: "bob".into(), cents: 100 };
    rent.invoke(Plan { after: DAY, from: "ada".into(), pay })?;

    rent.advance(DAY)?;
    assert_eq!(rent.state().outcome, Some(Err("too much money".into())));
    assert_eq!(rent.actor::<Account>("ada").state().cents, 500);
    Ok(())
}
