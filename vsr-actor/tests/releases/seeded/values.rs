//! Values and calls that are independent of a release, and their form in each release.

use crate::{
    account::{Account, Message, Release, Route},
    schemas::{v1, v2, v3, v4},
};
use serde_json::{Value as Json, json};
use vsr_actor::actors::prelude::*;

/// One field of `Terms` that is set.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Value {
    Owner(&'static str),
    Good,
    Stolen,
    Overdraft(u64),
    Voucher(u64),
    Post,
    Fax,
    Courier,
    Street(&'static str),
    Floor(u64),
}

impl Value {
    pub(super) fn all(number: u64, text: &'static str) -> Vec<Self> {
        use Value::*;
        vec![
            Owner(text),
            Good,
            Stolen,
            Overdraft(number),
            Voucher(number),
            Post,
            Fax,
            Courier,
            Street(text),
            Floor(number),
        ]
    }

    pub(super) fn exists_in(self, release: u32) -> bool {
        match self {
            Self::Owner(_) | Self::Good | Self::Post | Self::Street(_) => true,
            Self::Stolen | Self::Overdraft(_) | Self::Courier => release >= 2,
            Self::Floor(_) => release >= 3,
            Self::Voucher(_) | Self::Fax => release < 4,
        }
    }

    /// Returns whether the account itself has this field too.
    pub(super) fn is_top_level(self) -> bool {
        matches!(
            self,
            Self::Owner(_) | Self::Good | Self::Stolen | Self::Overdraft(_) | Self::Voucher(_)
        )
    }

    /// Returns the field as a JSON pointer, and its content.
    pub(super) fn in_release(self, release: u32) -> (&'static str, Json) {
        match self {
            Self::Owner(name) => (if release < 3 { "/owner" } else { "/holder" }, json!(name)),
            Self::Good => ("/standing", json!("Good")),
            Self::Stolen => ("/standing", json!("Stolen")),
            Self::Overdraft(cents) => ("/overdraft", json!(cents)),
            Self::Voucher(cents) => ("/voucher", json!(cents)),
            Self::Post => ("/shipping", json!(if release < 3 { "Post" } else { "Letter" })),
            Self::Fax => ("/shipping", json!("Fax")),
            Self::Courier => ("/shipping", json!("Courier")),
            Self::Street(name) => ("/address/street", json!(name)),
            Self::Floor(floor) => ("/address/floor", json!(floor)),
        }
    }

    /// Returns the names by which an error may blame this value. A value that no release changes has none.
    pub(super) fn names(self) -> &'static [&'static str] {
        match self {
            Self::Good | Self::Street(_) => &[],
            Self::Owner(_) => &["owner", "holder"],
            Self::Stolen => &["standing", "Stolen"],
            Self::Overdraft(_) => &["overdraft"],
            Self::Voucher(_) => &["voucher"],
            Self::Post => &["shipping", "Post", "Letter"],
            Self::Fax => &["shipping", "Fax"],
            Self::Courier => &["shipping", "Courier"],
            Self::Floor(_) => &["floor"],
        }
    }

    fn terms<R: Release>(self, release: u32) -> R::Terms {
        let (pointer, content) = self.in_release(release);
        let mut terms = json!(R::Terms::default());
        *terms.pointer_mut(pointer).expect("the release has the field") = content;
        serde_json::from_value(terms).expect("the release has the variant")
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Call {
    Deposit(u64),
    Set(Value),
    Enter(u64, Route, Value),
}

impl Call {
    pub(super) fn names(self) -> &'static [&'static str] {
        match self {
            Self::Deposit(_) => &["euros", "cents", "stamps", "miles"],
            Self::Set(value) | Self::Enter(_, _, value) => value.names(),
        }
    }
}

/// A client that uses the types of its replica's release.
pub(super) struct Caller {
    pub(super) system: ActorSystem,
    pub(super) release: u32,
}

impl Caller {
    pub(super) async fn call(&self, key: &str, call: Call) -> Result<(), ActorError> {
        match self.release {
            1 => self.call_as::<v1::State>(key, call).await,
            2 => self.call_as::<v2::State>(key, call).await,
            3 => self.call_as::<v3::State>(key, call).await,
            _ => self.call_as::<v4::State>(key, call).await,
        }
    }

    async fn call_as<R: Release>(&self, key: &str, call: Call) -> Result<(), ActorError> {
        let message = match call {
            Call::Deposit(euros) => Message::Deposit(euros),
            Call::Set(value) => Message::Set(value.terms::<R>(self.release)),
            Call::Enter(number, route, value) => {
                Message::Enter(number, route, value.terms::<R>(self.release))
            }
        };
        self.system.actor::<Account<R>>(key).request(message).await
    }

    pub(super) async fn read(&self, key: &str) -> Result<Json, ActorError> {
        match self.release {
            1 => self.read_as::<v1::State>(key).await,
            2 => self.read_as::<v2::State>(key).await,
            3 => self.read_as::<v3::State>(key).await,
            _ => self.read_as::<v4::State>(key).await,
        }
    }

    async fn read_as<R: Release>(&self, key: &str) -> Result<Json, ActorError> {
        let (account, _) = self.system.actor::<Account<R>>(key).state().await?;
        Ok(json!(account))
    }
}
