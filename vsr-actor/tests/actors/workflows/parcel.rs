//! A type of workflow with a state, updates and an index, and a group that runs it.

use super::*;
use vsr_actor::actors::reads::{ActorQuery, Index, Reads};

#[derive(Serialize, Deserialize)]
pub(super) struct Parcel;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Tracking {
    pub(super) address: String,
    pub(super) has_left: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Move(String);

/// Makes the address this many bytes long.
#[derive(Serialize, Deserialize)]
pub(super) struct Inflate(pub(super) usize);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct TooLate;

pub(super) struct ByAddress;

pub(super) type ParcelCx = WorkflowContext<Parcel>;

impl Workflow for Parcel {
    const NAME: &str = "parcel";
    const RETENTION: Duration = Duration::from_secs(60);
    type Signal = ();
    type Output = String;

    fn reads() -> Reads<Run<Self>> {
        Reads::new().update::<Move>().update::<Inflate>().index::<ByAddress>().query::<HasLeft>()
    }
}

impl WorkflowState for Parcel {
    type State = Tracking;
}

impl WorkflowUpdate<Move> for Parcel {
    const UPDATE: &str = "move";
    /// The previous address.
    type Accepted = String;
    type Refused = TooLate;

    fn update(tracking: &mut Tracking, Move(address): Move) -> Result<String, TooLate> {
        // The change comes first, so that a refusal or a panic has something to discard.
        let previous = std::mem::replace(&mut tracking.address, address);
        assert_ne!(tracking.address, "panic");
        if tracking.has_left { Err(TooLate) } else { Ok(previous) }
    }
}

thread_local!(pub(super) static INFLATIONS: std::cell::Cell<u32> = const { std::cell::Cell::new(0) });

impl WorkflowUpdate<Inflate> for Parcel {
    const UPDATE: &str = "inflate";
    type Accepted = ();
    type Refused = ();

    fn update(tracking: &mut Tracking, Inflate(bytes): Inflate) -> Result<(), ()> {
        INFLATIONS.set(INFLATIONS.get() + 1);
        tracking.address = "x".repeat(bytes);
        Ok(())
    }
}

impl Index for ByAddress {
    const NAME: &str = "by-address";
    type Actor = Run<Parcel>;
    type Key = String;

    fn keys(_: &str, run: &Run<Parcel>) -> impl IntoIterator<Item = String> {
        run.state().map(|tracking| tracking.address.chars().take(20).collect())
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct HasLeft;

impl ActorQuery<HasLeft> for Run<Parcel> {
    const QUERY: &str = "has-left";
    type Answer = bool;

    fn query(&self, _: HasLeft) -> bool {
        self.state().is_some_and(|tracking| tracking.has_left)
    }
}

pub(super) fn to(address: &str) -> Move {
    Move(address.into())
}

pub(super) async fn address(parcel: &WorkflowRef<Parcel>) -> String {
    parcel.state().await.unwrap().unwrap().address
}

/// Leaves after a signal or an hour, and returns its address after a second signal.
pub(super) async fn deliver(_: Parcel, cx: ParcelCx) -> Ended {
    cx.signal(HOUR).await?;
    cx.state(|tracking| tracking.has_left = true);
    cx.signal(DAY).await?;
    Ok(cx.state(|tracking| tracking.address.clone()))
}

/// Lets `deliver` end.
pub(super) async fn finish(parcel: &WorkflowRef<Parcel>) -> String {
    parcel.signal(()).await.unwrap();
    parcel.signal(()).await.unwrap();
    timeout(60 * SECOND, parcel.result()).await.unwrap().unwrap().unwrap()
}

pub(super) struct Depot {
    group: Group<OtherFlowTypes>,
    pub(super) parcel: WorkflowRef<Parcel>,
}

impl Deref for Depot {
    type Target = Group<OtherFlowTypes>;

    fn deref(&self) -> &Self::Target {
        &self.group
    }
}

impl Depot {
    /// Starts the parcel "key", and lets its code run until it waits.
    pub(super) async fn start<F>(
        code: impl Fn(Parcel, ParcelCx) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Ended> + Send + 'static,
    {
        let mut group = seeded_group().await;
        group.deploy(Effects::new().workflow(code));

        let parcel = group.system.workflow("key");
        parcel.start(Parcel).await.unwrap();
        sleep(SECOND).await;
        Self { group, parcel }
    }

    /// Replaces the primary with one that runs these effects.
    pub(super) async fn fail_over(&mut self, effects: Effects) {
        self.group.crash_primary().await;
        self.group.deploy(effects);
        self.system.with_deadline(HOUR).stats().await.unwrap();
    }
}
