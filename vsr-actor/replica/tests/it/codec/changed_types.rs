//! Data is never read with types that have changed, however it reaches a replica.

use crate::common::Directory;
use serde::de::DeserializeOwned;
use std::{
    fmt::Debug,
    fs, io,
    marker::PhantomData,
    path::Path,
    sync::{Arc, Mutex},
};
use vsr_replica::{
    Backup, Config, FileLog, Frozen, Handle, Message, ReplicaBuilder, ReplicaError, ReplicaId,
    Transport,
    observe::Event,
    prelude::*,
    vsr_core::{Body, ClusterId, DescriptionMessage, Part, Suffix},
};
use vsr_test_support::ReplicaNetwork;

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

trait Value: Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static {}
impl<T: Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static> Value for T {}

/// Keeps its operations. With `NAMED`, it is in version 1, which brings names.
#[derive(Serialize, Deserialize)]
struct Keeper<T, const NAMED: bool = false>(Vec<T>);

impl<T: Value, const NAMED: bool> StateMachine for Keeper<T, NAMED> {
    type Operation = T;
    type Reply = ();
    const VERSION: u32 = NAMED as u32;
    const NAMED_SINCE: Option<u32> = if NAMED { Some(1) } else { None };

    fn handle_commit(&mut self, _: &Commit, operation: T) {
        self.0.push(operation);
    }
}

/// Has a state that never changes its type, so only its operations can show a change.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct Printer<T>(Vec<String>, PhantomData<T>);

impl<T: Value> StateMachine for Printer<T> {
    type Operation = T;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, operation: T) {
        self.0.push(format!("{operation:?}"));
    }
}

fn keeper<T>() -> Keeper<T> {
    Keeper(Vec::new())
}

fn printer<T>() -> Printer<T> {
    Printer(Vec::new(), PhantomData)
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Pay {
    from: u32,
    to: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Swapped {
    to: u32,
    from: u32,
}

const PAY: Pay = Pay { from: 1, to: 2 };

/// Validates its text, so what follows it in a tuple is only seen in real values.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Iban(String);

impl TryFrom<String> for Iban {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.starts_with("DE") { Ok(Self(text)) } else { Err("not an IBAN") }
    }
}

fn hidden() -> (Iban, Pay) {
    (Iban("DE02".into()), PAY)
}

fn alone<M: StateMachine>(directory: &Path, machine: M) -> ReplicaBuilder<M> {
    ReplicaBuilder::new(IDS[0], [IDS[0]], machine)
        .storage(FileLog::new(directory).segment_bytes(1 << 16))
}

/// Returns a directory whose log has one operation.
async fn with_log<M: StateMachine>(machine: M, operation: M::Operation) -> Directory {
    let directory = Directory::new();
    let replica = alone(&directory.0, machine).start().await.expect("the directory is new");
    replica.client().request(operation).await.map(drop).expect("it is a group of one");
    replica.shutdown().await.expect("it stops");
    directory
}

/// Returns a directory with a snapshot and no operations in its log.
async fn with_snapshot(machine: impl StateMachine) -> Directory {
    let directory = Directory::new();
    FileLog::new(&directory.0)
        .seed(IDS[0], &Config::default(), machine)
        .await
        .expect("the directory is new");
    directory
}

async fn opens(builder: ReplicaBuilder<impl StateMachine>) -> Result<(), ReplicaError> {
    let replica = builder.start().await?;
    replica.client().read_linearizable(|_| ()).await.expect("it serves");
    replica.shutdown().await
}

#[track_caller]
fn is_refused<T>(result: Result<T, ReplicaError>) {
    let text = result.err().expect("the types have changed").to_string();
    assert!(
        text.contains("`from` in `") && text.contains("was number 1 and is number 2"),
        "{text}"
    );
}

/// Waits for a replica to stop. The timeout turns a missed change into a failure instead of a hang.
async fn stopped(replica: &Handle<impl StateMachine>) -> Result<(), ReplicaError> {
    let timeout = std::time::Duration::from_secs(60);
    tokio::time::timeout(timeout, replica.join()).await.expect("the replica must stop")
}

/// Collects the warnings about types.
fn warnings<M: StateMachine>(
    builder: ReplicaBuilder<M>,
) -> (ReplicaBuilder<M>, Arc<Mutex<String>>) {
    let all = Arc::new(Mutex::new(String::new()));
    let seen = all.clone();
    let observer = move |record: &Record<'_>| {
        if let Event::StorageNoticed { what } = record.event {
            seen.lock().expect("no test panics here").push_str(what);
        }
    };
    (builder.observer(observer), all)
}

