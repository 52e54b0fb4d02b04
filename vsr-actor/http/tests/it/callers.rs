//! Routes that know their caller.

use super::{bank::*, *};

const BOB: &[(&str, &str)] = &[("authorization", "Bearer bob")];

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct Expense {
    claimant: String,
}

impl Workflow for Expense {
    const NAME: &str = "expense";
    type Signal = String;
    /// The claimant and the approver.
    type Output = (String, Option<String>);
}

fn expenses() -> Gateway {
    gateway()
        .workflow::<Expense>()
        .without("expense/start")
        .without("expense/signal")
        .start_as("start", |caller, ()| Expense { claimant: caller.name })
        .signal_as::<Expense, ()>("approve", |caller, ()| caller.name)
}

#[tokio::test(start_paused = true)]
async fn a_call_knows_its_caller_and_its_key() {
    let routes = gateway()
        .call_as::<Note, u8>("sign", |caller, page| {
            format!("{} {} {page}", caller.name, caller.key)
        })
        .try_call_as::<Wallet, i64>(
            "settle",
            |caller, cents| if caller.name == "bob" { -cents } else { cents },
        );
    let bank = Bank::start(routes).await;

    assert_eq!(
        bank.ask_with("POST /note/sign?key=lease", BOB, "3").await,
        (200, json!("bob lease 3"))
    );
    assert_eq!(
        bank.ask_with("POST /wallet/settle?key=a", BOB, "5").await,
        (409, json!("overdrawn"))
    );
    assert_eq!(bank.ask("POST /wallet/settle?key=a", "5").await, (200, json!(5)));
}

#[tokio::test(start_paused = true)]
async fn a_workflow_records_who_has_started_and_approved_it() {
    let bank = Bank::start(expenses()).await;
    bank.run(Effects::new().workflow(|expense: Expense, cx| async move {
        Ok((expense.claimant, cx.signal(Duration::MAX).await?))
    }));

    assert_eq!(bank.ask("POST /expense/start?key=a", "").await.0, 200);
    assert_problem(bank.ask("POST /expense/signal?key=a", r#""eve""#).await, 404, "no-route");
    assert_eq!(bank.ask_with("POST /expense/approve?key=a", BOB, "").await.0, 200);
    assert_eq!(bank.ask("GET /expense/result?key=a", "").await, (200, json!(["ada", "bob"])));
}

#[test]
fn a_removed_route_is_not_in_the_document() {
    let paths = &expenses().openapi()["paths"];
    assert!(paths["/expense/signal"].is_null() && paths["/expense/approve"].is_object());
}

#[test]
#[should_panic = "there is no route expense/cancle"]
fn removing_a_misspelt_route_panics() {
    _ = expenses().without("expense/cancle");
}
