//! A program with a `Transaction` of its own, which it imports like the prelude.

use model::*;
use vsr_actor::actors::{TestActor, prelude::*};

mod model {
    #[derive(serde::Serialize, serde::Deserialize)]
    pub(super) struct Transaction(pub(super) u64);
}

#[derive(Default, Serialize, Deserialize)]
struct Journal(u64);

#[vsr_actor::actor(name = "journal")]
impl Journal {
    #[transaction]
    fn book(&mut self, tx: &mut Transaction<'_, Self>, entry: Transaction) -> Result<u64, ()> {
        self.0 += Self::with_fee(tx, &entry);
        Ok(self.0)
    }

    fn with_fee(tx: &Transaction<Journal>, entry: &Transaction) -> u64 {
        entry.0 + tx.state::<Self>(format!("fee of {}", Self::key_of(tx))).0
    }

    fn key_of<'a>(tx: &Transaction<'_, 'a, Self>) -> &'a str {
        tx.key()
    }
}

#[test]
fn both_types_can_be_used_in_one_method() {
    let mut sales = TestActor::<Journal>::new("sales");
    sales.with_actor("fee of sales", Journal(1));
    assert_eq!(sales.invoke(Book { entry: Transaction(5) }), Ok(Ok(6)));
}
