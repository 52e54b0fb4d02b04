//! A serde type that cannot be decoded from its own encoding is refused before it is stored. No other type is
//! refused.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap, HashSet},
    fmt::Debug,
    marker::PhantomData,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};
use vsr_replica::{
    Cluster, Config, Outcome, Payload, ReplicaBuilder, ReplicaId, RequestError, Verdict,
    observe::{Event, Record},
    prelude::*,
};

/// What becomes of an operation that a client sends.
fn sent<T: Payload>(operation: &T) -> Result<(), String> {
    let (mut plain, mut checked) = (b"before".to_vec(), b"before".to_vec());
    operation.encode(&mut plain);
    let result = operation.encode_checked(&mut checked);
    assert_eq!(plain, checked, "looking at it changes no byte");
    result.map_err(|error| error.why)
}

/// What becomes of a state whose snapshot is taken.
fn kept<T: Snapshot>(state: &T) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    state.snapshot().write(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}

#[track_caller]
fn goes<T: Serialize + for<'de> Deserialize<'de> + Send + 'static>(
    values: impl IntoIterator<Item = T>,
) {
    for value in values {
        // A second time, when its forms are known.
        for _ in 0..2 {
            assert_eq!(sent(&value), Ok(()), "{}", std::any::type_name::<T>());
            kept(&value).expect("a state, too");
        }
    }
}

#[track_caller]
fn is_refused<T: Serialize + for<'de> Deserialize<'de> + Send + 'static>(value: T, why: &str) {
    for _ in 0..2 {
        let told = sent(&value).expect_err(std::any::type_name::<T>());
        assert!(told.contains(why) && told.contains("serde"), "{told}");
        let told = kept(&value).expect_err("as a state, too");
        assert!(told.contains(why) && told.contains(std::any::type_name::<T>()), "{told}");
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Inner {
    a: u32,
}

#[test]
fn variants_that_are_read_as_others_are_refused_and_no_others() {
    #[derive(Serialize, Deserialize)]
    enum Skips {
        Add(u32),
        #[serde(skip)]
        #[expect(dead_code, reason = "only serde looks at it")]
        Internal(u32),
        Sub(u32),
        Mul(u32),
    }
    goes([Skips::Add(1)]);
    is_refused(Skips::Sub(5), "decoded as a different value");
    is_refused(Skips::Mul(5), "variant");
    is_refused(Skips::Internal(5), "cannot be serialized");

    #[derive(Serialize, Deserialize)]
    enum CatchesAll {
        Start,
        #[serde(skip)]
        #[expect(dead_code, reason = "it is skipped")]
        Internal,
        Stop,
        #[serde(other)]
        Unknown,
    }
    goes([CatchesAll::Start]);
    is_refused(CatchesAll::Stop, "decoded as a different value");
    goes([CatchesAll::Unknown]);

    #[derive(Serialize, Deserialize)]
    enum HasAlias {
        #[serde(alias = "plus", alias = "and")]
        Add(u32),
        #[serde(skip)]
        #[expect(dead_code, reason = "it is skipped")]
        Internal,
        Sub(u32),
        Mul(u32),
        Div(u32),
    }
    is_refused(HasAlias::Sub(5), "decoded as a different value");
    is_refused(HasAlias::Mul(5), "decoded as a different value");
}

#[test]
fn types_that_must_see_names_are_refused() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Add { by: u32 },
    }
    is_refused(Tagged::Add { by: 5 }, "self-describing format, such as JSON");

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type", content = "value")]
    enum Beside {
        Add(u32),
        Sub { by: u32 },
    }
    is_refused(Beside::Add(5), "self-describing format, such as JSON");
    is_refused(Beside::Sub { by: 5 }, "self-describing format, such as JSON");

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u32),
        Text(String),
    }
    is_refused(Untagged::Number(5), "self-describing format, such as JSON");
    is_refused(Untagged::Text("five".into()), "self-describing format, such as JSON");

    #[derive(Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        inner: Inner,
        b: u32,
    }
    is_refused(Flat { inner: Inner { a: 1 }, b: 2 }, "flatten");

    // Hidden behind what is not always there.
    #[derive(Serialize, Deserialize)]
    struct Sometimes {
        one: Option<Untagged>,
        many: Vec<Untagged>,
    }
    goes([Sometimes { one: None, many: vec![] }]);
    is_refused(
        Sometimes { one: Some(Untagged::Number(1)), many: vec![] },
        "self-describing format, such as JSON",
    );
    is_refused(
        Sometimes { one: None, many: vec![Untagged::Number(1)] },
        "self-describing format, such as JSON",
    );
    goes([Sometimes { one: None, many: vec![] }]);
}

