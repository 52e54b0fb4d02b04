//! Routes for the methods of an actor.

use super::{bank::*, *};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Locker {
    tenant: Option<String>,
}

#[vsr_actor::actor(name = "locker", derive(JsonSchema))]
impl Locker {
    #[message]
    fn rent(
        &mut self,
        tenant: String,
        #[schemars(range(min = 1))] days: u32,
    ) -> Result<u32, String> {
        if let Some(first) = &self.tenant {
            return Err(first.clone());
        }
        self.tenant = Some(tenant);
        Ok(3 * days)
    }

    #[message]
    pub(super) fn clear_out(&mut self) -> bool {
        self.tenant.take().is_some()
    }

    /// Moves the tenant through these lockers, into the last.
    #[transaction]
    fn relocate(&mut self, tx: &mut Transaction<Self>, path: Vec<String>) -> Result<(), String> {
        let Some((next, rest)) = path.split_first() else { return Ok(()) };
        let tenant = self.tenant.take().ok_or("empty")?;
        tx.invoke(next, Rent { tenant, days: 1 })?;
        tx.invoke(next, Relocate { path: rest.to_vec() })
    }
}

#[tokio::test(start_paused = true)]
async fn each_method_has_its_own_body_and_reply() {
    let routes = Gateway::new("lockers").try_invoke::<Rent>().invoke::<ClearOut>();
    let document = routes.openapi();
    let reply = |path: &str, status: &str| {
        &document["paths"][path]["post"]["responses"][status]["content"]["application/json"]["schema"]
            ["type"]
    };
    assert_eq!(reply("/locker/rent", "200"), "integer");
    assert_eq!(reply("/locker/rent", "409"), "string");
    assert_eq!(reply("/locker/clear-out", "200"), "boolean");

    let bank = Bank::start(routes).await;
    let rent = "POST /locker/rent?key=a";
    assert_eq!(bank.ask(rent, r#"{"tenant": "ada", "days": 0}"#).await.0, 400);
    assert_eq!(bank.ask(rent, r#"{"tenant": "ada", "days": 2}"#).await, (200, json!(6)));
    assert_eq!(bank.ask(rent, r#"{"tenant": "bob", "days": 2}"#).await, (409, json!("ada")));
    assert_eq!(bank.ask("POST /locker/clear-out?key=a", "").await, (200, json!(true)));
}

#[tokio::test(start_paused = true)]
async fn a_method_gets_its_caller_and_the_others_have_no_route() {
    let routes =
        Gateway::new("lockers").try_invoke_as(|caller, days| Rent { tenant: caller.name, days });
    let bank = Bank::start(routes).await;

    let bob = &[("authorization", "Bearer bob")];
    assert_eq!(bank.ask_with("POST /locker/rent?key=a", bob, "1").await, (200, json!(3)));
    assert_eq!(bank.ask("POST /locker/rent?key=a", "1").await, (409, json!("bob")));
    assert_eq!(bank.ask("POST /locker/clear-out?key=a", "").await.0, 404);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_is_refused_or_misused_gets_a_4xx_and_changes_nothing() {
    let bank =
        Bank::start(Gateway::new("lockers").try_invoke::<Rent>().try_invoke::<Relocate>()).await;
    bank.ask("POST /locker/rent?key=a", r#"{"tenant": "ada", "days": 1}"#).await;
    bank.ask("POST /locker/rent?key=b", r#"{"tenant": "bob", "days": 1}"#).await;
    let relocate = async |path: &str| {
        let body = json!({ "path": Vec::from_iter(path.chars()) }).to_string();
        bank.ask_with("POST /locker/relocate?key=a", &[("idempotency-key", path)], body).await
    };

    assert_eq!(relocate("cb").await, (409, json!("bob")));
    for (path, status, code) in [("ca", 422, "not-applicable"), ("cdefghijk", 413, "too-large")] {
        let (found, problem) = relocate(path).await;
        assert_eq!((found, &problem["code"]), (status, &json!(code)));
    }

    assert_eq!(relocate("cd").await, (200, json!(null)));
    assert_eq!(relocate("cd").await, (200, json!(null)));
    assert_eq!(relocate("e").await, (409, json!("empty")));
}

#[test]
#[should_panic = "locker/rent returns a `Result`, and a refusal would get status 200: use `try_invoke`"]
fn a_refusal_cannot_be_served_as_a_success() {
    _ = Gateway::new("lockers").invoke::<Rent>();
}
