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

mod client;

pub use super::handler::declared::Reads;
pub use super::state::index_key::{IndexKey, KeyPart};
pub use super::wire::range::{Cursor, InvalidCursor, TextRange};
pub use crate::actors::{
    handler::declared::{ActorQuery, Index, KEYS_MAX},
    state::indexes::IndexStats,
};
pub use client::{Find, Page, UntypedFind};