#[test]
fn fields_that_are_written_or_read_alone_are_refused() {
    #[derive(Serialize, Deserialize)]
    struct LeavesOut {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<u32>,
        from: u32,
        to: u32,
    }
    goes([LeavesOut { note: Some(1), from: 2, to: 3 }]);
    is_refused(LeavesOut { note: None, from: 2, to: 3 }, "`note` is skipped");

    // These can be read, as something else.
    #[derive(Serialize, Deserialize)]
    struct Lucky {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tags: Vec<u8>,
        amount: u64,
        rest: Vec<u8>,
    }
    goes([Lucky { tags: vec![1], amount: 1, rest: vec![2] }]);
    let lucky = Lucky { tags: vec![], amount: 0, rest: vec![0; 8] };
    assert!(sent(&lucky).expect_err("it is read").contains("`tags` is skipped"));

    #[derive(Serialize, Deserialize)]
    struct Account {
        #[serde(skip_deserializing)]
        id: String,
        #[serde(skip_serializing)]
        #[expect(dead_code, reason = "only serde looks at it")]
        password: String,
        name: String,
    }
    let account =
        |id: &str| Account { id: id.into(), password: "secret".into(), name: "Ada".into() };
    goes([account("")]);
    is_refused(account("7"), "decoded as a different value");

    #[derive(Serialize, Deserialize)]
    struct OnlyRead {
        #[serde(skip_serializing)]
        #[expect(dead_code, reason = "only serde looks at it")]
        a: u32,
        b: u32,
    }
    is_refused(OnlyRead { a: 1, b: 2 }, "ends before");

    #[derive(Serialize, Deserialize)]
    struct OnlyWritten {
        a: u32,
        #[serde(skip_deserializing)]
        b: u32,
    }
    assert!(sent(&OnlyWritten { a: 1, b: 2 }).is_err());
    for b in [0, 2] {
        assert!(
            kept(&OnlyWritten { a: 1, b }).is_ok(),
            "behind all that is read of a state nothing is lost"
        );
    }

    #[derive(Serialize, Deserialize)]
    struct Nested {
        inner: OnlyWritten,
        behind: u32,
    }
    let nested = |b, behind| Nested { inner: OnlyWritten { a: 1, b }, behind };
    assert!(kept(&nested(0, 0)).is_ok(), "nothing is lost yet");
    for (b, behind) in [(0, 5), (7, 5), (7, 0)] {
        assert!(kept(&nested(b, behind)).is_err(), "{b} {behind}");
    }
}

