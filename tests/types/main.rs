//! Tests that the check for changed types works with `Uuid`, `DateTime`, `Url` and `Decimal` fields, and that
//! stored data of every format can be opened.
//!
//! Each directory in `fixtures` holds [`bookings`], partly in a snapshot and partly in the log. Release
//! `ba03735` wrote the fixtures named after it. `types-2` and `backup-5` use the formats with those numbers.

mod ledger;

use ledger::{Booking, Kind, Ledger, Teller, Value, bookings};
use std::{
    fs,
    path::{Path, PathBuf},
};
use vsr_actor::{Backup, FileLog, Handle, ReplicaBuilder, ReplicaError, ReplicaId, prelude::*};

/// [`Kind`] with a variant inserted, which turns deposits into fees.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Shifted {
    Fee,
    Deposit,
    #[serde(rename = "cash withdrawal")]
    Withdraw,
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
}

fn empty_directory(name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("types").join(name);
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).expect("there is room");
    directory
}

fn copy_of(name: &str) -> PathBuf {
    let directory = empty_directory(name);
    for entry in fs::read_dir(fixture(name)).expect("the fixture exists") {
        let entry = entry.expect("it can be listed");
        fs::copy(entry.path(), directory.join(entry.file_name())).expect("there is room");
    }
    directory
}

async fn start<M: StateMachine>(directory: &Path, machine: M) -> Result<Handle<M>, ReplicaError> {
    let (id, log) = (ReplicaId(0), FileLog::new(directory).segment_bytes(1 << 16));
    ReplicaBuilder::new(id, [id], machine).storage(log).start().await
}

async fn stored<M: StateMachine, T: Send + 'static>(
    directory: &Path,
    machine: M,
    read: fn(&M) -> T,
) -> T {
    let replica = start(directory, machine).await.expect("the types are unchanged");
    let value = replica.client().read_linearizable(read).await.expect("it serves");
    replica.shutdown().await.expect("it stops");
    value
}

#[track_caller]
fn is_refused<T>(result: Result<T, ReplicaError>) {
    let text = result.err().expect("a variant has moved").to_string();
    assert!(
        text.contains("`Deposit` in `") && text.contains("was number 1 and is number 2"),
        "{text}"
    );
}

#[derive(Serialize, Deserialize)]
struct Last<T>(Option<T>);

impl<T: Value> StateMachine for Last<T> {
    type Operation = T;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, operation: T) {
        self.0 = Some(operation);
    }
}

async fn change_is_found<Then: Value, Now: Value>(name: &str, operation: Then) {
    let directory = empty_directory(name);
    let replica = start(&directory, Last(None)).await.expect("the directory is new");
    replica.client().request(operation.clone()).await.expect("it is a group of one");
    replica.shutdown().await.expect("it stops");
    is_refused(start(&directory, Last::<Now>(None)).await);
    assert_eq!(
        stored(&directory, Last::<Then>(None), |last| last.0.clone()).await,
        Some(operation)
    );
}

async fn change_is_found_behind<T: Value>(name: &str, value: T) {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Fields<T, K> {
        value: T,
        kind: K,
    }
    change_is_found::<_, Fields<T, Shifted>>(
        name,
        Fields { value: value.clone(), kind: Kind::Deposit },
    )
    .await;
    change_is_found::<_, (T, Shifted)>(name, (value, Kind::Deposit)).await;
}

#[tokio::test]
async fn a_change_behind_each_validated_type_is_refused() {
    let Booking::Named { id, at, receipt, amount, .. } = bookings().remove(0) else {
        panic!("it is the first")
    };
    change_is_found_behind("uuid", id).await;
    change_is_found_behind("date", at).await;
    change_is_found_behind("url", receipt).await;
    change_is_found_behind("decimal", amount).await;
}

#[tokio::test]
async fn a_directory_of_ba03735_opens_and_is_fully_described_afterwards() {
    let directory = copy_of("ledger-ba03735");
    // Format 1 is enough to refuse a change in front of the validated types.
    let text =
        start(&directory, Last::<u64>(None)).await.expect_err("it is another type").to_string();
    assert!(text.contains("was "), "{text}");
    assert_eq!(
        stored(&directory, Ledger::default(), |ledger| ledger.bookings.clone()).await,
        bookings()
    );
    is_refused(start(&directory, Ledger::<Shifted>::default()).await);
}

#[tokio::test]
async fn an_unnamed_snapshot_of_ba03735_opens_by_hand_and_with_the_macro() {
    struct Delegating(Ledger<Kind>);
    impl Snapshot for Delegating {
        delegate_snapshot!(0);
    }
    impl StateMachine for Delegating {
        type Operation = Booking<Kind>;
        type Reply = ();
        const NAMED_SINCE: Option<u32> = Some(0);

        fn handle_commit(&mut self, commit: &Commit, booking: Booking<Kind>) {
            self.0.handle_commit(commit, booking);
        }
    }
    let by_hand =
        stored(&copy_of("teller-ba03735"), Teller::default(), |it| it.0.bookings.clone()).await;
    let by_macro = stored(&copy_of("teller-ba03735"), Delegating(Ledger::default()), |it| {
        it.0.bookings.clone()
    })
    .await;
    assert_eq!((by_hand, by_macro), (bookings(), bookings()));
}

#[tokio::test]
async fn format_2_of_the_types_file_opens() {
    let directory = copy_of("types-2");
    is_refused(start(&directory, Ledger::<Shifted>::default()).await);
    assert_eq!(
        stored(&directory, Ledger::default(), |ledger| ledger.bookings.clone()).await,
        bookings()
    );
}

#[test]
fn backups_of_both_formats_load() {
    for name in ["backup-ba03735", "backup-5"] {
        let (_, ledger) =
            Backup::load(fixture(name), Ledger::default()).expect("the types are unchanged");
        assert_eq!(ledger.bookings, bookings());
    }
    is_refused(Backup::load(fixture("backup-5"), Ledger::<Shifted>::default()));
}
