//! Finds the code of each workflow from the group's list of types.

use super::{Run, Workflow, WorkflowContext, WorkflowError};
use crate::actors::{
    effects::Effects, handler::type_list::ActorTypes, machine::Actors, model::returned::RunResult,
};

/// A workflow whose code takes the resources `R`. [`#[workflow]`](macro@crate::workflow) implements it with `run`.
#[diagnostic::on_unimplemented(
    message = "the workflow `{Self}` has no code that takes the resources `{R}`",
    label = "write its `run` in a `#[workflow]` block, and pass the type of its third parameter here",
    note = "all workflows of a group take the same resources, or none"
)]
pub trait WorkflowCode<R>: Workflow {
    /// The workflow's function.
    fn code(
        self,
        cx: WorkflowContext<Self>,
        resources: R,
    ) -> impl Future<Output = Result<Self::Output, WorkflowError>> + Send + 'static;
}

/// Actor types whose workflows all have code that takes the resources `R`.
///
/// A hand-written actor needs one line: `impl<R> WorkflowList<R> for Account {}`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an `#[actor]`, or the `Run` of a workflow",
    label = "for a hand-written actor, add `impl<R> WorkflowList<R> for {Self} {{}}`"
)]
pub trait WorkflowList<R> {
    #[doc(hidden)]
    fn add_workflows(effects: Effects, _resources: &R) -> Effects {
        effects
    }
}

impl<W: WorkflowCode<R>, R: Clone + Send + Sync + 'static> WorkflowList<R> for Run<W> {
    fn add_workflows(effects: Effects, resources: &R) -> Effects {
        let resources = resources.clone();
        effects.workflow(move |input: W, cx| input.code(cx, resources.clone()))
    }
}

macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<R, $first: WorkflowList<R>, $($rest: WorkflowList<R>),*> WorkflowList<R> for ($first, $($rest,)*) {
            fn add_workflows(effects: Effects, resources: &R) -> Effects {
                $(let effects = $rest::add_workflows(effects, resources);)*
                $first::add_workflows(effects, resources)
            }
        }
        tuples!($($rest)*);
    };
}

tuples!(A B C D E F G H I J K L);

impl<T: ActorTypes, const VERSION: u32> Actors<T, VERSION> {
    /// Returns [`Effects`] with the code of all listed workflows. It does not compile if one has none.
    ///
    /// Each run gets a clone of `resources`, such as a database pool. Pass `()` if no workflow needs any. An
    /// `Arc` needs [no clone for each step](macro@crate::workflow).
    pub fn workflows<R>(resources: R) -> Effects
    where
        T: WorkflowList<R>,
    {
        T::add_workflows(Effects::new(), &resources)
    }
}

impl<T> RunResult for Result<T, WorkflowError> {
    type Output = T;
}