#[test]
fn unusual_serde_types_that_can_be_decoded_are_accepted() {
    goes([Some(Some(1_u8)), Some(None), None]);
    goes([Ok::<_, String>(1_u64), Err("no".into())]);
    goes([f64::NAN, -0.0, f64::INFINITY]);
    goes([(i128::MIN, u128::MAX, 'ß', true, [1_u16; 3], ())]);
    goes([Duration::from_nanos(1)]);
    goes([SystemTime::now()]);
    goes(["::1", "127.0.0.1"].map(|address| address.parse::<IpAddr>().expect("an address")));
    goes(
        ["[::1]:7", "127.0.0.1:7"]
            .map(|address| address.parse::<SocketAddr>().expect("an address")),
    );
    goes([PathBuf::from("/tmp/ä")]);
    goes([Cow::<'static, str>::from("borrowed")]);
    goes([Arc::new(Inner { a: 1 })]);
    goes([PhantomData::<Inner>]);
    goes([bytes::Bytes::from_static(b"bytes")]);
    let pairs = || (0..100_u32).map(|n| (n.to_string(), Inner { a: n }));
    goes([pairs().collect::<HashMap<_, _>>(), HashMap::new()]);
    goes([(0..100_u32).collect::<HashSet<_>>()]);
    goes([pairs().collect::<BTreeMap<_, _>>()]);

    #[derive(Serialize, Deserialize)]
    struct Odd {
        #[serde(skip)]
        #[expect(dead_code, reason = "only serde looks at it")]
        cache: Option<u32>,
        #[serde(default, alias = "e-mail", alias = "mail")]
        email: Lower,
        #[serde(rename(serialize = "written", deserialize = "read"))]
        renamed: u32,
        #[serde(skip_serializing_if = "always")]
        nothing: (),
        many: HashMap<Lower, Odder>,
    }
    fn always((): &()) -> bool {
        true
    }

    /// Changes what it reads.
    #[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
    #[serde(from = "String")]
    struct Lower(String);
    impl From<String> for Lower {
        fn from(text: String) -> Self {
            Self(text.to_lowercase())
        }
    }
    goes(["Ada@Example.org", "ada@example.org"].map(|email| Lower(email.into())));

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Odder {
        #[serde(alias = "one", rename = "eins")]
        One,
        Two(u32, u32),
        #[serde(rename(serialize = "drei", deserialize = "trois"))]
        Three {
            lower: Lower,
        },
    }
    let odders = [Odder::One, Odder::Two(1, 2), Odder::Three { lower: Lower("low".into()) }];
    goes(odders.clone());
    let odd = |email: &str| Odd {
        cache: Some(7),
        email: Lower(email.into()),
        renamed: 5,
        nothing: (),
        many: (0..9).map(|n| (Lower(n.to_string()), odders[n % 3].clone())).collect(),
    };
    goes([odd("ada@example.org")]);

    /// An old variant that is read as the new one.
    #[derive(Serialize, Deserialize)]
    #[serde(from = "Stored")]
    enum Evolves {
        Old(u32),
        New { cents: u64 },
    }
    #[derive(Deserialize)]
    #[serde(rename = "Evolves")]
    enum Stored {
        Old(u32),
        New { cents: u64 },
    }
    impl From<Stored> for Evolves {
        fn from(stored: Stored) -> Self {
            match stored {
                Stored::Old(euros) => Self::New { cents: u64::from(euros) * 100 },
                Stored::New { cents } => Self::New { cents },
            }
        }
    }
    goes([Evolves::Old(5), Evolves::New { cents: 5 }]);
}

#[test]
fn a_reply_that_was_kept_is_the_one_that_was_given_or_an_error() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Receipt {
        Paid(u32),
        #[serde(skip)]
        #[expect(dead_code, reason = "it is skipped")]
        Internal(u32),
        Refused(u32),
        Late(u32),
    }
    let again = |receipt: &Receipt| {
        let mut bytes = Vec::new();
        receipt.encode(&mut bytes);
        Receipt::decode_checked(bytes.into())
    };
    assert_eq!(again(&Receipt::Paid(5)), Ok(Receipt::Paid(5)));
    assert!(again(&Receipt::Refused(5)).is_err(), "or the caller would be told that it was late");
}

/// Keeps what it is given, and answers with all of it.
#[derive(Serialize, Deserialize)]
struct Keeper<T> {
    items: Vec<T>,
}

impl<T> Default for Keeper<T> {
    fn default() -> Self {
        Self { items: Vec::new() }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Loose {
    Number(u64),
    Text(String),
}

impl<T> StateMachine for Keeper<T>
where
    T: Clone + Debug + Serialize + for<'de> Deserialize<'de> + Send + 'static,
{
    type Operation = T;
    type Reply = usize;

    fn handle_commit(&mut self, _commit: &Commit, item: T) -> usize {
        self.items.push(item);
        self.items.len()
    }
}

/// A new group with a type that it would lose does not begin.
#[tokio::test(start_paused = true)]
async fn a_new_replica_refuses_types_that_its_form_cannot_carry() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Add { amount: u32 },
        Clear,
    }
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    }
    let started = Cluster::in_process(1, Keeper::<Tagged>::default).await;
    let text = started.expect_err("nobody could read it").to_string();
    assert!(text.contains("Tagged: `Operation`") && text.contains("NAMED_SINCE"), "{text}");
    let text = Sparse::unfit::<false>().expect("without a note it cannot be read");
    assert!(text.contains("Sparse: its field `note` is skipped"), "{text}");
    let text = LooseState::<u8>::unfit_state::<false>().expect("its items cannot be read");
    assert!(text.contains("LooseState") && text.contains("`State.items.each`"), "{text}");
    // A group that was begun with it goes on, and replaces what it loses.
    let builder = ReplicaBuilder::join(ReplicaId(1), [ReplicaId(0)], Keeper::<Tagged>::default());
    builder.start().await.expect("it is not new").shutdown().await.expect("nothing failed");
    // With names all of it comes back.
    assert_eq!(<(Tagged, Sparse, Loose)>::unfit::<true>(), None);
    assert_eq!(LooseState::<u8>::unfit_state::<true>(), None);
}