#[tokio::test]
async fn a_change_that_only_real_values_show_is_refused() {
    let log = with_log(printer(), hidden()).await;
    is_refused(alone(&log.0, printer::<(Iban, Swapped)>()).start().await);
    opens(alone(&log.0, printer::<(Iban, Pay)>())).await.expect("the refusal changed nothing");

    let snapshot = with_snapshot(Keeper::<_>(vec![hidden()])).await;
    is_refused(alone(&snapshot.0, keeper::<(Iban, Swapped)>()).start().await);
    opens(alone(&snapshot.0, keeper::<(Iban, Pay)>())).await.expect("the refusal changed nothing");
}

#[tokio::test]
async fn a_number_that_has_become_a_string_is_not_taken_for_a_length_to_allocate() {
    let snapshot = with_snapshot(Keeper::<_>(vec![(hidden().0, 1_u64 << 60)])).await;
    let text = alone(&snapshot.0, keeper::<(Iban, String)>())
        .start()
        .await
        .expect_err("it differs")
        .to_string();
    assert!(text.contains("was u64 and is text"), "{text}");
}

#[tokio::test]
async fn bytes_may_become_a_string_only_if_they_are_one() {
    let (text, binary) =
        (with_log(printer(), vec![b'a']).await, with_log(printer(), vec![0xff_u8]).await);
    opens(alone(&text.0, printer::<String>())).await.expect("it is UTF-8");
    assert!(alone(&binary.0, printer::<String>()).start().await.is_err());
}

#[tokio::test]
async fn a_variant_may_be_removed_only_if_none_is_stored() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    enum Both {
        Open,
        Close,
    }
    #[derive(Clone, Debug, Serialize, Deserialize)]
    enum One {
        Open,
    }
    let unused = with_log(printer(), Both::Open).await;
    opens(alone(&unused.0, printer::<One>())).await.expect("`Close` was never stored");
    let used = with_log(printer(), Both::Close).await;
    let text =
        alone(&used.0, printer::<One>()).start().await.expect_err("it is in the log").to_string();
    assert!(text.contains("a stored `Operation` cannot be decoded"), "{text}");
}

#[tokio::test]
async fn force_and_restore_compare_the_types_and_pass_the_description_on() {
    let directory = with_log(keeper(), hidden()).await;
    let (log, scratch) = (FileLog::new(&directory.0), Directory::new());
    let target = |name: &str| FileLog::new(scratch.0.join(name));
    let changed = keeper::<(Iban, Swapped)>;
    let unchanged = keeper::<(Iban, Pay)>;
    is_refused(log.force(changed()).await);
    is_refused(target("copy").force_from(&directory.0, IDS[0], ClusterId(7), changed()).await);

    log.force(unchanged()).await.expect("the types are the same");
    is_refused(alone(&directory.0, changed()).start().await);
    let snapshot = directory.files("", "snapshot-").pop().expect("a forced group has one");
    is_refused(target("snapshot").force_from(snapshot, IDS[0], ClusterId(7), changed()).await);

    let (replica, backup) = (
        alone(&directory.0, unchanged()).start().await.expect("it is intact"),
        scratch.0.join("backup"),
    );
    replica.backup(&backup, |_| ()).await.expect("there is room");
    replica.shutdown().await.expect("it stops");
    is_refused(Backup::load(&backup, changed()));
    is_refused(target("wrong").force_from(&backup, IDS[0], ClusterId(7), changed()).await);
    assert_eq!(Backup::load(&backup, unchanged()).expect("the types are the same").1.0[0].1, PAY);
    target("right")
        .force_from(&backup, IDS[0], ClusterId(7), unchanged())
        .await
        .expect("they are the same");

    let mut bytes = fs::read(&backup).expect("it was written");
    *bytes.last_mut().expect("it is not empty") ^= 1;
    fs::write(&backup, bytes).expect("there is room");
    assert!(
        Backup::verify(&backup)
            .expect_err("its description is damaged")
            .to_string()
            .contains("damaged")
    );
}

