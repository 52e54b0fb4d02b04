//! The state that a workflow shares with its callers, and the updates by which they change it.

use super::Workflow;
use crate::actors::{
    handler::repeats::compare,
    model::{
        Encoded, Failure,
        actor::Compare,
        losses::{decode_received, decode_written},
        summary::content_hash,
        value::{decode_whole, encoded_checked},
    },
    workflow_data::{journal::no_value, state_change::StoredState},
};
use serde::{Serialize, de::DeserializeOwned};

/// A workflow with a state that its code [writes](crate::actors::workflows::WorkflowContext::state), and that callers, indexes and queries
/// read without a replay.
///
/// The state starts as its `Default`. The function can use it also after a cancellation. It is
/// encoded after each use, so a `#[serde(skip)]` field keeps nothing.
///
/// Callers see a write once the function reaches its next wait. Their
/// [reads](super::WorkflowRef::state) are linearizable and run no workflow code, so they also work
/// while the workflow is stuck, and after its end until it expires. Indexes and queries read the
/// state with `run.state()`, and the HTTP gateway can serve it.
///
/// # Example
/// ```
/// use std::time::Duration;
/// use vsr_actor::actors::{prelude::*, reads::Reads, workflows::*};
///
/// #[derive(Serialize, Deserialize)]
/// struct Parcel;
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Progress { address: String, has_left: bool }
///
/// #[derive(Serialize, Deserialize)]
/// struct Move(String);
///
/// impl Workflow for Parcel {
///     const NAME: &str = "parcel";
///     type Signal = ();
///     type Output = ();
///
///     fn reads() -> Reads<Run<Self>> {
///         Reads::new().update::<Move>()
///     }
/// }
///
/// impl WorkflowState for Parcel {
///     type State = Progress;
/// }
///
/// impl WorkflowUpdate<Move> for Parcel {
///     const UPDATE: &str = "move";
///     type Accepted = ();
///     type Refused = String;
///
///     fn update(progress: &mut Progress, Move(address): Move) -> Result<(), String> {
///         if progress.has_left {
///             return Err("too late".into());
///         }
///         progress.address = address;
///         Ok(())
///     }
/// }
///
/// async fn parcel(_: Parcel, cx: WorkflowContext<Parcel>) -> Result<(), WorkflowError> {
///     cx.wait_until(Duration::MAX, |progress| !progress.address.is_empty()).await?;
///     let address = cx.state(|progress| {
///         progress.has_left = true;
///         progress.address.clone()
///     });
///     cx.step_with("ship", address, async |address, _| Ok(println!("to {address}"))).await
/// }
///
/// let mut test = TestWorkflow::start("17", Parcel, parcel);
/// assert_eq!(test.update(Move("home".into())), Ok(Ok(())));
/// assert_eq!(test.update(Move("office".into())), Ok(Err("too late".into())));
/// assert_eq!(test.state().unwrap().address, "home");
/// ```
pub trait WorkflowState: Workflow {
    /// It starts as its default, and changes [like the type of an actor](crate::actors::Actor#changing-a-type). It may
    /// have up to [`message_bytes_max`](crate::actors::ActorLimits::message_bytes_max).
    type State: Default + Serialize + DeserializeOwned + Send + 'static;
}

/// A change of a running workflow's [state](WorkflowState) that a caller [asks for](crate::actors::workflows::WorkflowRef::update). Declare it
/// with [`Reads::update`](crate::actors::reads::Reads::update).
///
/// # When an update runs
/// An update runs only while the function waits, so it never runs between two lines without an
/// `.await` between them. It does not wait for a step or a sleep to end. It sees the function's
/// reaction to all earlier outcomes, signals and updates.
///
/// It is also accepted after a `wait_until` has timed out. If the function continues then, mark the
/// state as closed with `cx.state`, and let the update refuse a closed state.
///
/// An update cannot do I/O. Let it record the request in the state, and let the function run a step
/// and write the outcome there.
pub trait WorkflowUpdate<U>: WorkflowState {
    /// Its name among the updates of this type of workflow.
    const UPDATE: &'static str;

    /// The reply if the state is changed.
    type Accepted: Serialize + DeserializeOwned + Send + 'static;

    /// The reply if it is not.
    type Refused: Serialize + DeserializeOwned + Send + 'static;

