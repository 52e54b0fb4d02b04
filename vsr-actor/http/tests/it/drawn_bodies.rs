//! Each drawn body arrives as it was sent and within its bounds, or is refused with the name of its faulty field.

use super::{arrivals::*, bank::*, *};
use serde_json::Map;
use std::hash::{DefaultHasher, Hasher};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct Invoice {
    #[serde(alias = "amount")]
    #[schemars(range(min = 1))]
    cents: Cents,
    #[serde(flatten)]
    discount: Option<Discount>,
    #[serde(alias = "how", skip_serializing_if = "Option::is_none")]
    method: Option<Method>,
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    limit: Option<Option<u32>>,
    #[serde(default, alias = "lines", skip_serializing_if = "Vec::is_empty")]
    parts: Vec<Invoice>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
struct Cents(i64);

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
struct Discount {
    #[serde(alias = "rebate")]
    #[schemars(range(min = 1))]
    saving: Cents,
    coupon: u8,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Method {
    Card {
        till: u8,
        #[serde(alias = "surcharge")]
        #[schemars(range(min = 1))]
        fee: Cents,
    },
    Cash {
        till: u8,
    },
}

/// An object as it is sent, and as the handler must get it.
#[derive(Default)]
struct Object {
    sent: Map<String, Value>,
    expected: Map<String, Value>,
}

#[derive(Default)]
struct Drawing {
    random: DefaultHasher,
    /// A refusal must name one of these. A body has one fault at most.
    suspects: Vec<&'static str>,
}

impl Drawing {
    fn below(&mut self, bound: usize) -> usize {
        self.random.write_u8(0);
        self.random.finish() as usize % bound
    }

    fn draws_fault(&mut self, suspects: &[&'static str]) -> bool {
        let is_drawn = self.suspects.is_empty() && self.below(25) == 0;
        self.suspects.extend(suspects.iter().filter(|_| is_drawn));
        is_drawn
    }

    /// Adds a field under its name, which is the first, or under its alias.
    fn put(&mut self, object: &mut Object, names: &[&str], sent: Value, expected: Value) {
        object.sent.insert(names[self.below(names.len())].into(), sent);
        object.expected.insert(names[0].into(), expected);
    }

    /// There are few values, so that a lost one often has a twin that arrives.
    fn number(&mut self, object: &mut Object, names: &[&'static str]) {
        let value = if self.draws_fault(names) {
            [json!(0), json!(-500), json!("5"), json!(1.5), json!([1])][self.below(5)].clone()
        } else {
            json!(1 + self.below(3))
        };
        self.put(object, names, value.clone(), value);
    }

    fn discount(&mut self, object: &mut Object) {
        self.number(object, &["saving", "rebate"]);
        if self.suspects.contains(&"saving") {
            self.suspects.push("coupon");
        }
        if !self.draws_fault(&["saving", "rebate"]) {
            self.put(object, &["coupon"], json!(1), json!(1));
        }
    }

    fn method(&mut self) -> Object {
        let mut object = Object::default();
        self.put(&mut object, &["till"], json!(1), json!(1));
        if self.below(2) == 0 {
            self.number(&mut object, &["fee", "surcharge"]);
        }
        self.stray(&mut object, "cents");
        object
    }

    /// May add a field that belongs elsewhere.
    fn stray(&mut self, object: &mut Object, name: &'static str) {
        if self.draws_fault(&[name]) {
            object.sent.insert(name.into(), json!(1));
        }
    }

    fn invoice(&mut self, levels: usize) -> Object {
        let mut object = Object::default();
        let (sent, expected): (Vec<_>, Vec<_>) = (0..self.below(levels + 1))
            .map(|_| self.invoice(levels - 1))
            .map(|part| (part.sent, part.expected))
            .unzip();
        if !sent.is_empty() {
            self.put(&mut object, &["parts", "lines"], json!(sent), json!(expected));
        }

        self.number(&mut object, &["cents", "amount"]);
        if self.below(2) == 0 {
            self.discount(&mut object);
        }
        if self.below(2) == 0 {
            let method = self.method();
            self.put(&mut object, &["method", "how"], method.sent.into(), method.expected.into());
        }
        if self.draws_fault(&["limit"]) {
            // No message can hold `Some(None)`.
            object.sent.insert("limit".into(), Value::Null);
        } else if self.below(2) == 0 {
            self.number(&mut object, &["limit"]);
        }
        self.stray(&mut object, "fee");
        object
    }
}

#[tokio::test(start_paused = true)]
async fn a_strict_gateway_passes_exactly_the_bodies_without_a_fault() {
    let routes = gateway().strict().call::<Till, Invoice>("sell", Sale::Drawn);
    let bank = Bank::<Till>::with_types(routes).await;

    let mut refused = 0;
    for seed in 0..1000 {
        let mut drawing = Drawing::default();
        drawing.random.write_u64(seed);
        let Object { sent, expected } = drawing.invoice(3);

        let body = json!(sent).to_string();
        let key = seed.to_string();
        let (status, answer) = bank
            .ask_with("POST /till/sell?key=a", &[("idempotency-key", &key)], body.clone())
            .await;

        let context = format!("seed {seed}: {body} has got {status} {answer}");
        if drawing.suspects.is_empty() {
            let got: Value = serde_json::from_str(answer.as_str().expect(&context)).unwrap();
            assert_eq!(got["Drawn"], json!(expected), "{context}");
        } else {
            let is_named = |name| answer.to_string().contains(&format!("{name}: "));
            assert!(
                status == 400 && drawing.suspects.iter().any(is_named),
                "{:?}, {context}",
                drawing.suspects
            );
            refused += 1;
        }
    }
    assert!((300..700).contains(&refused), "{refused}");
}