#[tokio::test]
async fn a_types_file_that_cannot_be_used_stops_the_start() {
    let directory = with_log(keeper(), PAY).await;
    let (file, start) = (directory.0.join("types"), || alone(&directory.0, keeper::<Pay>()));
    let intact = fs::read(&file).expect("it was written");
    for damaged in [&intact[..intact.len() - 1], &intact[1..], b"something else"] {
        fs::write(&file, damaged).expect("there is room");
        let text = start().start().await.expect_err("it cannot compare").to_string();
        assert!(text.contains("types is damaged"), "{text}");
    }
    fs::remove_file(&file).expect("it is there");
    fs::create_dir(directory.0.join("types.new")).expect("there is room");
    let text = start().start().await.expect_err("it cannot store the description").to_string();
    assert!(text.contains("cannot write"), "{text}");

    fs::remove_dir(directory.0.join("types.new")).expect("it is there");
    for wanted in [true, false] {
        let (builder, warned) = warnings(start());
        opens(builder).await.expect("a missing file is no error");
        assert_eq!(
            warned.lock().expect("no panic").contains("cannot check that `Operation`"),
            wanted
        );
    }
}

#[derive(Default)]
struct Network(ReplicaNetwork);

/// Changes or drops what a replica sends.
struct Filtered<F>(Box<dyn Transport>, F);

impl<F: FnMut(Message) -> Option<Message> + Send + 'static> Transport for Filtered<F> {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        if let Some(message) = (self.1)(message) {
            self.0.send_vsr(to, message);
        }
    }
}

impl Network {
    async fn start<M: StateMachine>(
        &mut self,
        id: ReplicaId,
        builder: ReplicaBuilder<M>,
    ) -> Handle<M> {
        self.start_filtered(id, builder, Some).await
    }

    async fn start_filtered<M: StateMachine>(
        &mut self,
        id: ReplicaId,
        builder: ReplicaBuilder<M>,
        filter: impl FnMut(Message) -> Option<Message> + Send + 'static,
    ) -> Handle<M> {
        self.0.start_wrapped(id, builder, |transport| Filtered(transport, filter)).await
    }

    /// Starts replica 1 and adds it to the group of `first` as a learner.
    async fn add<M: StateMachine>(
        &mut self,
        first: &Handle<impl StateMachine>,
        builder: ReplicaBuilder<M>,
    ) -> Handle<M> {
        let second = self.start(IDS[1], builder).await;
        first
            .change(first.members().now.change().learner(IDS[1], ""))
            .await
            .expect("it asks to join");
        second
    }
}

