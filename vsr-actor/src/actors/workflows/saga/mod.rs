//! Sagas: workflows in which the code says what each operation is.
//!
//! **A saga completes with its work done once, fails with nothing done, or waits for an operator.** [`step`], [`invoke`],
//! [`call`] and [`child`] only describe an operation. A role of the [`Saga`] runs it:
//!
//! | role | if done | if not done | if unknown |
//! |---|---|---|---|
//! | [`undoable`](Saga::undoable) | is undone if the saga aborts | fails | asks an operator |
//! | [`irreversible`](Saga::irreversible) | commits the saga | fails | asks an operator |
//! | [`independent`](Saga::independent) | stays | fails | fails |
//!
//! A failure aborts the saga, unless the code [catches](Planned::catch) it. After the commit it asks an operator instead.
//! `docs/sagas.md` explains the rules, and [`Saga`] has their details.
//!
//! ```
//! use std::time::Duration;
//! use vsr_actor::actors::{prelude::*, workflows::{saga::*, *}};
//!
//! # #[derive(Clone, Serialize, Deserialize)]
//! # struct Order { customer: String, cents: u64 }
//! # impl Workflow for Order { const NAME: &str = "order"; type Signal = bool; type Output = (); }
//! # async fn post(_: Order, _: Attempt) -> Result<(), EffectError> { Ok(()) }
//! async fn order(input: Order, mut cx: Saga<Order>) -> Result<(), Aborted> {
//!     let refund = step("refund", input.clone(), post);
//!     cx.undoable(step("charge", input.clone(), post), |()| refund).await?;
//!     if cx.signal(Duration::from_secs(86_400)).await? != Some(true) {
//!         return cx.abort("not approved");
//!     }
//!     cx.irreversible(step("ship", input, post)).await
//! }
//!
//! let effects = Effects::new().saga(order);
//! ```

mod answer;
mod context;
mod ending;
mod entry;
mod operation;
mod planned;
mod running;
mod undoable;
mod work;

pub use crate::actors::workflow_data::{
    question::{Choice, OperatorAnswer, Question, QuestionKind},
    terms::Role,
};
pub use answer::{Answer, Done, StepAnswer};
pub use context::Saga;
pub use operation::{Call, Child, Operation, Step, Voidable, call, child, invoke, step};
pub use planned::{Aborted, Planned};
pub use undoable::{Undoable, UndoableOperation, Undoables};

#[doc(hidden)]
pub use entry::RunContext;
