//! No answer makes a client do something twice, and none has the text of a panic.

use super::{bank::*, *};
use tokio::time::sleep;
use vsr_actor::actors::{
    EffectConfig,
    workflows::saga::{Aborted, Saga},
};

#[tokio::test(start_paused = true)]
async fn a_handled_call_whose_reply_is_not_json_invites_no_repeat() {
    let bank = Bank::start(gateway().call::<Hall, u8>("sell", |seats| seats)).await;

    assert_problem(bank.ask("POST /hall/sell?key=a", "1").await, 406, "handled-without-reply");
    assert_eq!(bank.state::<Hall>("a").await.sold, 1);
}

#[tokio::test(start_paused = true)]
async fn a_start_honours_its_idempotency_key_after_the_workflow_has_expired() {
    let bank = Bank::start(gateway().workflow::<Payout>()).await;
    bank.run(Effects::new().workflow(|payout: Payout, cx| cx.call::<Wallet>("ada", payout.0)));

    for _ in 0..2 {
        assert_eq!(
            bank.ask_with("POST /payout/start?key=17", ONCE, "50").await,
            (200, json!({ "changed": true }))
        );
        sleep(2 * Payout::RETENTION).await;
        assert_problem(bank.ask("GET /payout/status?key=17", "").await, 404, "no-workflow");
    }
    assert_eq!(bank.state::<Wallet>("ada").await.cents, 50);
}

#[tokio::test(start_paused = true)]
async fn strict_requires_a_key_where_a_repeat_would_count_and_its_document_says_so() {
    let lenient = gateway()
        .call::<Wallet, ()>("tip", |()| 1)
        .query::<Wallet, i64>()
        .workflow::<Review>()
        .workflow::<Payout>();
    let bank = Bank::start(lenient.clone().strict()).await;
    let (_, document) = bank.ask("GET /openapi.json", "").await;
    assert!(document["info"]["description"].as_str().unwrap().contains("refused"));

    for (path, body, needs_key) in [
        ("/wallet/tip", "", true),
        ("/wallet/times", "2", false),
        ("/payout/start", "1", true),
        ("/review/start", "1", false),
        ("/review/signal", "true", true),
        ("/review/cancel", "", false),
    ] {
        assert_eq!(requires_key(&document, path), needs_key, "{path}");
        assert!(!requires_key(&lenient.openapi(), path), "{path}");

        let line = format!("POST {path}?key=a");
        match bank.ask(&line, body).await {
            answer if needs_key => assert_problem(answer, 400, "no-idempotency-key"),
            (status, _) => assert_eq!(status, 200, "{path}"),
        }
        for _ in 0..2 {
            assert_eq!(bank.ask_with(&line, ONCE, body).await.0, 200, "{path}");
        }
    }
    assert_eq!(bank.state::<Wallet>("a").await.cents, 1);
}

fn requires_key(document: &Value, path: &str) -> bool {
    let parameters = document["paths"][path]["post"]["parameters"].as_array().unwrap();
    parameters
        .iter()
        .any(|parameter| parameter["name"] == "Idempotency-Key" && parameter["required"] == true)
}

#[derive(Deserialize, JsonSchema)]
#[serde(from = "String")]
struct Price(i64);