#[test]
fn a_type_that_panics_only_on_generated_values_is_accepted() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Touchy(#[serde(serialize_with = "even")] u32);

    impl Drop for Touchy {
        fn drop(&mut self) {
            assert!(
                self.0.is_multiple_of(2) || std::thread::panicking(),
                "an odd number is dropped"
            );
        }
    }

    fn even<S: serde::Serializer>(number: &u32, to: S) -> Result<S::Ok, S::Error> {
        assert!(number.is_multiple_of(2), "an odd number is written");
        number.serialize(to)
    }

    assert_eq!(Touchy::unfit::<false>(), None);
    assert!(Touchy::operation_type().is_some());
    assert_eq!(sent(&Touchy(2)), Ok(()));
}

/// It accepts no values that are made up to find out how its type is read: what is wrong around it shows with
/// real ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Owner;

impl TryFrom<String> for Owner {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        if name == "the owner" { Ok(Self) } else { Err("somebody else") }
    }
}

impl From<Owner> for String {
    fn from(_: Owner) -> Self {
        "the owner".into()
    }
}

#[tokio::test(start_paused = true)]
async fn an_undecodable_operation_is_refused_and_the_group_continues() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    enum Step {
        Add(Owner, u32),
        #[serde(skip)]
        #[expect(dead_code, reason = "it is skipped")]
        Internal,
        Sub(Owner, u32),
        Mul(Owner, u32),
    }
    let cluster = Cluster::in_process(3, Keeper::<Step>::default).await.expect("it starts");
    let client = cluster.client();
    for wrong in [Step::Sub(Owner, 5), Step::Mul(Owner, 5)] {
        let error = client.request(wrong).await.expect_err("it would be another one");
        assert_eq!((error.outcome(), error.is_retryable()), (Outcome::NotExecuted, false));
        let text = error.to_string();
        assert!(text.contains("Step") && text.contains("`skip` on a variant"), "{text}");
        assert!(matches!(error, RequestError::Unreadable { .. }));
    }
    assert_eq!(client.request(Step::Add(Owner, 1)).await, Ok(1));
    cluster.shutdown().await.expect("nobody was poisoned");
}

