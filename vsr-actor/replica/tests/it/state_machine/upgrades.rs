//! Changing the types and the behaviour of a running group without losing its data.

use crate::common::{
    Directory, Journal,
    machines::{IDS, Machines},
    read,
};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use vsr_replica::{FileLog, Payload, ReplicaBuilder, RequestError, prelude::*};

/// The program of the first month.
mod first {
    use super::*;

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    pub(crate) struct Bank {
        pub(crate) cents: BTreeMap<String, i64>,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(crate) enum Ask {
        Pay { to: String, cents: i64 },
        Forget(String),
    }

    impl StateMachine for Bank {
        type Operation = Ask;
        type Reply = Option<i64>;
        const NAMED_SINCE: Option<u32> = Some(0);

        fn handle_commit(&mut self, _commit: &Commit, ask: Ask) -> Option<i64> {
            match ask {
                Ask::Pay { to, cents } => {
                    let balance = self.cents.entry(to).or_default();
                    *balance += cents;
                    Some(*balance)
                }
                Ask::Forget(name) => self.cents.remove(&name),
            }
        }
    }
}

/// That of the second: new fields and variants stand before the old ones, and who pays leaves a fee.
mod second {
    use super::*;

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    pub(crate) struct Bank {
        #[serde(default)]
        pub(crate) fees: i64,
        pub(crate) cents: BTreeMap<String, i64>,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(crate) enum Ask {
        Fees,
        Forget(String),
        Pay {
            #[serde(default)]
            from: Option<String>,
            to: String,
            cents: i64,
        },
    }

    impl StateMachine for Bank {
        type Operation = Ask;
        type Reply = Option<i64>;
        const VERSION: u32 = 1;
        const NAMED_SINCE: Option<u32> = Some(0);

        fn introduced_in(ask: &Ask) -> u32 {
            u32::from(matches!(ask, Ask::Fees | Ask::Pay { from: Some(_), .. }))
        }

        fn handle_commit(&mut self, commit: &Commit, ask: Ask) -> Option<i64> {
            match ask {
                Ask::Fees => Some(self.fees),
                Ask::Forget(name) => self.cents.remove(&name),
                Ask::Pay { from, to, cents } => {
                    let fee = i64::from(commit.version >= 1);
                    self.fees += fee;
                    if let Some(from) = from {
                        *self.cents.entry(from).or_default() -= cents;
                    }
                    let balance = self.cents.entry(to).or_default();
                    *balance += cents - fee;
                    Some(*balance)
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_is_upgraded_one_replica_at_a_time() {
    let mut machines = Machines::new();
    let mut old = Vec::new();
    for id in IDS {
        old.push(machines.start::<first::Bank>(id).await);
    }
    let pay = |cents| first::Ask::Pay { to: "Ada".into(), cents };
    let pay_now = |cents| second::Ask::Pay { from: None, to: "Ada".into(), cents };
    let mut paid = 0;
    for _ in 0..20 {
        paid += 1;
        assert_eq!(old[1].client().request(pay(1)).await, Ok(Some(paid)));
    }
    let mut new = Vec::new();
    for (upgraded, id) in IDS.into_iter().enumerate() {
        old.remove(0).shutdown().await.expect("it hands over");
        let first_try = machines.start::<second::Bank>(id).await;
        if old.is_empty() {
            // From here on the group may switch to the new version at any moment.
            new.push(first_try);
            break;
        }
        paid += 1;
        assert_eq!(first_try.client().request(pay_now(1)).await, Ok(Some(paid)));
        // One step back: until everybody knows the new version nothing depends on it.
        first_try.shutdown().await.expect("it ends in order");
        let back = machines.start::<first::Bank>(id).await;
        paid += 1;
        assert_eq!(back.client().request(pay(1)).await, Ok(Some(paid)));
        back.shutdown().await.expect("it ends in order");
        new.push(machines.start::<second::Bank>(id).await);
        // Both programs execute the same log alike, and have snapshots of each other's.
        for _ in 0..20 {
            paid += 1;
            let client = new[upgraded].client();
            assert_eq!(
                client.request(pay_now(1)).await,
                Ok(Some(paid)),
                "after {upgraded} upgrades"
            );
            paid += 1;
            assert_eq!(old[0].client().request(pay(1)).await, Ok(Some(paid)));
        }
        let told = new[upgraded]
            .client()
            .try_submit(second::Ask::Fees)
            .expect_err("not everybody knows it");
        assert_eq!(told, RequestError::NotInForce { needed: 1, in_force: 0 });
    }
    // It waits for the version, and is the first to see it.
    assert_eq!(
        new[0].client().request(second::Ask::Fees).await,
        Ok(Some(0)),
        "the old version took no fees"
    );
    assert_eq!(new[2].client().request(pay_now(5)).await, Ok(Some(paid + 4)), "the new one does");
    assert!(
        new.iter().any(|replica| replica
            .members()
            .programs
            .iter()
            .all(|(_, version)| *version == 1))
    );
    assert_eq!(new[0].members().now.version, 1);
    for replica in new {
        replica.shutdown().await.expect("it ends in order");
    }
    // Nobody may come back with the old program.
    let refused = ReplicaBuilder::new(IDS[0], IDS, first::Bank::default())
        .data_dir(machines.directory.0.join(IDS[0].to_string()))
        .start()
        .await;
    let told = refused.expect_err("it does not know version 1").to_string();
    assert!(told.contains("version 1") && told.contains("supports up to 0"), "{told}");
    // Nor can that program make a group of its own of what is left.
    let log = FileLog::new(machines.directory.0.join(IDS[0].to_string()));
    let told = log.force(first::Bank::default()).await.expect_err("nor here").to_string();
    assert!(told.contains("version 1") && told.contains("supports up to 0"), "{told}");
}

/// A journal whose `Read` is not where it was.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Moved(Vec<u64>);

#[derive(Debug, Serialize, Deserialize)]
enum MovedAsk {
    Add(u64),
    Clear,
    Read,
}

impl StateMachine for Moved {
    type Operation = MovedAsk;
    type Reply = Vec<u64>;

    fn handle_commit(&mut self, _commit: &Commit, ask: MovedAsk) -> Vec<u64> {
        panic!("{ask:?} was something else")
    }
}

#[tokio::test]
async fn a_program_that_would_read_something_else_does_not_start() {
    let (directory, id) = (Directory::new(), IDS[0]);
    let replica =
        ReplicaBuilder::new(id, [id], Journal::default()).data_dir(&directory.0).start().await;
    let replica = replica.expect("the directory is new");
    assert_eq!(read(&replica.client()).await, [0; 0]);
    replica.shutdown().await.expect("it ends in order");
    let moved = || ReplicaBuilder::new(id, [id], Moved::default()).data_dir(&directory.0).start();
    let told = moved().await.expect_err("`Read` would be `Clear`").to_string();
    assert!(told.contains("`Read` in `Operation` was number 2 and is number 3"), "{told}");
    // Nothing was changed: the former program goes on.
    let replica =
        ReplicaBuilder::new(id, [id], Journal::default()).data_dir(&directory.0).start().await;
    replica.expect("it is as it was").shutdown().await.expect("it ends in order");
}

/// The same journal, which wants names and moves `Read` at once.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Hasty(Vec<u64>);

impl StateMachine for Hasty {
    type Operation = MovedAsk;
    type Reply = Vec<u64>;
    const NAMED_SINCE: Option<u32> = Some(0);

    fn handle_commit(&mut self, _commit: &Commit, _ask: MovedAsk) -> Vec<u64> {
        self.0.clone()
    }
}

#[tokio::test]
async fn named_encoding_does_not_allow_renumbering_variants_stored_without_names() {
    let (directory, id) = (Directory::new(), IDS[0]);
    let replica =
        ReplicaBuilder::new(id, [id], Journal::default()).data_dir(&directory.0).start().await;
    let replica = replica.expect("the directory is new");
    assert_eq!(read(&replica.client()).await, [0; 0]);
    replica.shutdown().await.expect("it ends in order");
    let hasty =
        ReplicaBuilder::new(id, [id], Hasty::default()).data_dir(&directory.0).start().await;
    let told = hasty.expect_err("`Read` would be `Clear`").to_string();
    assert!(told.contains("`Read` in `Operation` was number 2 and is number 3"), "{told}");
}

/// What is read of a value that was written with its names.
fn carried<T: Payload, U: Payload>(value: &T) -> Result<U, String> {
    let mut bytes = b"before".to_vec();
    value.encode_named(&mut bytes).map_err(|error| error.why)?;
    let (start, end) = (6, bytes.len());
    U::decode_named(&bytes.into(), start..end).map_err(|error| error.why)
}

#[test]
fn the_named_decoder_reads_data_that_was_written_without_names() {
    let ask = first::Ask::Pay { to: "Ada".into(), cents: 7 };
    let mut bytes = Vec::new();
    ask.encode(&mut bytes);
    let all = 0..bytes.len();
    assert_eq!(first::Ask::decode_named(&bytes.into(), all), Ok(ask.clone()));
    let bank = first::Bank { cents: [("Ada".to_owned(), 7)].into() };
    let (mut bytes, mut restored) = (Vec::new(), first::Bank::default());
    bank.snapshot().write(&mut bytes).expect("memory takes it");
    restored.restore_named(&mut bytes.as_slice()).expect("it is a bank");
    assert_eq!(restored, bank);
    // A number may look like the beginning of a value with names.
    let number = i64::from_le_bytes([0xff, 0xc1, 0xc1, 0xff, 7, 0, 0, 0]);
    let mut bytes = Vec::new();
    number.encode(&mut bytes);
    assert_eq!(i64::decode_named(&bytes.into(), 0..8), Ok(number));
}

#[test]
fn a_named_value_that_does_not_fit_is_never_read_without_names() {
    #[derive(Serialize, Deserialize)]
    struct Then {
        id: u64,
        sum: u64,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Now {
        id: u64,
        total: u64,
    }
    // With names it takes 16 bytes, as two unnamed numbers do.
    let text = carried::<_, Now>(&Then { id: 1, sum: 300 }).expect_err("a field is missing");
    assert!(text.contains("total"), "{text}");
}

#[test]
fn named_encoding_supports_tagged_untagged_flattened_and_omitted_fields() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Open { owner: String },
        Close { number: u64 },
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Either {
        Number(i64),
        Text(String),
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tags: Vec<Either>,
        #[serde(flatten)]
        more: BTreeMap<String, u32>,
    }
    fn goes<
        T: Serialize + DeserializeOwned + Clone + PartialEq + std::fmt::Debug + Send + 'static,
    >(
        values: impl IntoIterator<Item = T>,
    ) {
        for value in values {
            assert_eq!(carried::<T, T>(&value), Ok(value));
        }
    }
    goes([Tagged::Open { owner: "Ada".into() }, Tagged::Close { number: 7 }]);
    goes([
        Sparse { note: None, tags: vec![], more: [("a".to_owned(), 1)].into() },
        Sparse {
            note: Some("x".into()),
            tags: vec![Either::Number(1), Either::Text("y".into())],
            more: [].into(),
        },
    ]);
    goes([u128::MAX, 0]);
    goes([Some(vec![(1_u8, 'x')]), None]);
}

#[test]
fn a_value_that_named_encoding_cannot_represent_is_refused_with_the_reason() {
    let told =
        carried::<_, Option<Option<u8>>>(&Some(None::<u8>)).expect_err("it would be read as None");
    assert!(told.contains("`Some` with empty content"), "{told}");
    #[derive(Serialize, Deserialize)]
    struct Forgetful {
        kept: u32,
        #[serde(skip_deserializing)]
        lost: u32,
    }
    let told =
        carried::<_, Forgetful>(&Forgetful { kept: 1, lost: 2 }).err().expect("`lost` is not read");
    assert!(told.contains("`lost` is encoded but never decoded"), "{told}");
    #[derive(Serialize, Deserialize)]
    struct Demanding {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        items: Vec<u8>,
    }
    assert_eq!(
        carried::<_, Demanding>(&Demanding { items: vec![1] }).map(|it| it.items),
        Ok(vec![1])
    );
    let told =
        carried::<_, Demanding>(&Demanding { items: vec![] }).err().expect("it has no default");
    assert!(told.contains("items") && told.contains("#[serde(default)]"), "{told}");
}
