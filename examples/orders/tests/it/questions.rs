//! The commands with which an operator answers sagas, and releases them after a restore.

use crate::{
    outage::{ERROR, STUCK},
    shop::Shop,
};
use vsr_server::{Running, prelude::*};
use vsr_test_support::{get, until};

#[derive(Serialize, Deserialize)]
pub(crate) struct Payout(String);

#[saga(name = "payout")]
impl Payout {
    async fn run(self, mut cx: Saga<Self>) -> Result<String, Aborted> {
        let book = |name| step(name, 4200, async |_, _| Ok(()));
        cx.undoable(book("debit"), move |()| book("credit")).await?;

        let wire = step("wire", self.0, async |_, _| Err(Retry::never(ERROR).into()));
        cx.irreversible(wire.done()).await
    }
}

type Bank = Actors<Run<Payout>>;

/// Starts the payout `17`, whose wire has no answer.
pub(crate) fn unanswered_wire() -> (Shop, Running<Bank>) {
    let shop = Shop::new(1);
    let server = shop.serve_in_process(Bank::workflows(()));
    shop.ok(&format!(r#"actors send payout 17 {{"Start":"{STUCK}"}}"#));
    shop.await_question("payout 17");
    (shop, server)
}

#[test]
fn a_question_has_its_step_and_only_a_valid_answer_ends_it() {
    let (shop, _server) = unanswered_wire();
    let number = shop.await_question("payout 17");
    shop.await_output(
        "workflows attention",
        &format!("question {number}: the irreversible `step wire`"),
    );
    for text in [
        &format!("about step wire, input \"{STUCK}\", key "),
        "stands step debit, input 4200",
        "\nnot-done It was not",
    ] {
        shop.await_output("workflows show payout 17", text);
    }

    let before = shop.ok("workflows show payout 17 --json");
    for (line, message) in [
        ("answer payout 17 0 retry", "question 0 is not open"),
        ("answer payout 17 NUMBER maybe", "expected one of"),
        ("answer payout 17 NUMBER done", "needs a value of the type"),
        ("answer payout 17 NUMBER done --value 5", "needs a value of the type"),
        ("answer payout 17 NUMBER done --value w-1", "not JSON"),
        ("answer payout 17 NUMBER completed --value []", "needs a value of the type"),
        ("answer payout 17 NUMBER not-done --value 5", "takes no value"),
        ("retry payout 17", "asks a question"),
        ("resolve payout 17 --note done", "asks a question"),
        ("question payout 17", "from before a restore"),
    ] {
        let (has_succeeded, output) =
            shop.run(&format!("workflows {}", line.replace("NUMBER", &number.to_string())));
        assert!(!has_succeeded && output.contains(message), "{line}: {output}");
    }
    assert!(shop.ok("workflows retry payout --all").starts_with("skipped 17"));
    assert_eq!(shop.ok("workflows show payout 17 --json"), before);

    let answer = format!(r#"workflows answer payout 17 {number} done --value "w-1""#);
    shop.ok(&answer);
    shop.await_output("workflows show payout 17", "output \"w-1\"");
    assert!(shop.run(&answer).1.contains("is not open"));
}

#[test]
fn restored_orders_are_held_and_one_that_has_shipped_meanwhile_is_settled() {
    let (shop, mut server) = Shop::small();
    let order = serde_json::to_string(&crate::of("desk", 1)).unwrap();
    for key in ["shipped", "quiet"] {
        shop.ok(&format!(r#"actors send order {key} {{"Start":{order}}}"#));
        shop.await_output(&format!("workflows show order {key}"), "wait for a signal");
    }
    shop.ok("backup --to backup");
    shop.ok("workflows signal order shipped true");
    shop.await_output("workflows list order", "shipped completed");
    server.stop();

    let _server = shop.restore();
    shop.await_output("workflows attention", "sagas held");
    assert!(shop.ok("effects resume").contains("workflows release"));
    until(|| {
        let metrics = get(("127.0.0.1", shop.ports(0)[2]), "/metrics").unwrap();
        let is_held = |line: &str| line.starts_with("vsr_sagas_held{") && line.ends_with(" 1");
        if metrics.lines().any(is_held) { Ok(()) } else { Err(metrics) }
    });

    shop.ok("workflows signal order quiet true");
    assert_eq!(shop.ok("workflows question order shipped"), "order shipped asks\n");
    assert_eq!(shop.ok("workflows release"), "released the sagas\n");

    let number = shop.await_question("order shipped");
    let (has_succeeded, output) = shop.run("workflows answer retry --status stuck --yes");
    let skipped = "skipped 1 (asks after a restore, and needs its own answer): order shipped\n";
    assert!(!has_succeeded && output.contains(skipped), "{output}");

    let receipt = r#"{"product":"desk","count":1,"cents":40000}"#;
    shop.ok(&format!("workflows answer order shipped {number} completed --value {receipt}"));
    shop.await_output("workflows list", "order 0 0 0 2 0 0\n");
    assert!(shop.ledger().0.values().all(|requests| requests["shipments"].len() == 1));
    assert_eq!(shop.ok("workflows attention"), "nothing needs attention\n");
}