fn joining<M: StateMachine>(machine: M) -> ReplicaBuilder<M> {
    ReplicaBuilder::join(IDS[1], [IDS[0]], machine)
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_joins_with_other_types_stops_although_descriptions_are_lost() {
    let (mut network, mut lost) = (Network::default(), 0);
    let loses_five = move |message: Message| {
        lost += usize::from(message.as_description().is_some());
        Some(message).filter(|message| message.as_description().is_none() || lost > 5)
    };
    let first = network
        .start_filtered(IDS[0], ReplicaBuilder::new(IDS[0], [IDS[0]], printer()), loses_five)
        .await;
    first.client().request(PAY).await.expect("it is a group of one");
    let second = network.add(&first, joining(printer::<Swapped>())).await;
    is_refused(stopped(&second).await);
    assert_eq!(second.status().protocol.applied.0, 0);
    first.client().request(PAY).await.expect("the group continues");
}

#[tokio::test(start_paused = true)]
async fn a_refused_replica_joins_with_the_right_binary() {
    let (mut network, directory) = (Network::default(), Directory::new());
    let first = network.start(IDS[0], ReplicaBuilder::new(IDS[0], [IDS[0]], printer())).await;
    first.client().request(hidden()).await.expect("it is a group of one");
    let wrong =
        network.add(&first, joining(printer::<(Iban, Swapped)>()).data_dir(&directory.0)).await;
    is_refused(stopped(&wrong).await);
    let right =
        network.start(IDS[1], joining(printer::<(Iban, Pay)>()).data_dir(&directory.0)).await;
    let read = right.client().read_linearizable(|printer| printer.0.clone()).await;
    assert_eq!(read, Ok(vec![format!("{:?}", hidden())]));
}

#[tokio::test(start_paused = true)]
async fn a_founder_with_other_types_stops_although_the_announcement_is_lost() {
    let (mut network, directory, mut sent) = (Network::default(), Directory::new(), 0);
    let loses_two = move |message: Message| {
        sent += usize::from(message.as_description().is_some());
        Some(message).filter(|message| message.as_description().is_none() || sent > 2)
    };
    let first = network
        .start_filtered(IDS[0], ReplicaBuilder::new(IDS[0], IDS, printer()), loses_two)
        .await;
    let _second = network.start(IDS[1], ReplicaBuilder::new(IDS[1], IDS, printer::<Pay>())).await;
    let wrong = ReplicaBuilder::new(IDS[2], IDS, printer::<Swapped>()).data_dir(&directory.0);
    let wrong = network.start(IDS[2], wrong).await;
    // Otherwise it may miss the first entry and fetch it, which is checked in another way.
    let mut status = wrong.watch_status();
    while status.latest().protocol.status != vsr_replica::StatusName::Normal {
        status.next().await;
    }
    first.client().request(PAY).await.expect("the others are a majority");
    is_refused(stopped(&wrong).await);
    assert_eq!(wrong.status().protocol.applied.0, 0);
    let right = network
        .start(IDS[2], ReplicaBuilder::new(IDS[2], IDS, printer::<Pay>()).data_dir(&directory.0))
        .await;
    assert_eq!(right.client().read_linearizable(|printer| printer.0.len()).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_request_right_after_the_start_is_written_with_names() {
    const SWAPPED: Swapped = Swapped { from: 1, to: 2 };
    let (mut network, directory) =
        (Network::default(), with_snapshot(Keeper::<Pay, true>(Vec::new())).await);
    // The replica's task has not run when the first request is encoded.
    let first =
        network.start(IDS[0], alone(&directory.0, Keeper::<Swapped, true>(Vec::new()))).await;
    first
        .client()
        .try_submit(SWAPPED)
        .expect("the version is stored")
        .await
        .expect("it is a group of one");

    let second = network.start(IDS[1], joining(Keeper::<Pay, true>(Vec::new()))).await;
    let (client, change) = (second.client(), first.members().now.change().learner(IDS[1], ""));
    let (reply, added) = tokio::join!(client.request(PAY), first.change(change));
    assert!(reply.is_ok() && added.is_ok(), "{reply:?} {added:?}");
    assert_eq!(
        first.client().read_linearizable(|keeper| keeper.0.clone()).await,
        Ok(vec![SWAPPED; 2])
    );
}

#[tokio::test(start_paused = true)]
async fn a_source_without_a_description_is_used_with_a_warning() {
    // An earlier release sends no description, and answers the request for one with its log.
    let like_an_earlier_release = |mut message: Message| {
        let is_description =
            matches!(message.as_description(), Some(DescriptionMessage::Description(_)));
        if let (true, Body::NewState(body)) = (is_description, &mut message.body) {
            body.part = Part::Entries(Suffix::default());
        }
        Some(message)
    };
    let (mut network, builder) =
        (Network::default(), ReplicaBuilder::new(IDS[0], [IDS[0]], keeper()));
    let first = network.start_filtered(IDS[0], builder, like_an_earlier_release).await;
    first.client().request(PAY).await.expect("it is a group of one");
    let (builder, warned) = warnings(joining(keeper::<Pay>()));
    let second = network.add(&first, builder).await;
    assert_eq!(second.client().read_linearizable(|keeper| keeper.0.clone()).await, Ok(vec![PAY]));
    second.shutdown().await.expect("it stops");
    assert!(warned.lock().expect("no panic").contains("cannot check that R0 has the same types"));
}

#[tokio::test(start_paused = true)]
async fn named_encoding_does_not_excuse_data_that_was_written_without_names() {
    let (mut network, old, new) =
        (Network::default(), with_log(keeper(), PAY).await, Directory::new());
    let first = network.start(IDS[0], alone(&old.0, Keeper::<Pay, true>(Vec::new()))).await;
    let second =
        network.add(&first, joining(Keeper::<Swapped, true>(Vec::new())).data_dir(&new.0)).await;
    is_refused(stopped(&second).await);
}

/// An actor whose replicated state is in a field.
struct Teller<S, const BY_HAND: bool> {
    bank: S,
    restores: u32,
}

impl<S: Snapshot> Snapshot for Teller<S, false> {
    delegate_snapshot!(bank, after_restore = |teller: &mut Self| teller.restores += 1);
}

impl<S: Snapshot> Snapshot for Teller<S, true> {
    fn snapshot(&self) -> Frozen {
        self.bank.snapshot()
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        self.bank.restore(from)
    }
}

impl<S, const BY_HAND: bool> StateMachine for Teller<S, BY_HAND>
where
    Self: Snapshot,
{
    type Operation = ();
    type Reply = ();
    const NAMED_SINCE: Option<u32> = Some(0);

    fn handle_commit(&mut self, _: &Commit, (): ()) {}
}

fn teller<S, const BY_HAND: bool>(bank: S) -> Teller<S, BY_HAND> {
    Teller { bank, restores: 0 }
}

async fn restored<S: Value + Default>(directory: &Directory) -> Result<(S, u32), ReplicaError> {
    let replica = alone(&directory.0, teller::<_, false>(S::default())).start().await?;
    let read =
        replica.client().read_linearizable(|teller| (teller.bank.clone(), teller.restores)).await;
    replica.shutdown().await.map(|()| read.expect("it serves"))
}

#[tokio::test]
async fn a_delegated_snapshot_has_names() {
    let directory = with_snapshot(teller::<_, false>(PAY)).await;
    assert_eq!(
        restored(&directory).await.expect("names are matched"),
        (Swapped { from: 1, to: 2 }, 1)
    );
}

#[tokio::test]
async fn a_snapshot_that_was_forwarded_by_hand_opens_only_with_its_type() {
    let directory = with_snapshot(teller::<_, true>(PAY)).await;
    // Its type shows only when the replica's task restores it.
    let by_hand = alone(&directory.0, teller::<_, true>(Swapped::default()))
        .start()
        .await
        .expect("it starts");
    is_refused(stopped(&by_hand).await);
    is_refused(restored::<Swapped>(&directory).await);
    assert_eq!(restored(&directory).await.expect("the type is the same"), (PAY, 1));
}

#[tokio::test]
async fn a_hand_written_snapshot_may_migrate_between_types() {
    /// Writes a format number in front of its state, and reads the format before its own too.
    struct Versioned<T>(u8, T);
    impl<T: Value + Default> Snapshot for Versioned<T> {
        fn snapshot(&self) -> Frozen {
            (self.0, self.1.clone()).snapshot()
        }

        fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
            let mut format = [0];
            from.read_exact(&mut format)?;
            if format == [self.0] { self.1.restore(from) } else { Pay::default().restore(from) }
        }
    }
    impl<T: Value + Default> StateMachine for Versioned<T> {
        type Operation = ();
        type Reply = ();

        fn handle_commit(&mut self, _: &Commit, (): ()) {}
    }
    let directory = with_snapshot(Versioned(1, PAY)).await;
    opens(alone(&directory.0, Versioned(2, String::new()))).await.expect("it migrates");
    FileLog::new(&directory.0)
        .force(Versioned(2, String::new()))
        .await
        .expect("it writes its new format");
    opens(alone(&directory.0, Versioned(2, String::new()))).await.expect("it reads its new format");
}

/// Replies with a running total, as an `R` with names.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct Till<R> {
    total: u32,
    #[serde(skip)]
    bias: u32,
    reply: PhantomData<R>,
}

impl<R: Value + From<u32>> StateMachine for Till<R> {
    type Operation = u32;
    type Reply = R;
    const NAMED_SINCE: Option<u32> = Some(0);

    fn handle_commit(&mut self, _: &Commit, cents: u32) -> R {
        self.total += cents;
        R::from(self.total + self.bias)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Receipt {
    total: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct LaterReceipt {
    #[serde(default)]
    note: String,
    total: u32,
}

impl From<u32> for Receipt {
    fn from(total: u32) -> Self {
        Self { total }
    }
}

impl From<u32> for LaterReceipt {
    fn from(total: u32) -> Self {
        Self { note: "thanks".into(), total }
    }
}

fn till<R: Value + From<u32>>(
    id: ReplicaId,
    directory: &Directory,
    bias: u32,
) -> ReplicaBuilder<Till<R>> {
    let mut config = Config::default();
    config.replicated.digest_interval_ops = 10;
    (config.limits.snapshot_interval_ops, config.limits.log_keep_ops) = (16, 4);
    let log = FileLog::new(directory.0.join(id.to_string())).segment_bytes(1 << 16);
    ReplicaBuilder::new(id, IDS, Till { total: 0, bias, reply: PhantomData })
        .config(config)
        .storage(log)
}

/// Commits several digest intervals, and leaves time to compare them.
async fn pay<R: Value + From<u32>>(replica: &Handle<Till<R>>) {
    for _ in 0..35 {
        replica.client().request(1).await.expect("a majority runs");
    }
    tokio::time::sleep(Config::default().heartbeat_interval * 5).await;
}

#[tokio::test(start_paused = true)]
async fn a_named_reply_may_change_during_a_rolling_upgrade() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Full {
        total: u32,
        fee: u32,
    }
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Sparse {
        total: u32,
        #[serde(default, skip_serializing_if = "is_zero")]
        fee: u32,
    }
    fn is_zero(fee: &u32) -> bool {
        *fee == 0
    }
    impl From<u32> for Full {
        fn from(total: u32) -> Self {
            Self { total, fee: 0 }
        }
    }
    impl From<u32> for Sparse {
        fn from(total: u32) -> Self {
            Self { total, fee: 0 }
        }
    }
    upgrade::<Receipt, LaterReceipt>().await;
    upgrade::<Full, Sparse>().await;
}

async fn upgrade<Then: Value + From<u32>, Now: Value + From<u32>>() {
    let (mut network, directory) = (Network::default(), Directory::new());
    let (mut old, mut new) = (Vec::new(), Vec::new());
    for id in IDS {
        old.push(network.start(id, till::<Then>(id, &directory, 0)).await);
    }
    pay(&old[0]).await;
    for (id, replica) in IDS.into_iter().zip(old) {
        replica.shutdown().await.expect("the upgraded replicas have not stopped it");
        new.push(network.start(id, till::<Now>(id, &directory, 0)).await);
        pay(&new[0]).await;
    }
    for replica in new {
        replica.shutdown().await.expect("it has not been stopped");
    }
}

#[tokio::test(start_paused = true)]
async fn named_replies_of_one_type_are_still_compared() {
    let (mut network, directory, mut replicas) = (Network::default(), Directory::new(), Vec::new());
    for id in IDS {
        replicas.push(
            network.start(id, till::<Receipt>(id, &directory, u32::from(id == IDS[2]))).await,
        );
    }
    pay(&replicas[0]).await;
    let error = stopped(&replicas[2]).await.expect_err("its replies differ");
    let first_interval = vsr_replica::vsr_core::StopReason::NotDeterministic {
        after: vsr_replica::OpNumber(0),
        until: vsr_replica::OpNumber(10),
    };
    assert!(matches!(error, ReplicaError::Fenced(reason) if reason == first_interval));
}
