//! A page is complete, or says what it lacks.

use super::{bank::*, *};

const UNINDEXABLE: u32 = 13;
const UNCOUNTABLE: u32 = 7;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Basket {
    products: u32,
}

impl Actor for Basket {
    const NAME: &str = "basket";
    type Message = u32;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, products: u32) {
        self.products = products;
    }

    fn reads() -> Reads<Self> {
        Reads::new().index::<Self>().query::<()>()
    }
}

impl Index for Basket {
    const NAME: &str = "by-product";
    type Actor = Self;
    type Key = u32;

    fn keys(_: &str, basket: &Self) -> impl IntoIterator<Item = u32> {
        assert_ne!(basket.products, UNINDEXABLE);
        0..basket.products
    }
}

impl ActorQuery<()> for Basket {
    const QUERY: &str = "count";
    type Answer = u32;

    fn query(&self, (): ()) -> u32 {
        assert_ne!(self.products, UNCOUNTABLE);
        self.products
    }
}

async fn start(baskets: &[(&str, u32)]) -> Bank {
    let bank = Bank::start(gateway().find::<Basket, ()>()).await;
    for (key, products) in baskets {
        bank.system.actor::<Basket>(*key).request(*products).await.unwrap();
    }
    bank
}

async fn list(bank: &Bank, parameters: &str) -> (u16, Value) {
    bank.ask(&format!("GET /basket/by-product?{parameters}"), "").await
}

#[tokio::test(start_paused = true)]
async fn an_actor_with_many_keys_is_listed_with_the_others() {
    let bank = start(&[("a", 2), ("b", 65)]).await;

    let (_, page) = list(&bank, "equals=1").await;
    assert_eq!(page["rows"], json!([{ "key": "a", "value": 2 }, { "key": "b", "value": 65 }]));
    assert_eq!(page.get("missing"), None);
}

#[tokio::test(start_paused = true)]
async fn a_partial_page_names_the_actors_that_fail_a_whole_one() {
    for products in [UNINDEXABLE, UNCOUNTABLE] {
        let bank = start(&[("a", products), ("b", 2)]).await;
        assert_problem(list(&bank, "equals=1").await, 500, "internal");
        assert_problem(list(&bank, "equals=1&partial=false").await, 500, "internal");

        let (_, page) = list(&bank, "equals=1&partial=true").await;
        assert_eq!(page["rows"], json!([{ "key": "b", "value": 2 }]));
        assert_eq!(page["missing"], json!(["a"]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_partial_page_without_rows_leads_to_the_next() {
    let bank = start(&[("a", UNCOUNTABLE), ("b", 2)]).await;
    let (_, first) = list(&bank, "equals=1&partial=true&limit=1").await;
    assert_eq!(first["rows"], json!([]));

    let cursor = first["next"].as_str().unwrap();
    let (_, second) = list(&bank, &format!("equals=1&after={cursor}")).await;
    assert_eq!(second["rows"], json!([{ "key": "b", "value": 2 }]));
}

#[tokio::test(start_paused = true)]
async fn the_cursor_of_another_range_hides_no_rows() {
    let bank = start(&[("a", 4), ("b", 4), ("c", 4)]).await;
    let (_, first) = list(&bank, "equals=2&limit=1").await;
    let cursor = first["next"].as_str().unwrap();

    assert_refused(list(&bank, &format!("equals=1&after={cursor}")).await, "another listing");
    for (product, rows) in [(2, 2), (3, 3)] {
        let (_, page) = list(&bank, &format!("equals={product}&after={cursor}")).await;
        assert_eq!(page["rows"].as_array().unwrap().len(), rows);
    }
}
