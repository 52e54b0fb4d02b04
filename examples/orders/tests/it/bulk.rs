//! The commands that retry, cancel or signal many orders.

use crate::{
    carrier::{CarrierOutage, order_pens, start_waiting},
    shop::{CURRENT, Shop},
};
use serde_json::json;
use std::time::Duration;
use vsr_server::prelude::*;
use vsr_test_support::{Process, http, until};

const RETRY: &str = "workflows answer order retry --status stuck";
const SIGNAL: &str = "workflows signal order true --status running --idempotency-key ticket-7";

/// Returns how often each order has this row in its timeline.
fn counts_of(shop: &Shop, row: &str, keys: impl IntoIterator<Item: ToString>) -> Vec<usize> {
    let system = shop.connect();
    let count = |key: String| {
        let timeline = shop.runtime.block_on(system.workflow_timeline("order", &key)).unwrap();
        timeline.unwrap().entries.iter().filter(|entry| entry.to_string() == row).count()
    };
    keys.into_iter().map(|key| count(key.to_string())).collect()
}

#[track_caller]
pub(crate) fn assert_has(output: &str, text: &str) {
    assert!(output.contains(text), "{text:?} is missing from {output}");
}

#[test]
fn one_command_retries_all_orders_and_its_repeat_changes_nothing() {
    let outage = CarrierOutage::start();
    order_pens(&outage.shop, 0..60);
    outage.give_up(60);
    outage.end();

    let output = outage.shop.ok(&format!("{RETRY} --yes --note ticket-7"));
    assert_has(&output, "selected 60 workflows: order ");
    assert_has(&output, "50 of 60\n60 of 60\nanswered retry for 60 of 60 workflows\n");
    assert_has(&outage.shop.ok("workflows show order 7"), "ticket-7");

    assert_eq!(outage.shop.ok(&format!("{RETRY} --yes")), "no workflow to change\n");
    outage.assert_books_agree(60);
}

#[test]
fn mistakes_and_other_answers_than_retry_change_nothing() {
    let (shop, _server) = crate::questions::unanswered_wire();
    let before = shop.ok("workflows show payout 17 --json");

    for (line, message) in [
        ("answer retry --status stuck", "selected 1 workflow: payout 17\n"),
        ("cancel --status stuck", "give --yes"),
        ("answer retry --failing --yes", "select it with --status stuck"),
        ("cancel payout --yes", "either a key"),
        ("cancel payout 17 --status stuck --yes", "either a key"),
        ("cancel 17 --status stuck --yes", "there is no workflow type"),
        ("answer payout retry --yes", "either a key"),
        ("answer payout retry --status stuck --value 5 --yes", "takes no value"),
        ("answer payout 17 last retry", "not the number of a question"),
        ("signal payout null --status stuck --yes", "add --idempotency-key"),
        ("signal payout null --status stuck --idempotency-key=", "key is empty"),
        ("signal payout -5 --status stuck --idempotency-key 1", "the message is invalid"),
    ] {
        let (has_succeeded, output) = shop.run(&format!("workflows {line}"));
        assert!(!has_succeeded && output.contains(message), "{line}: {output}");
    }

    for choice in ["done", "not-done", "completed", "failed", "resume"] {
        let (_, output) =
            shop.run(&format!("workflows answer payout {choice} --status stuck --yes"));
        assert_has(&output, "only retry and catch-up can answer many");

        let action = json!({ "answer-retry": { "note": "", "choice": choice } });
        let change = json!({ "name": "payout", "filter": { "status": [] }, "action": action });
        let request =
            json!({ "workflows": { "change-batch": { "change": change, "targets": [] } } });
        assert_has(&post(&shop, &request.to_string()), "unknown field `choice`");
    }
    assert_eq!(shop.ok("workflows show payout 17 --json"), before);
}

fn post(shop: &Shop, body: &str) -> String {
    let head = "POST /actors HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close";
    let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    http(("127.0.0.1", shop.ports(0)[2]), &request, None).unwrap()
}

type OwnTypes = (Run<Wire>, Run<Export>, Run<Poll>);

#[derive(Serialize, Deserialize)]
struct Wire;

#[saga(name = "wire")]
impl Wire {
    async fn run(self, mut cx: Saga<Self>) -> Result<(), Aborted> {
        let wire = step("wire", (), async |(), _| Err::<(), _>("no answer".into()));
        cx.irreversible(wire.key_lifetime(Duration::from_millis(1))).await
    }
}

