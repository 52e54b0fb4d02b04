//! A value is neither changed nor let past its bounds on its way to the handler.

use super::{bank::*, bodies::*, *};
use serde::Deserializer;
use std::collections::{BTreeSet, HashSet};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Till;

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(super) enum Sale {
    Pay {
        #[serde(deserialize_with = "euros_as_cents")]
        amount: i64,
    },
    Patch {
        #[serde(default, deserialize_with = "present")]
        limit: Option<Option<u32>>,
    },
    Approve {
        #[schemars(length(min = 2))]
        clerks: BTreeSet<String>,
        #[serde(default)]
        #[schemars(length(min = 1))]
        note: String,
    },
    Rebate {
        #[schemars(range(max = 1000))]
        percent: Option<Percent>,
    },
    Refund {
        #[serde(flatten)]
        way: Option<Way>,
    },
    Grant(Scopes),
    Drawn(super::drawn_bodies::Invoice),
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct Percent(#[schemars(range(max = 100))] i64);

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type")]
pub(super) enum Way {
    #[serde(alias = "cash")]
    Cash {
        #[schemars(range(min = 1))]
        cents: i64,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(from = "String", into = "String")]
pub(super) struct Scopes(HashSet<char>);

impl From<String> for Scopes {
    fn from(letters: String) -> Self {
        Self(letters.chars().collect())
    }
}

impl From<Scopes> for String {
    fn from(scopes: Scopes) -> Self {
        scopes.0.into_iter().collect()
    }
}

fn euros_as_cents<'de, D: Deserializer<'de>>(from: D) -> Result<i64, D::Error> {
    i64::deserialize(from).map(|euros| euros * 100)
}

pub(super) fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u32>>, D::Error> {
    Option::deserialize(from).map(Some)
}

impl Actor for Till {
    const NAME: &str = "till";
    type Message = Sale;
    /// The JSON of what the handler has got.
    type Reply = String;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, sale: Sale) -> String {
        serde_json::to_string(&sale).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_that_storing_would_change_is_refused_with_its_name() {
    let bank = Bank::<Till>::with_types(gateway().call::<Till, Sale>("sell", |sale| sale)).await;
    let sell = |body| bank.ask("POST /till/sell?key=a", body);

    for body in [r#"{"Pay":{"amount":0}}"#, r#"{"Patch":{"limit":5}}"#] {
        assert_eq!(sell(body).await, (200, json!(body)));
    }
    assert_refused(sell(r#"{"Pay":{"amount":12}}"#).await, "amount: ");
    assert_refused(sell(r#"{"Patch":{}}"#).await, "limit: ");
}

#[tokio::test(start_paused = true)]
async fn a_bound_holds_for_a_newtype_an_alias_a_decimal_text_and_a_position() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Cents(i64);

    #[derive(Serialize, Deserialize, JsonSchema)]
    #[schemars(extend("type" = ["string", "number"]))]
    struct Decimal(String);

    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Wire {
        #[schemars(range(min = 0))]
        rate: Decimal,
        #[serde(alias = "amount")]
        #[schemars(range(min = 1))]
        cents: Cents,
    }

    let [lenient, _] = echoes::<Wire>().await;
    assert_arrives(&lenient, r#"{"rate": "0.5", "amount": 1}"#, r#""cents":1"#, None).await;
    for (body, name) in [
        (r#"{"rate": "1", "cents": -500}"#, "cents"),
        (r#"{"rate": "1", "amount": -500}"#, "amount"),
        (r#"{"rate": "-5", "cents": 1}"#, "rate"),
        (r#"["0", 0]"#, "[1]"),
    ] {
        assert_refused(lenient.ask(ECHO, body).await, &format!("{name}: it must be at least"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_name_of_a_webhook_is_no_misspelling() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Hook {
        date: Option<String>,
    }

    let [lenient, _] = echoes::<Hook>().await;
    assert_arrives(&lenient, r#"{"rate": "1.1"}"#, r#""date":null"#, Some("rate")).await;
}

#[tokio::test(start_paused = true)]
async fn bounds_hold_for_what_a_body_has_become() {
    let bank = Bank::<Till>::with_types(gateway().call::<Till, Sale>("sell", |sale| sale)).await;
    let sell = |body| bank.ask("POST /till/sell?key=a", body);

    assert_refused(sell(r#"{"Approve":{"clerks":["a","a"]}}"#).await, "clerks: ");
    assert_refused(sell(r#"{"Rebate":{"percent":500}}"#).await, "percent: ");
    assert_refused(sell(r#"{"Refund":{"type":"cash","cents":-5}}"#).await, "cents: ");
    for body in [r#"{"Approve":{"clerks":["a","b"]}}"#, r#"{"Grant":"abcdef"}"#] {
        assert_eq!(sell(body).await.0, 200, "{body}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_route_may_treat_a_value_like_a_missing_one() {
    #[derive(Deserialize, JsonSchema)]
    struct Urgency {
        urgent: bool,
    }

    #[derive(Deserialize, JsonSchema)]
    struct Parcel {
        #[serde(flatten)]
        urgency: Option<Urgency>,
    }

    let routes = gateway().strict().call::<Till, Parcel>("send", |parcel| Sale::Rebate {
        percent: parcel.urgency.filter(|urgency| urgency.urgent).map(|_| Percent(5)),
    });
    let bank = Bank::<Till>::with_types(routes).await;
    let answer = bank
        .ask_with("POST /till/send?key=a", &[("idempotency-key", "1")], r#"{"urgent":false}"#)
        .await;
    assert_eq!(answer.0, 200, "{answer:?}");
}
