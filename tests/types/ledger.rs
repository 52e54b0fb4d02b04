//! The state machine of the fixtures. Changing these types makes the fixtures unreadable.

use chrono::{DateTime, Utc};
use rust_decimal::Decimal;
use serde::de::DeserializeOwned;
use std::{collections::BTreeMap, fmt::Debug, io};
use url::Url;
use uuid::Uuid;
use vsr_actor::{Frozen, prelude::*};

pub(crate) trait Value:
    Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static
{
}
impl<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static> Value for T {}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Deposit,
    #[serde(rename = "cash withdrawal")]
    Withdraw,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Booking<K> {
    Named { id: Uuid, at: DateTime<Utc>, receipt: Url, amount: Decimal, kind: K },
    Positional(Uuid, DateTime<Utc>, Url, Decimal, K),
    Undo(Option<Box<Booking<K>>>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ledger<K> {
    #[serde(alias = "entries")]
    pub(crate) bookings: Vec<Booking<K>>,
    pub(crate) by_url: BTreeMap<Url, (DateTime<Utc>, u64)>,
}

impl<K> Default for Ledger<K> {
    fn default() -> Self {
        Self { bookings: Vec::new(), by_url: BTreeMap::new() }
    }
}

impl<K: Value> StateMachine for Ledger<K> {
    type Operation = Booking<K>;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, booking: Booking<K>) {
        if let Booking::Positional(_, at, receipt, ..) = &booking {
            self.by_url.insert(receipt.clone(), (*at, self.bookings.len() as u64));
        }
        self.bookings.push(booking);
    }
}

/// Forwards two methods of `Snapshot` by hand, so its snapshots have no names despite `NAMED_SINCE`.
#[derive(Default)]
pub(crate) struct Teller(pub(crate) Ledger<Kind>);

impl Snapshot for Teller {
    fn snapshot(&self) -> Frozen {
        self.0.snapshot()
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        self.0.restore(from)
    }
}

impl StateMachine for Teller {
    type Operation = Booking<Kind>;
    type Reply = ();
    const NAMED_SINCE: Option<u32> = Some(0);

    fn handle_commit(&mut self, commit: &Commit, booking: Booking<Kind>) {
        self.0.handle_commit(commit, booking);
    }
}

/// Returns the operations in the fixtures.
pub(crate) fn bookings() -> Vec<Booking<Kind>> {
    let booking = |n: u32| {
        let (id, amount) = (Uuid::from_u128(n.into()), Decimal::new(n.into(), 2));
        let at = DateTime::from_timestamp(n.into(), 0).expect("it is in range");
        let receipt = Url::parse(&format!("https://example.org/{n}")).expect("it is a URL");
        match n % 3 {
            0 => Booking::Named { id, at, receipt, amount, kind: Kind::Deposit },
            1 => Booking::Positional(id, at, receipt, amount, Kind::Withdraw),
            _ => Booking::Undo(None),
        }
    };
    (0..12).map(booking).collect()
}
