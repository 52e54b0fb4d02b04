//! Which changes of a type count as a rename, for the forms that serde offers.

use super::*;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use vsr_actor::{ClientPort, ErrorChain, RemoteClient, actors::MigrationRules};

/// Stands for any earlier build. It replies with its message.
#[derive(Default, Serialize, Deserialize)]
struct Untyped;

impl Actor for Untyped {
    const NAME: &str = "shop";
    type Message = rmpv::Value;
    type Reply = rmpv::Value;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, message: rmpv::Value) -> rmpv::Value {
        message
    }
}

/// The build whose message and reply are a `T`.
#[derive(Serialize, Deserialize)]
struct Typed<T>(Option<T>);

impl<T> Default for Typed<T> {
    fn default() -> Self {
        Self(None)
    }
}

trait Form: Serialize + DeserializeOwned + std::marker::Send + 'static {}

impl<T: Serialize + DeserializeOwned + std::marker::Send + 'static> Form for T {}

impl<T: Form> Actor for Typed<T> {
    const NAME: &str = "shop";
    const MIGRATION: MigrationRules = MigrationRules::CHECKED.removes(&["fax", "note"]);
    type Message = T;
    type Reply = Option<T>;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, message: T) -> Option<T> {
        self.0.replace(message)
    }
}

/// With `arbitrary_precision`, serde would write each number of the JSON value as a map.
fn plain(json: &Value) -> rmpv::Value {
    match json {
        Value::Null => rmpv::Value::Nil,
        Value::Bool(value) => (*value).into(),
        Value::Number(number) => number.as_u64().unwrap().into(),
        Value::String(text) => text.as_str().into(),
        Value::Array(elements) => elements.iter().map(plain).collect(),
        Value::Object(fields) => rmpv::Value::Map(
            fields.iter().map(|(name, value)| (name.as_str().into(), plain(value))).collect(),
        ),
    }
}

/// Returns the field that an error names.
fn field_in(outcome: Result<impl Sized, ActorError>) -> Option<String> {
    let error = ErrorChain(&outcome.err()?).to_string();
    let (_, rest) = error.split_once("its field `").expect(&error);
    rest.split('`').next().map(String::from)
}

/// Returns the field for which version 2 refuses the call of a client with version 1.
async fn refused_in_call<T: Form>(message: Value) -> Option<String> {
    let cluster = Cluster::in_process(1, Actors::<Typed<T>, 2>::default).await.unwrap();
    let replica = cluster.handle(cluster.primary().await.unwrap()).unwrap();
    let client = RemoteClient::<Actors<Untyped, 1>>::over([replica.id()], move |_| {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        tokio::spawn(ClientPort::new(&replica).serve(theirs));
        async { Ok(ours) }
    });

    let ada = ActorSystem::remote(client.await.unwrap()).actor::<Untyped>("ada");
    field_in(ada.request(plain(&message)).await)
}

/// Returns the field for which a client refuses a reply.
async fn refused_in_reply<T: Form>(reply: Value) -> Option<String> {
    let cluster = Cluster::in_process(1, Actors::<Untyped>::default).await.unwrap();
    let ada = ActorSystem::new(cluster.client()).actor::<Reader<T>>("ada");
    field_in(ada.request(plain(&reply)).await)
}

/// A client's view of [`Untyped`].
#[derive(Serialize, Deserialize)]
struct Reader<T>(Typed<T>);

impl<T> Default for Reader<T> {
    fn default() -> Self {
        Self(Typed(None))
    }
}

impl<T: Form> Actor for Reader<T> {
    const NAME: &str = "shop";
    const MIGRATION: MigrationRules = Typed::<T>::MIGRATION;
    type Message = rmpv::Value;
    type Reply = T;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, _: rmpv::Value) -> T {
        unreachable!("only the client has this type")
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Options {
    only: Option<u64>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Refund {
    #[serde(alias = "cents")]
    amount: u64,
    #[serde(alias = "details")]
    options: Options,
    #[serde(alias = "labels")]
    tags: BTreeSet<u8>,
}

#[tokio::test(start_paused = true)]
async fn a_field_that_has_moved_or_is_under_an_alias_is_found() {
    let moved = json!({"amount": 9, "only": 5, "options": {}, "tags": []});
    assert_eq!(refused_in_call::<Refund>(moved).await.unwrap(), "only");

    let aliased = json!({"amount": 9, "details": {"part": 5}, "tags": []});
    assert_eq!(refused_in_call::<Refund>(aliased).await.unwrap(), "details.part");
}

#[tokio::test(start_paused = true)]
async fn an_alias_is_no_missing_field_even_if_its_value_changes_its_order() {
    let stored = json!({"cents": 9, "reason": "late", "details": {"only": null}, "labels": [2, 1]});
    assert_eq!(refused_in_call::<Refund>(stored.clone()).await, None);
    assert_eq!(refused_in_reply::<Refund>(stored).await, None);
}

#[tokio::test(start_paused = true)]
async fn no_entry_of_a_map_hides_another() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Item {
        quantity: u64,
    }

    let item = |number: u64| (format!("item {number}"), json!({"count": number / 99}));
    let items = Value::Object((0..100).map(item).collect());
    assert_eq!(refused_in_call::<BTreeMap<String, Item>>(items).await.unwrap(), "item 99.count");
}

#[tokio::test(start_paused = true)]
async fn no_variant_in_a_list_hides_another() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Entry {
        Charge { cents: Option<u64> },
        Refund { part: Option<u64> },
    }

    for name in ["cents", "only"] {
        let entries = json!([{"type": "Charge", "cents": 9}, {"type": "Refund", name: 500}]);
        assert_eq!(refused_in_call::<Vec<Entry>>(entries).await.unwrap(), name);
    }
}

