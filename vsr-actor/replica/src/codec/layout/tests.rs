use super::Layout;
use crate::{Payload, codec::StoredType};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, marker::PhantomData};

fn layout<T: DeserializeOwned + 'static>() -> Layout {
    StoredType::operation::<T>().layout()
}

/// Returns the difference that is found, or an empty string.
fn difference<Then: DeserializeOwned + 'static, Now: DeserializeOwned + 'static>() -> String {
    layout::<Now>().compare(&layout::<Then>(), "Ask").err().unwrap_or_default()
}

/// Rejects the generated values, as a URL or a date does.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Iban(String);

impl TryFrom<String> for Iban {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.starts_with("DE") { Ok(Self(text)) } else { Err("not an IBAN") }
    }
}

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Serialize, Deserialize)] $item)* };
}

types! {
    enum First { Pay { to: String, cents: u32 }, Done, Bury(Vec<Option<u8>>) }
    struct Pay { from: u32, to: u32 }
    struct Swapped { to: u32, from: u32 }
}

macro_rules! change {
    ($($variants:tt)*) => {{
        types! { enum Now { $($variants)* } }
        difference::<First, Now>()
    }};
}

#[test]
fn harmless_changes_are_accepted() {
    assert_eq!(change!(Pay { to: String, cents: u32 }, Done, Bury(Vec<Option<u8>>), More), "");
    assert_eq!(change!(Give { whom: String, amount: u32 }, Done, Bury(Vec<Option<u8>>)), "");
    assert_eq!(change!(Pay(Vec<u8>, u32), Done(()), Bury { list: Vec<Option<u8>> }), "");
    assert_eq!(difference::<BTreeMap<u8, char>, Vec<(u8, char)>>(), "");
}

#[test]
fn a_change_that_would_misread_is_named() {
    let found = [
        change!(Pay { to: String, cents: u32 }, New, Done, Bury(Vec<Option<u8>>)),
        change!(Pay { cents: u32, to: String }, Done, Bury(Vec<Option<u8>>)),
        change!(Pay { to: String, cents: u32, note: String }, Done, Bury(Vec<Option<u8>>)),
        change!(Pay { to: String, cents: u64 }, Done, Bury(Vec<Option<u8>>)),
        change!(Pay { to: String, euros: f32 }, Done, Bury(Vec<Option<u8>>)),
        change!(Pay { to: String, cents: u32 }, Done(u8), Bury(Vec<Option<u8>>)),
        change!(Pay { to: String, cents: u32 }, Done, Bury(Vec<Option<u16>>)),
        difference::<u32, i32>(),
        difference::<u32, Option<u32>>(),
        difference::<u64, Pay>(),
        difference::<(u8, u8), (u8, u8, u8)>(),
        difference::<BTreeMap<u64, u8>, BTreeMap<(u32, u32), u8>>(),
        difference::<Result<u8, Result<u8, Pay>>, Result<u8, Result<u8, Swapped>>>(),
    ];
    let wanted = [
        "`Done` in `Ask` was number 2 and is number 3",
        "`to` in `Ask.Pay` was number 1 and is number 2",
        "`Ask.Pay` had 2 fields and has 3",
        "`Ask.Pay.cents` was u32 and is u64",
        "`Ask.Pay.euros` was u32 and is f32",
        "`Ask.Done` was empty and is u8",
        "`Ask.Bury.each.some` was u8 and is u16",
        "`Ask` was u32 and is i32",
        "`Ask` was u32 and is option",
        "`Ask` was u64 and is 2 fields",
        "`Ask` had 2 fields and has 3",
        "`Ask.each.0` was u64 and is 2 fields",
        "`from` in `Ask.Err.Err` was number 1 and is number 2",
    ];
    assert_eq!(found, wanted);
}

