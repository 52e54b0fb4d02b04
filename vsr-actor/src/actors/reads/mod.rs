//! Indexes find actors by a value, and queries return a part of an actor.
//!
//! ```
//! use vsr_actor::actors::{prelude::*, reads::*};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Invoice { customer: String, cents: u64 }
//!
//! impl Actor for Invoice {
//!     const NAME: &str = "invoice";
//!     type Message = Invoice;
//!     type Reply = ();
//!
//!     fn handle_commit(&mut self, _: &mut ActorContext<Self>, new: Invoice) {
//!         *self = new;
//!     }
//!
//!     fn reads() -> Reads<Self> {
//!         Reads::new().index::<ByCustomer>().query::<Total>()
//!     }
//! }
//!
//! struct ByCustomer;
//!
//! impl Index for ByCustomer {
//!     const NAME: &str = "by-customer";
//!     type Actor = Invoice;
//!     type Key = String;
//!
//!     fn keys(_key: &str, invoice: &Invoice) -> impl IntoIterator<Item = String> {
//!         [invoice.customer.clone()]
//!     }
//! }
//!
//! #[derive(Serialize, Deserialize)]
//! struct Total;
//!
//! impl ActorQuery<Total> for Invoice {
//!     const QUERY: &str = "total";
//!     type Answer = u64;
//!
//!     fn query(&self, _: Total) -> u64 {
//!         self.cents
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = Cluster::in_process(3, Actors::<Invoice>::default).await?;
//! let system = ActorSystem::new(cluster.client());
//! system.actor::<Invoice>("17").request(Invoice { customer: "ada".into(), cents: 5 }).await?;
//!
//! assert_eq!(system.actor::<Invoice>("17").query(Total).await?, 5);
//! let page = system.find_equal::<ByCustomer>("ada").limit(50).query(Total).await?;
//! assert_eq!((page.rows, page.next), (vec![("17".into(), 5)], None));
//! # Ok(cluster.shutdown().await?)
//! # }
//! ```

pub(super) mod answer;
pub(super) mod catalog;
mod client;
pub(super) mod guarded;
pub(super) mod key;
pub(super) mod range;

pub use catalog::Reads;
pub use client::{Find, Page, UntypedFind};
pub use key::{IndexKey, KeyPart};
pub use range::{Cursor, InvalidCursor, TextRange};

use super::Actor;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The most keys that one actor may have in one index. Together they may take 1 MiB.
pub const KEYS_MAX: usize = 10_000;

const KEYS_BYTES_MAX: usize = 1 << 20;

/// A sorted list of the actors of one type. Declare it in [`Actor::reads`].
///
/// Its entries are committed together with their actor. A new index is filled in the background, and its reads fail
/// with [`IndexNotReady`](super::Failure::IndexNotReady) until then. Handlers cannot read an index.
pub trait Index: 'static {
    /// The name under which the index is stored. It must be unique for its actor type.
    const NAME: &'static str;

    /// Raise this when [`keys`](Self::keys) or [`Actor::upgrade`] gives existing actors other keys. The index is then
    /// filled again.
    const REVISION: u32 = 0;

    /// The type of the actors.
    type Actor: Actor;

    /// The value by which the actors are sorted. Actors with equal values are sorted by their own keys.
    type Key: IndexKey;

    /// Returns the values under which an actor is listed: none, one, or up to [`KEYS_MAX`]. They must depend only on
    /// the arguments.
    ///
    /// If this panics, hangs or returns too many, the actor's message still commits. Reads of the index then fail with
    /// [`IndexFailed`](super::Failure::IndexFailed), until that actor changes or the index is filled again.
    fn keys(key: &str, actor: &Self::Actor) -> impl IntoIterator<Item = Self::Key>;
}

/// A read of one actor that runs at a replica, so that only its answer travels. Declare it in [`Actor::reads`].
pub trait ActorQuery<Q>: Actor {
    /// The name by which callers ask for the query. It must be unique for its actor type.
    // With `NAME`, an application's `Account::NAME` would become ambiguous.
    const QUERY: &'static str;

    /// The result. Neither it nor `Q` is stored.
    type Answer: Serialize + DeserializeOwned + Send + 'static;

    /// Answers the query. A panic or a [timeout](crate::Config::handler_timeout) fails only this read.
    fn query(&self, query: Q) -> Self::Answer;
}

/// Describes an index of the group's primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IndexStats {
    /// The name of the actor type.
    pub actor_type: String,
    /// The name of the index.
    pub name: String,
    /// The parts of its key.
    pub key: Vec<KeyPart>,
    /// Whether it is filled.
    pub is_ready: bool,
    /// How many actors the pass in the background has visited, while there is one.
    pub visited: Option<u64>,
    /// The number of its entries.
    pub entries: u64,
    /// The number of actors for which [`Index::keys`] has failed.
    pub failed_actors: u64,
}