/// An operation that can be read, in a state that cannot.
#[derive(Default, Serialize, Deserialize)]
struct LooseState<T> {
    owner: T,
    items: Vec<Loose>,
}

impl<T: Serialize + for<'de> Deserialize<'de> + Send + 'static> StateMachine for LooseState<T> {
    type Operation = u64;
    type Reply = usize;

    fn handle_commit(&mut self, _commit: &Commit, item: u64) -> usize {
        self.items.push(Loose::Number(item));
        self.items.len()
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_could_not_be_restored_does_not_replace_the_log() {
    let mut config = Config::default();
    config.limits.snapshot_interval_ops = 10;
    config.limits.log_keep_ops = 0;
    let (tell, mut told) = tokio::sync::mpsc::unbounded_channel();
    let cluster = Cluster::builder(3, LooseState::<Owner>::default).config(config).observer(
        move |record: &Record<'_>| {
            if let Event::SnapshotFailed { reason, .. } = record.event {
                let _ = tell.send(reason.to_string());
            }
        },
    );
    let cluster = cluster.start().await.expect("it starts");
    let client = cluster.client();
    for item in 1..=40 {
        assert_eq!(client.request(item).await, Ok(item as usize));
    }
    let reason = told.recv().await.expect("a replica says why it takes no snapshot");
    assert!(reason.contains("LooseState") && reason.contains("`untagged`"), "{reason}");
    let replica = cluster.handle(cluster.ids()[0]).expect("it runs");
    while replica.dump().await.expect("it goes on").snapshot_failed.is_none() {}
    drop(replica);
    for id in cluster.ids().to_vec() {
        cluster.crash(id).await.expect("it runs");
    }
    for id in cluster.ids().to_vec() {
        cluster.restart(id).await.unwrap_or_else(|error| panic!("{error}"));
    }
    assert_eq!(client.request(41).await, Ok(41), "the log had everything");
    cluster.shutdown().await.expect("nobody failed");
}

#[tokio::test(start_paused = true)]
async fn a_stored_reply_that_cannot_be_decoded_is_reported_as_a_failure() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Receipt {
        Paid(u32),
    }
    #[derive(Default, Serialize, Deserialize)]
    struct Till;
    impl StateMachine for Till {
        type Operation = u32;
        type Reply = Receipt;

        fn handle_commit(&mut self, _commit: &Commit, cents: u32) -> Receipt {
            Receipt::Paid(cents)
        }
    }
    let (failed, mut failures) = tokio::sync::mpsc::unbounded_channel();
    let mut config = Config::default();
    (config.limits.snapshot_interval_ops, config.limits.log_keep_ops) = (10, 0);
    let cluster = Cluster::builder(3, Till::default).config(config).seed(1).observer(
        move |record: &Record<'_>| {
            if let Event::RequestFailed { reason, .. } = record.event {
                let _ = failed.send(*reason);
            }
        },
    );
    let cluster = cluster.start().await.expect("it starts");
    let backup = ReplicaId(1);
    let client = cluster.handle(backup).expect("it runs").client();
    client.request(1).await.expect("a fresh reply is not decoded");
    // The client's replica forwards the request, and gets its reply only in the session table of a snapshot.
    let deaf =
        cluster.rule(move |_, to, _| if to == backup { Verdict::Drop } else { Verdict::Deliver });
    let ticket = client.submit(2).await.expect("there is room");
    let primary = cluster.handle(ReplicaId(0)).expect("it runs");
    while primary.status().protocol.snapshot.0 < 40 {
        primary.client().request(3).await.expect("a majority runs");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    drop(deaf);
    let reply = ticket.await;
    assert!(matches!(reply, Err(RequestError::Reply(_))), "{reply:?}");
    assert!(
        std::iter::from_fn(|| failures.try_recv().ok()).any(|reason| reason == "unreadable_reply")
    );
}