#[test]
fn new_names_that_could_hide_a_move_are_refused() {
    types! {
        enum Three { Deposit(u32), Topup(u32), Withdraw(u32) }
        enum Merged { #[serde(alias = "Topup")] Deposit(u32), Withdraw(u32) }
        enum Spaced { #[serde(rename = "in progress", alias = "in_progress")] Running, Done }
        struct Debit(u32);
        struct Credit(u32);
        struct Renamed { receiver: u32, sender: u32 }
        enum Aliased { #[serde(alias = "plus")] Add(u32), Sub(u32) }
        enum Inserted { Add(u32), Fee(u32), Sub(u32) }
    }
    assert!(difference::<Pay, Renamed>().contains("may be swapped"));
    assert!(difference::<Three, Merged>().contains("aliases of `Ask` have changed"));
    assert!(difference::<Merged, Three>().contains("aliases of `Ask` have changed"));
    assert_eq!(difference::<Spaced, Spaced>(), "");
    assert_eq!(
        difference::<(Debit, Credit), (Credit, Debit)>(),
        "`Debit` in `Ask` was number 1 and is number 2"
    );
    assert_eq!(difference::<(Debit, Debit, Credit), (Debit, Debit, Credit)>(), "");
    assert!(difference::<Aliased, Inserted>().contains("lost the name `plus`"));
    assert_eq!(difference::<Aliased, Aliased>(), "");
}

#[test]
fn fields_and_map_values_behind_a_validated_type_are_reached() {
    types! { struct Booking<T> { iban: Iban, #[serde(alias = "payment")] pay: T } }
    assert!(layout::<Booking<Pay>>().is_exact());
    assert!(difference::<Booking<Pay>, Booking<Swapped>>().contains("`from` in `Ask.pay`"));
    assert!(
        difference::<BTreeMap<Iban, Pay>, BTreeMap<Iban, Swapped>>()
            .contains("`from` in `Ask.each.1`")
    );
}

#[test]
fn tuple_elements_behind_a_validated_type_need_a_real_value() {
    let mut bytes = Vec::new();
    (Iban("DE02".into()), Pay { from: 1, to: 2 }).encode(&mut bytes);
    let recorded = |stored: StoredType| {
        let mut layout = stored.layout();
        assert!(!layout.is_complete());
        stored.record(&bytes, &mut layout).expect("both types decode it");
        assert!(layout.is_exact());
        layout
    };
    let then = recorded(StoredType::operation::<(Iban, Pay)>());
    let (probed, now) =
        (layout::<(Iban, Swapped)>(), recorded(StoredType::operation::<(Iban, Swapped)>()));
    let compared = probed.compare(&then, "Ask").expect("nothing is known yet");
    assert!(compared.has_unmatched);
    // The stored part survives until a real value arrives.
    let kept = probed.completed(&then, &compared);
    assert!(now.compare(&kept, "Ask").expect_err("it has moved").contains("`from` in `Ask.1`"));
    assert_eq!(
        now.compare(&probed, "Ask").expect("no difference").undescribed.as_deref(),
        Some("Ask.1")
    );
}

#[test]
fn recursive_types_have_a_finite_and_complete_layout() {
    types! {
        enum Tree<T> { Both(Box<Tree<T>>, Box<Tree<T>>, T), Leaf(u8) }
        struct Node { children: Vec<Node>, friends: [Option<Box<Node>>; 5], name: String }
    }
    assert!(layout::<Tree<Pay>>().is_exact() && layout::<Node>().is_exact());
    assert!(layout::<Node>().nodes.len() < 10);
    assert!(difference::<Tree<Pay>, Tree<Swapped>>().contains("`from` in `Ask.Both.2`"));
    assert_eq!(difference::<Node, Node>(), "");
}

#[test]
fn a_type_that_panics_on_generated_values_still_has_a_layout() {
    #[derive(Deserialize)]
    #[serde(try_from = "u8")]
    struct Never;
    impl TryFrom<u8> for Never {
        type Error = String;
        fn try_from(_: u8) -> Result<Self, String> {
            panic!("this value is not expected")
        }
    }
    assert_eq!(difference::<Never, u16>(), "`Ask` was u8 and is u16");
    assert!(layout::<PhantomData<u8>>().is_exact());
}

#[test]
fn format_1_is_compared_as_far_as_it_goes() {
    let text = "Ask enum Pay Done Bury\nAsk.Bury list\nAsk.Bury.each option\nAsk.Bury.each.some u8\n\
                Ask.Pay struct to cents\nAsk.Pay.cents u32\nAsk.Pay.to text\nPair.0 text\nOne.0 u8\n";
    let stored = |root| Layout::from_format_1(text, root).expect("it has lines");
    assert_eq!(
        layout::<First>().compare(&stored("Ask"), "Ask").expect("it is unchanged").undescribed,
        None
    );
    types! { enum Wider { Pay { to: String, cents: u64 }, Done, Bury(Vec<Option<u8>>) } }
    let found = layout::<Wider>().compare(&stored("Ask"), "Ask").expect_err("it has changed");
    assert_eq!(found, "`Ask.Pay.cents` was u32 and is u64");
    let compared = layout::<(Iban, Pay)>().compare(&stored("Pair"), "Pair").expect("no difference");
    assert_eq!(compared.undescribed.as_deref(), Some("Pair.1"));
    assert!(
        layout::<(u8, u8)>()
            .compare(&Layout::from_format_1("Ask.2 u8", "Ask").expect("a line"), "Ask")
            .is_err()
    );
    assert!(layout::<(u8,)>().compare(&stored("One"), "One").is_ok());
    assert!(Layout::from_format_1(text, "State").is_none());
}

#[test]
fn a_hand_written_union_has_no_fixed_layout() {
    struct Union;
    impl<'de> Deserialize<'de> for Union {
        fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            from.deserialize_tuple(2, Self)
        }
    }
    impl<'de> serde::de::Visitor<'de> for Union {
        type Value = Self;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a tag and a value")
        }

        fn visit_seq<A: serde::de::SeqAccess<'de>>(self, mut parts: A) -> Result<Self, A::Error> {
            match parts.next_element::<u8>()? {
                Some(7) => parts.next_element::<u32>().map(|_| Self),
                Some(8) => parts.next_element::<bool>().map(|_| Self),
                _ => Err(serde::de::Error::custom("unknown tag")),
            }
        }
    }
    let recorded = |bytes: &[u8]| {
        let mut layout = layout::<Union>();
        StoredType::operation::<Union>()
            .record(bytes, &mut layout)
            .map(|()| layout)
            .expect("it is valid")
    };
    let compared = recorded(&[8, 1])
        .compare(&recorded(&[7, 0, 0, 0, 0]), "Ask")
        .expect("the type is the same");
    assert_eq!(compared.undescribed.as_deref(), Some("Ask.1"));
}