#[derive(Serialize, Deserialize)]
struct Address {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    floor: Option<u8>,
    phone: Option<String>,
}

#[tokio::test(start_paused = true)]
async fn a_name_declares_one_replacement_at_all_depths() {
    #[derive(Serialize, Deserialize)]
    struct Customer {
        home: Address,
        parcels: BTreeMap<String, Address>,
    }

    let customer = json!({"home": {"fax": "1"}, "parcels": {"first": {"fax": "2", "floor": 3}}});
    assert_eq!(refused_in_call::<Customer>(customer).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_removal_in_one_struct_does_not_cover_a_rename_in_its_neighbour() {
    #[derive(Serialize, Deserialize)]
    struct Billing {}

    #[derive(Serialize, Deserialize)]
    struct Order {
        billing: Billing,
        lines: Vec<Options>,
    }

    let order = json!({"billing": {"note": "urgent"}, "lines": [{"note": 500}]});
    assert_eq!(refused_in_call::<Order>(order).await.unwrap(), "lines.note");
}

/// The reply is of a later version, which has removed `only` and added `points`.
#[tokio::test(start_paused = true)]
async fn a_client_accepts_a_new_field_that_is_not_filled_yet() {
    assert_eq!(refused_in_reply::<Options>(json!({"points": 0})).await, None);
    assert_eq!(refused_in_reply::<Options>(json!({"points": 5})).await.unwrap(), "points");
}

#[tokio::test(start_paused = true)]
async fn a_client_may_declare_the_removal_that_it_expects() {
    #[derive(Serialize, Deserialize)]
    struct Card {
        fax: Option<String>,
    }

    assert_eq!(refused_in_reply::<Card>(json!({"points": 5})).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_name_covers_the_variants_of_a_list_that_gain_different_fields() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Line {
        Goods { tax: Option<u64> },
        Shipping {},
    }

    let lines = json!([{"type": "Goods", "note": "a"}, {"type": "Shipping", "note": "b"}]);
    assert_eq!(refused_in_call::<Vec<Line>>(lines).await, None);
}

#[tokio::test(start_paused = true)]
async fn the_elements_of_a_set_are_compared_with_themselves() {
    #[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    enum Action {
        Refund { part: Option<u64> },
        Mail { to: u64 },
        Notify,
    }

    let renamed = json!(["Notify", {"Refund": {"only": 500}}]);
    assert_eq!(refused_in_call::<BTreeSet<Action>>(renamed).await.unwrap(), "Refund.only");

    let extended = json!([{"Mail": {"to": 1, "copy": 2}}, {"Refund": {"part": 500}}]);
    assert_eq!(refused_in_reply::<BTreeSet<Action>>(extended).await, None);
}

#[tokio::test(start_paused = true)]
async fn the_aliases_in_a_large_map_do_not_vouch_for_another_struct() {
    #[derive(Serialize, Deserialize)]
    struct Item {
        id: u64,
        #[serde(alias = "part")]
        only: u64,
    }

    #[derive(Serialize, Deserialize)]
    struct Order {
        items: BTreeMap<String, Item>,
        refund: Options,
    }

    let item = |id: u64| (id.to_string(), json!({"id": id, "part": 1}));
    let order =
        json!({"items": Value::Object((0..40).map(item).collect()), "refund": {"part": 500}});
    assert_eq!(refused_in_call::<Order>(order).await.unwrap(), "refund.part");
}

#[tokio::test(start_paused = true)]
async fn a_zero_under_an_alias_may_become_a_float() {
    #[derive(Serialize, Deserialize)]
    struct Price {
        #[serde(alias = "cents")]
        amount: f64,
    }

    assert_eq!(refused_in_call::<Price>(json!({"cents": 0, "reason": "gift"})).await, None);
}

#[tokio::test(start_paused = true)]
async fn the_shapes_in_a_list_hide_no_later_rename() {
    #[derive(Serialize, Deserialize)]
    struct Line {}

    #[derive(Serialize, Deserialize)]
    struct Order {
        lines: Vec<Line>,
        refund: Options,
    }

    // Each line has another subset of six optional fields.
    let line = |subset: u8| {
        let present = (0..6).filter(|bit| (subset >> bit) & 1 == 1);
        Value::Object(present.map(|bit| (format!("option {bit}"), Value::Null)).collect())
    };
    let order =
        json!({"lines": Value::Array((0..64).map(line).collect()), "refund": {"part": 500}});
    assert_eq!(refused_in_call::<Order>(order).await.unwrap(), "refund.part");
}
