//! Repeats a test with a cancellation or a failure at each operation of its workflow.

use super::{Driver, INTERRUPTED, TestWorkflow, decoded, expect};
use crate::{
    actors::{
        model::{Encoded, Failure, ask::AskHeader, value::encoded_checked},
        test_actor::TestActor,
        workflow_data::{
            control::{Control, LibraryMessage},
            journal::{Attempts, Kind},
        },
        workflows::{Workflow, WorkflowContext, WorkflowError, WorkflowMessage, replay::Code},
    },
    util::caught,
};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Fault {
    Cancellation,
    /// The operation fails without reaching its mock.
    Failure,
    /// A step reaches its mock, and is given up anyway.
    LostAnswer,
}

impl Fault {
    fn all_for(kind: Kind) -> &'static [Self] {
        match kind {
            Kind::Step => &[Self::Cancellation, Self::Failure, Self::LostAnswer],
            Kind::Call | Kind::Child => &[Self::Cancellation, Self::Failure],
            _ => &[Self::Cancellation],
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Cancellation => "a cancellation",
            Self::Failure => "a failure",
            Self::LostAnswer => "a lost answer",
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Interruption {
    operation: u32,
    fault: Fault,
}

impl<W: Workflow> TestWorkflow<W> {
    /// Runs `test` on a new workflow, and then again for each way in which one of its operations can be interrupted.
    /// Returns the number of runs. For a saga, use [`check_saga`](Self::check_saga).
    ///
    /// The workflow is cancelled during each operation in turn. Each step, call and child also fails once without reaching
    /// its mock, and each step is given up once although it has reached its mock. `test` sets the mocks, drives the
    /// workflow, and asserts what must hold in every case.
    ///
    /// ```
    /// # #![allow(deprecated)]
    /// use std::{cell::Cell, rc::Rc};
    /// use vsr_actor::actors::{prelude::*, workflows::*};
    ///
    /// # #[derive(Serialize, Deserialize)]
    /// # struct Trip;
    /// # impl Workflow for Trip { const NAME: &str = "trip"; type Signal = (); type Output = (); }
    /// # async fn post(_: Attempt) -> Result<(), EffectError> { Err("no network in tests".into()) }
    /// async fn trip(_: Trip, cx: WorkflowContext<Trip>) -> Result<(), WorkflowError> {
    ///     cx.step("book", post).undo(&cx, |cx, _| cx.step("unbook", post)).await?;
    ///     cx.step("mail", post).await
    /// }
    ///
    /// let runs = TestWorkflow::interrupt_each("17", Trip, trip, |test| {
    ///     let is_booked = Rc::new(Cell::new(false));
    ///     for (step, books) in [("book", true), ("unbook", false)] {
    ///         let is_booked = is_booked.clone();
    ///         test.on_step(step, move |_| Ok(is_booked.set(books)));
    ///     }
    ///     test.on_step("mail", |_| Ok(()));
    ///     assert_eq!(is_booked.get(), test.result().unwrap().is_ok());
    /// });
    /// assert_eq!(runs, 7);
    /// ```
    ///
    /// # Panics
    /// If `test` panics or leaves the workflow stuck. The message names the interruption.
    #[track_caller]
    pub fn interrupt_each<F>(
        key: impl AsRef<str>,
        input: W,
        code: impl Fn(W, WorkflowContext<W>) -> F + Send + Sync + 'static,
        mut test: impl FnMut(&mut Self),
    ) -> usize
    where
        F: Future<Output = Result<W::Output, WorkflowError>> + Send + 'static,
    {
        let input = expect(encoded_checked(&input));
        let code = Code::new(code);
        let mut run = |interruption| {
            let mut workflow = Self::start_with(
                TestActor::new(&key),
                decoded(input.clone()),
                code.clone(),
                interruption,
                Default::default(),
            );
            test(&mut workflow);
            if let Some(reason) = workflow.timeline().info.stuck {
                panic!("the workflow is stuck: {reason}");
            }
            workflow.driver.into_inner().issued
        };

        let mut runs = 1;
        for (operation, label) in run(None) {
            for &fault in Fault::all_for(label.kind) {
                runs += 1;
                if let Err(panic) = caught(|| run(Some(Interruption { operation, fault }))) {
                    panic!("with {} at operation {operation}, `{label}`: {panic}", fault.name());
                }
            }
        }
        runs
    }
}

impl<W: Workflow> Driver<W> {
    pub(super) fn fault_at(&self, operation: u32) -> Option<Fault> {
        self.interruption
            .filter(|planned| planned.operation == operation)
            .map(|planned| planned.fault)
    }

    pub(super) fn cancel_if_due(&mut self) {
        let is_due = |planned: &mut Interruption| {
            planned.fault == Fault::Cancellation && self.issued.contains_key(&planned.operation)
        };
        if self.interruption.take_if(is_due).is_some() || self.faults.take_cancellation() {
            expect(self.actor.request(WorkflowMessage::Cancel));
        }
    }

    /// Returns the answer to a call or to the start of a child, if that must fail.
    pub(super) fn failure_for(&self, message: &Encoded) -> Option<Control> {
        let (question, _) = AskHeader::split(message);
        let with_waiter =
            question.as_ref().and_then(|question| question.then(true)).unwrap_or(message);
        let (waiter, error) = match with_waiter.decode().ok()? {
            LibraryMessage::Internal(Control::Replied(waiter)) => {
                (waiter, Failure::Panicked.into())
            }
            LibraryMessage::StartFor(_, parent) => (parent.waiter, INTERRUPTED.into()),
            _ => return None,
        };
        let fails =
            self.fault_at(waiter.id) == Some(Fault::Failure) || self.faults.refuses(waiter.id);
        fails.then(|| match question {
            Some(_) => Control::Done(waiter, Err(error), Attempts::default()),
            None => Control::SagaFailed(waiter, error),
        })
    }
}
