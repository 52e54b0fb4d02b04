//! The vocabulary of all layers: the traits of an application, values, commands, errors and limits.

pub(super) mod actor;
pub(super) mod ask;
pub(super) mod caller;
pub(super) mod clauses;
pub(super) mod command;
pub(super) mod error;
mod format;
pub(super) mod limits;
pub(super) mod losses;
pub(super) mod method;
mod migration;
pub(super) mod outputs;
mod position;
#[doc(hidden)]
pub mod returned;
pub(super) mod summary;
pub(super) mod value;
pub(super) mod workflow;

pub use actor::{Actor, ActorId, Effect, GaveUp, Publish};
pub use error::{ActorError, Failure};
pub(super) use format::ActorFormat;
pub use limits::{ActorLimits, DiskLimits, KEY_BYTES_MAX};
pub use method::{ActorMethod, MethodReply};
pub use migration::MigrationRules;
pub use position::{InvalidPosition, Position};
pub use value::Encoded;
pub(super) use vsr_replica::internal::bugs;
