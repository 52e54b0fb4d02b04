//! The application gets the fields that the caller has sent, or the caller is told.

use super::{bank::*, *};
use serde::de::DeserializeOwned;
use std::{
    collections::BTreeMap,
    num::{NonZeroI64, NonZeroU64},
};

pub(super) const ECHO: &str = "POST /note/echo?key=a";

#[derive(Serialize, Deserialize, JsonSchema)]
struct Refund {
    #[schemars(range(min = 1))]
    #[serde(alias = "amount-cents", alias = "sum")]
    amount_cents: Option<i64>,
}

/// Has a refund in each way in which serde can nest one.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
struct Claim {
    #[serde(flatten)]
    flattened: Flattened,
    parts: Vec<Claim>,
    by_till: BTreeMap<String, Refund>,
    pair: Option<(u8, Refund)>,
    external: Option<External>,
    internal: Option<Internal>,
    adjacent: Option<Adjacent>,
    untagged: Option<Untagged>,
    dated: Option<Dated>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Flattened {
    refund: Option<Refund>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
enum External {
    Nothing,
    Voucher(String),
    Card(Refund),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type")]
enum Internal {
    Voucher { code: Option<String> },
    Card(Refund),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", content = "data")]
enum Adjacent {
    Voucher(String),
    Card(Refund),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Untagged {
    Voucher { code: String },
    Card { refund: Refund },
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Dated {
    day: u8,
    #[serde(flatten)]
    method: Internal,
}

/// Returns claims that have these fields in a refund, each with the path of that refund.
fn claims(fields: &str) -> [(String, String); 8] {
    let places = [
        ("refund", r#""refund": {FIELDS}"#),
        ("by_till.north", r#""by_till": {"north": {FIELDS}}"#),
        ("pair[1]", r#""pair": [1, {FIELDS}]"#),
        ("external.Card", r#""external": {"Card": {FIELDS}}"#),
        ("internal", r#""internal": {FIELDS, "type": "Card"}"#),
        ("adjacent.data", r#""adjacent": {"data": {FIELDS}, "type": "Card"}"#),
        ("untagged.refund", r#""untagged": {"refund": {FIELDS}}"#),
        ("dated", r#""dated": {"day": 1, "type": "Card", FIELDS}"#),
    ];
    places.map(|(path, part)| {
        let body = r#"{"parts": [{}, {PART}]}"#.replace("PART", part).replace("FIELDS", fields);
        (format!("parts[1].{path}"), body)
    })
}

/// Returns a lenient and a strict gateway, which reply with what the application has got.
pub(super) async fn echoes<B: Serialize + DeserializeOwned + JsonSchema>() -> [Bank; 2] {
    let routes = gateway().call::<Note, B>("echo", |body| serde_json::to_string(&body).unwrap());
    [Bank::start(routes.clone()).await, Bank::start(routes.strict()).await]
}

pub(super) async fn assert_arrives(bank: &Bank, body: &str, expected: &str, ignored: Option<&str>) {
    let response = bank.send(ECHO, &[("idempotency-key", body)], body.to_owned()).await;
    let header = response.headers().get("ignored-fields").cloned();
    let (status, echo) = parsed(response).await;

    assert!(status == 200 && echo.as_str().unwrap().contains(expected), "{body}: {status} {echo}");
    assert_eq!(header.as_ref().map(|paths| paths.to_str().unwrap()), ignored, "{body}");
}

#[tokio::test(start_paused = true)]
async fn a_misspelt_field_is_refused_at_any_depth() {
    for bank in echoes::<Claim>().await {
        for name in ["amountCents", "amount_cent", "amuont_cents"] {
            for (path, body) in claims(&format!(r#""{name}": 500"#)) {
                let reason = format!(
                    r#"{path}.{name}: there is no such field: did you mean "amount_cents""#
                );
                assert_refused(bank.ask_with(ECHO, ONCE, body).await, &reason);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_field_is_named_or_refused_at_any_depth() {
    let [lenient, strict] = echoes::<Claim>().await;

    // Only another variant has `code`, and the schema does not list the alias beside it either.
    for (path, body) in claims(r#""sum": 500, "code": "x""#) {
        let path = format!("{path}.code");
        assert_arrives(&lenient, &body, r#""amount_cents":500"#, Some(&path)).await;
        assert_refused(strict.ask_with(ECHO, ONCE, body).await, &path);
    }
}

#[tokio::test(start_paused = true)]
async fn a_field_and_its_aliases_arrive_at_any_depth() {
    for bank in echoes::<Claim>().await {
        for name in ["amount_cents", "amount-cents", "sum"] {
            for (_, body) in claims(&format!(r#""{name}": 500"#)) {
                assert_arrives(&bank, &body, r#""amount_cents":500"#, None).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_alias_of_a_field_that_takes_any_value_arrives() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Webhook {
        #[serde(alias = "userData")]
        user_data: Value,
    }

    for bank in echoes::<Webhook>().await {
        assert_arrives(&bank, r#"{"userData": "x"}"#, r#""user_data":"x""#, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_alias_in_an_optional_flattened_struct_arrives() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Return {
        #[serde(flatten)]
        refund: Option<Refund>,
    }

    for bank in echoes::<Return>().await {
        assert_arrives(&bank, r#"{"amount-cents": 500}"#, r#""amount_cents":500"#, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_flattened_map_takes_all_other_fields() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Labelled {
        name: Option<String>,
        #[serde(flatten)]
        labels: BTreeMap<String, Value>,
    }

    for bank in echoes::<Labelled>().await {
        assert_arrives(&bank, r#"{"names": {"a": "b"}}"#, r#""names":{"a":"b"}"#, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_bound_of_the_schema_is_checked_at_any_depth() {
    for bank in echoes::<Claim>().await {
        for (path, body) in claims(r#""amount_cents": 0"#) {
            assert_refused(
                bank.ask_with(ECHO, ONCE, body).await,
                &format!("{path}.amount_cents: it must be at least 1"),
            );
        }
        assert_arrives(&bank, r#"{"refund": {"amount_cents": 1}}"#, r#""amount_cents":1"#, None)
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_key_of_a_map_is_refused() {
    for bank in echoes::<BTreeMap<String, Value>>().await {
        for body in [
            r#"{"ink": 3, "ink": 2}"#,
            r#"{"ink": 3, "\u0069nk": 2}"#,
            r#"{"a": [{"ink": 3, "ink": 2}]}"#,
        ] {
            assert_refused(bank.ask_with(ECHO, ONCE, body).await, "ink: this key is repeated");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_strict_refuses_an_array_for_a_struct() {
    let [lenient, strict] = echoes::<Claim>().await;

    for body in [r#"{"by_till": {"north": [500]}}"#, r#"{"refund": [500]}"#] {
        assert_arrives(&lenient, body, r#""amount_cents":500"#, None).await;
        assert_refused(strict.ask_with(ECHO, ONCE, body).await, "not an array");
    }
}

#[tokio::test(start_paused = true)]
async fn a_route_without_a_body_checks_one_however_it_is_sent() {
    let [lenient, strict] = echoes::<()>().await;
    for (bank, with_unknown_field) in [(lenient, 200), (strict, 400)] {
        for (text, status) in [
            ("", 200),
            ("{}", 200),
            (" { }\n", 200),
            ("null", 200),
            ("5", 400),
            (r#"{"cents": 5}"#, with_unknown_field),
        ] {
            for body in [Body::from(text), chunked(text)] {
                assert_eq!(bank.ask_with(ECHO, ONCE, body).await.0, status, "{text:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_field_that_serde_skips_for_its_type_is_named_or_refused() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(untagged)]
    enum Extent {
        Part { order: u8, amount_cents: u64 },
        Whole { order: u8 },
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Return {
        order: u8,
        #[serde(flatten)]
        refund: Option<Refund>,
    }

    let body = r#"{"order": 1, "amount_cents": "500"}"#;
    for [lenient, strict] in [echoes::<Extent>().await, echoes::<Return>().await] {
        assert_arrives(&lenient, body, r#"{"order":1}"#, Some("amount_cents")).await;
        assert_refused(strict.ask_with(ECHO, ONCE, body).await, "amount_cents");
    }
}

#[tokio::test(start_paused = true)]
async fn a_type_with_any_name_is_checked() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[schemars(rename = "Rückgabe eines Teils")]
    struct Part {
        amount_cents: Option<u64>,
    }

    for bank in echoes::<Vec<Part>>().await {
        assert_refused(
            bank.ask_with(ECHO, ONCE, r#"[{"amountCents": 500}]"#).await,
            "did you mean",
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_similar_name_that_cannot_be_meant_does_not_refuse_a_webhook() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(tag = "type")]
    enum Hook {
        Sold {
            date: Option<String>,
        },
        #[serde(other)]
        Other,
    }

    let [lenient, _] = echoes::<Hook>().await;
    assert_arrives(&lenient, r#"{"type": "Sold", "data": {}}"#, "Sold", Some("data")).await;
    assert_arrives(&lenient, r#"{"type": "New", "data": "x"}"#, "Other", Some("data")).await;
}

#[tokio::test(start_paused = true)]
async fn a_field_is_named_or_refused_if_a_mistake_in_it_selects_another_variant() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Amount {
        count: u8,
        paid_by: External,
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(untagged)]
    enum Extent {
        Part { order: u8, amount: Amount },
        Whole { order: u8 },
    }

    let [lenient, strict] = echoes::<Extent>().await;
    for amount in [
        r#"{"count": 1}"#,
        r#"{"count": 300, "paid_by": "Nothing"}"#,
        r#"{"count": 1, "paid_by": "none"}"#,
    ] {
        let body = format!(r#"{{"order": 1, "amount": {amount}}}"#);
        assert_arrives(&lenient, &body, r#"{"order":1}"#, Some("amount")).await;
        assert_refused(strict.ask_with(ECHO, ONCE, body).await, "amount");
    }
}

#[tokio::test(start_paused = true)]
async fn a_strict_gateway_refuses_a_tag_whose_fields_it_cannot_check() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(tag = "type")]
    enum Extent {
        Part {
            cents: u64,
        },
        #[serde(alias = "all")]
        Whole {},
    }

    let [_, strict] = echoes::<Extent>().await;
    assert_refused(
        strict.ask_with(ECHO, ONCE, r#"{"type": "all", "cents": 5}"#).await,
        "one of the variants",
    );
}

#[tokio::test(start_paused = true)]
async fn an_unknown_variant_that_empties_a_flattened_option_is_named_or_refused() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Payment {
        method: External,
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Sale {
        #[serde(flatten)]
        payment: Option<Payment>,
    }

    let [lenient, strict] = echoes::<Sale>().await;
    let body = r#"{"method": "nothing"}"#;
    assert_arrives(&lenient, body, "{}", Some("method")).await;
    assert_refused(strict.ask_with(ECHO, ONCE, body).await, "method");
    assert_arrives(&strict, r#"{"method": "Nothing"}"#, "Nothing", None).await;
}

#[tokio::test(start_paused = true)]
async fn a_zero_that_selects_another_variant_is_named_or_refused() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(untagged)]
    enum Extent {
        Part { cents: NonZeroU64 },
        Correction { change: NonZeroI64 },
        Whole {},
    }

    let [lenient, strict] = echoes::<Extent>().await;
    for name in ["cents", "change"] {
        let body = json!({ name: 0 }).to_string();
        assert_arrives(&lenient, &body, "{}", Some(name)).await;
        assert_refused(strict.ask_with(ECHO, ONCE, body).await, name);
        assert_arrives(&strict, &json!({ name: 1 }).to_string(), name, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_fields_behind_an_alias_of_an_external_tag_are_checked() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    enum Extent {
        Whole,
        #[serde(alias = "part")]
        Part {
            cents: Option<u64>,
        },
    }

    let [lenient, strict] = echoes::<Extent>().await;
    let body = r#"{"part": {"amount": 500}}"#;
    assert_arrives(&lenient, body, "Part", Some("part.amount")).await;
    assert_refused(strict.ask_with(ECHO, ONCE, body).await, "part.amount");
}

#[tokio::test(start_paused = true)]
async fn an_optional_flattened_enum_may_be_absent() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Sale {
        day: u8,
        #[serde(flatten)]
        method: Option<External>,
    }

    for bank in echoes::<Sale>().await {
        assert_arrives(&bank, r#"{"day": 1}"#, r#"{"day":1}"#, None).await;
    }
}
