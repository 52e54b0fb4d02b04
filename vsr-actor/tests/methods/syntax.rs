//! The forms that a block may take. tests/docs/mistakes has those that it may not.

use serde_json::json;
use std::{collections::BTreeMap, net::Ipv4Addr, ops::RangeInclusive};
use vsr_actor::actors::{ActorMethod, Failure, TestActor, prelude::*, reads::*};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Shelf {
    items: Vec<String>,
}

/// JSON has neither such keys nor such numbers.
type Table = BTreeMap<(Ipv4Addr, i8), (u128, Option<f32>)>;

#[derive(Serialize, Deserialize)]
struct Unreadable {
    #[serde(skip_serializing)]
    _secret: u8,
}

#[vsr_actor::actor(name = "shelf", event = usize, derive(Debug, PartialEq), crate = vsr_actor)]
impl Shelf {
    const SINCE: u32 = 1;

    #[message]
    fn r#move(&mut self, cx: &mut ActorContext<'_, Self>, mut r#type: String, _in: u8) {
        r#type.push('!');
        self.items.push(r#type);
        cx.publish(self.items.len());
    }

    /// Its parameters have the names of the attribute's own variables.
    #[message]
    fn swap(&mut self, this: Option<Self>, context: u8, message: u8) -> (Self, u8) {
        (std::mem::replace(self, this.unwrap_or_default()), context - message)
    }

    #[cfg(not(test))]
    #[message]
    fn build_kind(&mut self, _missing: Missing) {}

    #[cfg(test)]
    #[message(since = 2)]
    fn build_kind(&mut self) -> String {
        "test".into()
    }

    #[message(struct = Echo)]
    fn table(&self, table: Table) -> Table {
        table
    }

    #[message]
    fn leak(&mut self) -> Unreadable {
        self.items.push("leaked".into());
        Unreadable { _secret: 1 }
    }

    #[cfg(not(test))]
    #[query]
    fn absent(&self) -> Missing {}

    #[query(name = "has_item", positional)]
    fn has(&self, item: String) -> bool {
        self.items.contains(&item)
    }

    #[index(revision = 3)]
    fn by_path(&self, key: &str) -> impl Iterator<Item = String> {
        self.items.iter().map(move |item| format!("{key}/{item}"))
    }

    fn reads() -> Reads<Self> {
        Reads::new().query::<()>()
    }

    fn introduced_in(message: &ShelfMessage) -> u32 {
        if matches!(message, ShelfMessage::Move { r#in: 1.., .. }) { 3 } else { 0 }
    }

    fn upgrade(&mut self, versions: RangeInclusive<u32>) {
        self.items.push(format!("{versions:?}"));
    }
}

impl ActorQuery<()> for Shelf {
    const QUERY: &str = "by-hand";
    type Answer = ();

    fn query(&self, (): ()) {}
}

#[test]
fn keywords_and_self_can_be_used() {
    let moved = || Move { r#type: "lamp".into(), r#in: 0 };
    assert_eq!(json!(ShelfMessage::from(moved())), json!({"Move": {"type": "lamp", "in": 0}}));
    assert_eq!(json!(ShelfMessage::from(BuildKind)), json!({"BuildKind": {}}));
    assert_eq!([Move::METHOD, BuildKind::METHOD, Echo::METHOD], ["move", "build-kind", "table"]);

    let mut shelf = TestActor::<Shelf>::new("a");
    shelf.invoke(moved()).unwrap();
    assert_eq!(shelf.take_events(), [1]);

    let swapped = shelf.invoke(Swap { this: None, context: 5, message: 2 });
    assert_eq!(swapped, Ok((Shelf { items: vec!["lamp!".into()] }, 3)));
}

#[test]
fn marks_add_to_the_hand_written_functions_of_the_trait() {
    let reads = Shelf::reads();
    assert!(reads.has_query::<()>() && reads.has_query::<Has>() && reads.has_index::<ByPath>());
    assert_eq!((ByPath::NAME, ByPath::REVISION), ("by-path", 3));
    assert_eq!(<Shelf as ActorQuery<Has>>::QUERY, "has_item");

    let mut shelf = TestActor::<Shelf>::new("a");
    let needs = |needed| Some(Failure::NotActive { needed, active: 1 });
    assert_eq!(shelf.invoke(BuildKind).err(), needs(2));
    assert_eq!(shelf.invoke(Move { r#type: String::new(), r#in: 1 }).err(), needs(3));

    shelf.set_state(&Shelf::default());
    shelf.set_version(2);
    assert_eq!(shelf.invoke(BuildKind).unwrap(), "test");
    assert!(shelf.state().query(Has("2..=2".into())));
    assert_eq!(Vec::from_iter(ByPath::keys("a", &shelf.state())), ["a/2..=2"]);
}

#[test]
fn a_reply_arrives_unchanged_with_or_without_its_type() {
    let table = Table::from([((Ipv4Addr::LOCALHOST, -1), (u128::MAX, Some(0.1)))]);
    let mut shelf = TestActor::<Shelf>::new("a");
    assert_eq!(shelf.invoke(Echo { table: table.clone() }).unwrap(), table);

    let untyped = shelf.request(Echo { table: table.clone() }.into()).unwrap();
    assert_eq!(untyped.read::<Echo>().unwrap(), table);
    assert!(untyped.read::<BuildKind>().is_err());
}

#[test]
fn a_reply_that_its_own_type_cannot_read_fails_before_the_commit() {
    let mut shelf = TestActor::<Shelf>::new("a");
    assert!(matches!(shelf.invoke(Leak), Err(Failure::Unencodable { .. })));
    assert!(!shelf.exists());
}