#[test]
fn a_retry_fails_if_the_keys_of_all_sagas_have_expired() {
    let shop = Shop::new(1);
    let _server = shop.serve_in_process::<OwnTypes>(Actors::<OwnTypes>::workflows(()));
    shop.ok(r#"actors send wire 17 {"Start":null}"#);
    shop.await_question("wire 17");

    let (has_succeeded, output) = shop.run("workflows answer retry --status stuck --yes");
    assert!(!has_succeeded, "{output}");
    assert_has(
        &output,
        "skipped 1 (cannot be retried safely, and needs its own answer): wire 17\n",
    );
    assert_has(&output, "no saga continues");
}

#[test]
fn a_signal_shows_its_value_and_filters_and_skips_an_order_that_would_not_read_it() {
    let outage = CarrierOutage::start();
    let shop = &outage.shop;
    order_pens(shop, ["shipping"]);
    outage.await_failing(1);
    start_waiting(shop, ["waiting"]);

    let output = shop.ok(&format!("{SIGNAL} --older-than 1ms --yes"));
    assert_has(&output, "skipped 1 (waits for no signal now): order shipping");
    assert_has(&output, "Filters: running, older than 1ms.\nEach workflow gets the signal true,");
    assert_eq!(counts_of(shop, "signal", ["shipping", "waiting"]), [0, 1]);
}

#[derive(Serialize, Deserialize)]
struct Export;

#[workflow(name = "export")]
impl Export {
    async fn run(self, cx: WorkflowContext<Self>) -> Result<(), WorkflowError> {
        cx.step("export", async |_| Ok("too large".repeat(1 << 19))).await.map(drop)
    }
}

#[test]
fn a_cancellation_of_many_gives_up_no_step_that_has_succeeded() {
    let shop = Shop::new(1);
    let _server = shop.serve_in_process::<OwnTypes>(Actors::<OwnTypes>::workflows(()));
    shop.ok(r#"actors send export 17 {"Start":null}"#);
    shop.await_output("workflows show export 17", "status stuck");

    assert_has(&shop.ok("workflows cancel --status stuck --yes"), "cancellation of 1 of 1");
    let timeline = shop.ok("workflows show export 17 --json");
    assert!(!timeline.contains("given up"), "{timeline}");

    shop.ok("workflows cancel export 17");
    shop.await_output("workflows show export 17 --json", "given up");
}

#[test]
fn long_keys_with_escapes_fit_into_batches_and_stay_text() {
    let (shop, _server) = Shop::small();
    let keys = (0..20).map(|number| format!("{}{number}", "\u{1b}".repeat(1000)));
    start_waiting(&shop, keys.clone());

    let output = shop.ok("workflows cancel --status running --yes");
    assert!(!output.contains('\u{1b}'));
    assert_has(&output, "requested the cancellation of 20 of 20 workflows");

    assert_has(&shop.ok("workflows cancel --status running --yes"), "no workflow to change");
    assert_eq!(counts_of(&shop, "cancellation", keys), [1; 20]);
}

#[derive(Serialize, Deserialize)]
struct Poll;

#[workflow(name = "poll", signal = bool)]
impl Poll {
    async fn run(self, cx: WorkflowContext<Self>) -> Result<(), WorkflowError> {
        while cx.signal(Duration::MAX).await?.is_some() {}
        Ok(())
    }
}

#[test]
fn a_workflow_that_waits_again_takes_no_second_signal_with_the_same_key() {
    let shop = Shop::new(1);
    let _server = shop.serve_in_process::<OwnTypes>(Actors::<OwnTypes>::workflows(()));
    for (key, signal) in [("a", false), ("b", true)] {
        shop.ok(&format!(r#"actors send poll {key} {{"Start":null}}"#));
        shop.ok(&format!("workflows signal poll {key} {signal} --idempotency-key ticket-7"));
    }
    let signal = SIGNAL.replace("order", "poll");
    shop.await_output(&signal, "selected 2 workflows");

    let (has_succeeded, output) = shop.run(&format!("{signal} --yes"));
    assert!(!has_succeeded);
    assert_has(&output, "failed for 1 (the idempotency key was already used");
    assert_has(&output, "poll a\nthe signal has reached 1 of 2 workflows");

    let timeline = shop.ok("workflows show poll b --json");
    assert_eq!(timeline.matches(r#""operation":"signal""#).count(), 1);
}

#[test]
fn a_signal_that_is_repeated_after_a_failover_reaches_each_order_once() {
    const ORDERS: usize = 260;
    let shop = Shop::new(3);
    let mut servers = [0, 1, 2].map(|id| shop.start(CURRENT, id, ""));
    shop.await_ready(0);
    start_waiting(&shop, 0..ORDERS);

    // Wherever the kill hits, the first batch has been committed.
    let primary = shop.primary();
    let line = format!("{SIGNAL} --yes --admin 127.0.0.1:{}", shop.ports(primary)[2]);
    let mut interrupted = shop.spawn(CURRENT, &line);
    await_text(&interrupted, "50 of 260");
    servers[usize::from(primary)].kill();
    interrupted.wait();

    let (has_succeeded, output) = shop.run_at(shop.primary(), &format!("{SIGNAL} --yes"));
    assert!(has_succeeded, "{output}");
    assert_eq!(counts_of(&shop, "signal", 0..ORDERS), [1; ORDERS]);
}

fn await_text(process: &Process, text: &str) {
    until(|| {
        let output = process.output();
        if output.contains(text) { Ok(()) } else { Err(output) }
    });
}

/// These need `script` of util-linux.
#[cfg(target_os = "linux")]
mod on_a_terminal {
    use super::*;
    use std::{
        io::Write,
        process::{Command, Stdio},
    };

    /// A command that has counted its workflows, and waits for the operator.
    struct Prompt(Process);

    impl Prompt {
        fn of(shop: &Shop, line: &str) -> Self {
            let line = format!("'{CURRENT}' {line} --admin 127.0.0.1:{}", shop.ports(0)[2]);
            let mut script = Command::new("script");
            script
                .args(["--quiet", "--command", &line, "/dev/null"])
                .env("SHELL", "/bin/sh")
                .stdin(Stdio::piped());

            let process = Process::spawn(&mut script, &shop.directory);
            await_text(&process, "to continue: ");
            Self(process)
        }

        fn answer(mut self, word: &str) -> String {
            writeln!(self.0.child.stdin.as_mut().unwrap(), "{word}").unwrap();
            self.0.wait();
            self.0.output()
        }
    }

    #[test]
    fn a_retry_answers_only_the_questions_that_were_counted() {
        let outage = CarrierOutage::start();
        let shop = &outage.shop;
        order_pens(shop, ["same", "again"]);
        outage.give_up(2);
        assert_has(&Prompt::of(shop, RETRY).answer(""), "nothing was changed");

        let prompt = Prompt::of(shop, RETRY);
        shop.ok(&format!(
            "workflows answer order again {} retry",
            shop.await_question("order again")
        ));
        order_pens(shop, ["late"]);
        outage.give_up(2);

        let output = prompt.answer("yes");
        assert_has(&output, "skipped 1 (asks another question by now): order again");
        assert_has(&output, "answered retry for 1 of 2 workflows");
        assert_eq!(counts_of(shop, "answer retry", ["same", "again", "late"]), [1, 1, 0]);
    }

    #[test]
    fn a_signal_answers_only_the_wait_that_was_counted() {
        let shop = Shop::new(1);
        let _server = shop.serve_in_process::<OwnTypes>(Actors::<OwnTypes>::workflows(()));
        let signal = SIGNAL.replace("order", "poll");
        shop.ok(r#"actors send poll a {"Start":null}"#);
        shop.await_output(&signal, "selected 1 workflow");

        let prompt = Prompt::of(&shop, &signal);
        shop.ok("workflows signal poll a true");
        shop.await_output(&signal, "selected 1 workflow");
        assert_has(&prompt.answer("yes"), "skipped 1 (waits for another signal by now): poll a");

        shop.await_output("workflows show poll a", "wait for a signal ended");
        assert_has(
            &shop.ok("workflows show poll a --json"),
            r#""wait for a signal","status":"done""#,
        );
    }

    #[test]
    fn a_cancellation_spares_an_order_that_has_recovered_and_a_new_one_with_a_counted_key() {
        let outage = CarrierOutage::start();
        let shop = &outage.shop;
        let keys = ["same", "recovered", "replaced"];
        order_pens(shop, keys);
        outage.give_up(3);

        let prompt = Prompt::of(shop, "workflows cancel order --status stuck");
        shop.ok("workflows delete order replaced");
        order_pens(shop, ["replaced"]);
        outage.give_up(1);
        shop.ok(&format!(
            "workflows answer order recovered {} retry",
            shop.await_question("order recovered")
        ));

        assert_has(
            &prompt.answer("yes"),
            "skipped 1 (no longer matches the filter): order recovered",
        );
        assert_eq!(counts_of(shop, "cancellation", keys), [1, 0, 0]);
    }
}