    /// Decides on the state that the code has reached. It runs like a handler, and not in a replay, so its rules may
    /// change freely.
    ///
    /// # Errors
    /// A refusal discards the changes to `state`, and so does a panic.
    fn update(state: &mut Self::State, update: U) -> Result<Self::Accepted, Self::Refused>;
}

impl Default for StoredState {
    fn default() -> Self {
        Self { value: no_value(), writer: 0 }
    }
}

impl StoredState {
    pub(super) fn of<W: WorkflowState>(state: &W::State, writer: u32) -> Result<Self, Failure> {
        Ok(Self { value: encoded_checked(state)?, writer })
    }

    fn sorted<W: WorkflowState>(state: &W::State, writer: u32) -> Result<Self, Failure> {
        let bytes = crate::codec::encode_sorted(state).map_err(Failure::unencodable::<W::State>)?;
        Ok(Self { value: Encoded(bytes.into()), writer })
    }

    /// Fails if this binary would lose a field that it may not drop.
    pub(super) fn load<W: WorkflowState>(&self, binary: u32) -> Result<W::State, Failure> {
        if self.value.is_empty() {
            return Ok(W::State::default());
        }
        decode_written(&self.value, self.writer, binary, W::MIGRATION).map(|(state, _)| state)
    }
}

/// Decodes a state for a reader.
pub fn shown<W: WorkflowState>(value: &Encoded) -> Result<W::State, crate::PayloadError> {
    if value.is_empty() { Ok(W::State::default()) } else { decode_received(value, W::MIGRATION) }
}

/// The encoded reply to an update.
pub(super) type Verdict = Result<Encoded, Encoded>;

/// Returns the reply, and the states before and after an accepted update. The number is the version of this binary.
type Apply =
    fn(&StoredState, &Encoded, u32) -> Result<(Verdict, Option<[StoredState; 2]>), Failure>;

/// One [`WorkflowUpdate`] without its types.
#[derive(Clone, Copy)]
pub(in crate::actors) struct DeclaredUpdate {
    pub(super) apply: Apply,
    pub(super) compare: Compare,
    pub(super) state_type: StateType,
    #[cfg(feature = "json")]
    pub(in crate::actors) from_json: fn(&str) -> Result<Encoded, String>,
}

/// What a replay needs to know about a [`WorkflowState::State`]. Both functions take the version of this binary.
#[derive(Clone, Copy)]
pub(super) struct StateType {
    pub(super) initial: fn(u32) -> Option<StoredState>,
    /// Returns a hash that equal states have, or `None` if this one cannot be read.
    pub(super) content: fn(&StoredState, u32) -> Option<u64>,
}

impl StateType {
    pub(super) fn of<W: WorkflowState>() -> Self {
        Self {
            initial: |binary| StoredState::of::<W>(&W::State::default(), binary).ok(),
            content: |stored, binary| content_hash(&stored.load::<W>(binary).ok()?),
        }
    }
}

impl DeclaredUpdate {
    pub(super) fn of<W: WorkflowUpdate<U>, U: Serialize + DeserializeOwned>() -> Self {
        let apply: Apply = |stored, update, binary| {
            let mut state = stored.load::<W>(binary)?;
            let update = match decode_whole::<U>(update)? {
                (update, None) => update,
                (_, Some(field)) => {
                    return Err(Failure::unencodable::<U>(format!(
                        "the primary does not know its field `{field}`"
                    )));
                }
            };

            let before = StoredState::sorted::<W>(&state, binary)?;
            Ok(match W::update(&mut state, update) {
                Ok(accepted) => {
                    encoded_checked(&state)?;
                    let after = StoredState::sorted::<W>(&state, binary)?;
                    (Ok(encoded_checked(&accepted)?), Some([before, after]))
                }
                Err(refused) => (Err(encoded_checked(&refused)?), None),
            })
        };
        Self {
            apply,
            compare: compare::<U>,
            state_type: StateType::of::<W>(),
            #[cfg(feature = "json")]
            from_json: crate::actors::json::encoded::<U>,
        }
    }
}

pub(super) fn typed_verdict<W: WorkflowUpdate<U>, U>(
    verdict: Verdict,
) -> Result<Result<W::Accepted, W::Refused>, crate::PayloadError> {
    match verdict {
        Ok(accepted) => accepted.decode().map(Ok),
        Err(refused) => refused.decode().map(Err),
    }
}