impl From<String> for Price {
    fn from(text: String) -> Self {
        Self(text.replace('.', "").parse().expect("private data"))
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_the_parser_of_a_body_is_answered() {
    let routes = gateway()
        .call::<Wallet, Price>("add", |price| price.0)
        .start_as("start", |_, price: Price| Payout(price.0));
    let bank = Bank::start(routes).await;

    for line in ["POST /wallet/add?key=a", "POST /payout/start?key=a"] {
        let answer = bank.ask(line, r#""1,50""#).await;
        assert!(!answer.1.to_string().contains("private"), "{answer:?}");
        assert_problem(answer, 500, "internal");
        assert_eq!(bank.ask(line, r#""1.50""#).await.0, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn the_text_of_a_panic_in_a_step_stays_private() {
    let bank = Bank::start(gateway().workflow::<Payout>().workflow_events::<Payout>()).await;
    let mut config = EffectConfig::default();
    config.attempts_max = Some(2);
    let pay = |_: Payout, cx: WorkflowContext<Payout>| {
        cx.step("pay", |_| async { panic!("private data") })
    };
    bank.run(Effects::new().workflow(pay).step_config::<Payout>("pay", config));

    let stream = bank.send("GET /payout/all-events", &[], "").await;
    bank.ask("POST /payout/start?key=17", "50").await;
    let (status, result) = bank.ask("GET /payout/result?key=17", "").await;

    assert_eq!(status, 409);
    for text in [result.to_string(), heard(stream).await] {
        assert!(text.contains("panic") && !text.contains("private"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_start_or_cancellation_gets_the_first_answer_at_every_gateway() {
    for routes in [gateway(), gateway().strict()] {
        let bank = Bank::start(routes.workflow::<Review>()).await;
        for (line, body) in
            [("POST /review/start?key=17", "50"), ("POST /review/cancel?key=17", "")]
        {
            for (headers, changed) in [(ONCE, true), (ONCE, true), (&[], false)] {
                assert_eq!(
                    bank.ask_with(line, headers, body).await,
                    (200, json!({ "changed": changed }))
                );
            }
        }

        bank.system.delete_workflow("review", "17").await.unwrap();
        bank.ask_with("POST /review/start?key=17", ONCE, "50").await;
        assert_problem(bank.ask("GET /review/status?key=17", "").await, 404, "no-workflow");
    }
}

#[tokio::test(start_paused = true)]
async fn a_kept_key_does_not_look_free() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Wire;

    impl Workflow for Wire {
        const NAME: &str = "wire";
        const RETENTION: Duration = SECOND;
        const KEY_RETENTION: Duration = Duration::from_secs(60);
        type Signal = ();
        type Output = ();
    }

    let bank = Bank::<Run<Wire>>::with_types(gateway().workflow::<Wire>()).await;
    bank.run(Effects::new().workflow(async |_: Wire, _| Ok(())));
    bank.ask("POST /wire/start?key=17", "").await;

    for (status, code) in [(410, "workflow-expired"), (404, "no-workflow")] {
        sleep(40 * SECOND).await;
        for route in
            ["GET /wire/status", "GET /wire/result", "POST /wire/signal", "POST /wire/cancel"]
        {
            assert_problem(bank.ask(&format!("{route}?key=17"), "").await, status, code);
        }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Remittance(u32);

#[vsr_actor::saga(name = "remittance")]
impl Remittance {
    const RETENTION: Duration = SECOND;

    /// Returns a receipt of this length.
    async fn run(self, cx: Saga<Self>) -> Result<String, Aborted> {
        match self.0 {
            0 => cx.abort("declined"),
            1 => cx.sleep(Duration::MAX).await.map(|()| String::new()),
            length => Ok("x".repeat(length as usize)),
        }
    }
}

async fn remittances() -> Bank<Run<Remittance>> {
    let bank = Bank::<Run<Remittance>>::with_types(gateway().workflow::<Remittance>()).await;
    bank.run(Effects::new().saga(Remittance::run));
    bank
}

#[tokio::test(start_paused = true)]
async fn an_expired_saga_still_answers_with_its_outcome() {
    let bank = remittances().await;
    for (key, length) in [("paid", "2"), ("declined", "0"), ("long", "300")] {
        bank.ask(&format!("POST /remittance/start?key={key}"), length).await;
    }
    sleep(40 * SECOND).await;
    assert_eq!(bank.system.workflows("remittance", None).await, Ok(Vec::new()));

    assert_eq!(bank.ask("GET /remittance/result?key=paid", "").await, (200, json!("xx")));
    let repeat = bank.ask("POST /remittance/start?key=paid&wait=5", "2").await;
    assert_eq!(repeat, (200, json!({ "changed": false, "output": "xx" })));
    assert_problem(bank.ask("GET /remittance/result?key=declined", "").await, 409, "failed");

    for (key, status) in [("paid", "completed"), ("declined", "failed"), ("long", "completed")] {
        assert_eq!(
            bank.ask(&format!("GET /remittance/status?key={key}"), "").await.1["status"],
            status
        );
    }
    for (line, body) in
        [("GET /remittance/result?key=long", ""), ("POST /remittance/start?key=long&wait=5", "300")]
    {
        let answer = bank.ask(line, body).await;
        assert!(answer.1["message"].as_str().unwrap().contains("has completed"), "{answer:?}");
        assert_problem(answer, 410, "workflow-expired");
    }
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_is_deleted_during_a_wait_has_not_failed() {
    let bank = remittances().await;
    bank.ask("POST /remittance/start?key=17", "1").await;
    let deletion = async {
        sleep(5 * SECOND).await;
        bank.system.delete_workflow("remittance", "17").await.unwrap();
    };

    let start = bank.ask("POST /remittance/start?key=17&wait=30", "1");
    let (start, result, ()) =
        tokio::join!(start, bank.ask("GET /remittance/result?key=17", ""), deletion);
    assert_problem(start, 410, "workflow-expired");
    assert_problem(result, 410, "workflow-expired");
}
