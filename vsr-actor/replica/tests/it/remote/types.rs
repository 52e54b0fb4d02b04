//! Clients whose types differ from the server's.

use super::{Items, Ledger, Write, items, network::Network, start};
use std::{marker::PhantomData, sync::Arc};
use vsr_replica::{Config, ConnectError, Payload, Query, RemoteClient, RequestError, prelude::*};

/// A client's idea of a state machine. It is never run.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct Idea<O, R, const NAMED: bool = false>(PhantomData<fn(O, R)>);

impl<O: Payload, R: Payload, const NAMED: bool> StateMachine for Idea<O, R, NAMED> {
    type Operation = O;
    type Reply = R;
    const NAMED_SINCE: Option<u32> = if NAMED { Some(0) } else { None };

    fn handle_commit(&mut self, _: &Commit, _: O) -> R {
        unreachable!("only clients use this type")
    }
}

type Reply = (usize, String);

async fn connect<M: StateMachine>(
    network: &Network,
    name: &str,
) -> Result<RemoteClient<M>, String> {
    network.connect_with(RemoteClient::builder().name(name)).await.map_err(|error| {
        assert!(matches!(error, ConnectError::Refused { .. }), "{error}");
        error.to_string()
    })
}

#[tokio::test(start_paused = true)]
async fn another_name_or_layout_is_refused_at_the_handshake() {
    #[derive(Serialize, Deserialize)]
    enum Reordered {
        Large(u64, usize),
        Add(u64),
    }
    let (_cluster, network) = start(1, Config::default()).await;
    let error = connect::<Ledger>(&network, "Bank").await.unwrap_err();
    assert!(
        error.contains(r#"serves the state machine "Ledger", but the client asks for "Bank""#),
        "{error}"
    );
    let error = connect::<Idea<Reordered, Reply>>(&network, "Ledger").await.unwrap_err();
    assert!(error.contains("`Large` in `Operation` was number 1 and is number 2"), "{error}");
    let error = connect::<Idea<Write, (f64, String)>>(&network, "Ledger").await.unwrap_err();
    assert!(error.contains("different types for `Reply`"), "{error}");
    let error = connect::<Idea<vsr_replica::Raw, Reply>>(&network, "Ledger").await.unwrap_err();
    assert!(error.contains("only one side has a custom encoding"), "{error}");
    let error = connect::<Idea<Write, Reply, true>>(&network, "Ledger").await.unwrap_err();
    assert!(error.contains("same `NAMED_SINCE`"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_does_not_decode_fails_alone() {
    #[derive(Serialize, Deserialize)]
    enum Newer {
        Add(u64),
        Large(u64, usize),
        Pad(String),
        Unknown,
    }
    let (cluster, network) = start(3, Config::default()).await;
    let client = connect::<Idea<Newer, Reply>>(&network, "Ledger").await.unwrap();
    let operation = |item| if item % 3 == 1 { Newer::Unknown } else { Newer::Add(item) };
    let tickets: Vec<_> = (0..30).map(|item| client.try_submit(operation(item)).unwrap()).collect();
    for (item, ticket) in (0..).zip(tickets) {
        match ticket.await {
            Err(RequestError::Rejected { reason }) => {
                assert!(item % 3 == 1 && reason.contains("cannot decode"))
            }
            other => assert!(item % 3 != 1 && other.is_ok(), "{item}: {other:?}"),
        }
    }
    assert_eq!(items(&cluster).await, (0..30).filter(|item| item % 3 != 1).collect::<Vec<_>>());
    cluster.await_convergence().await.unwrap();
    assert!(
        cluster.statuses().iter().all(|it| it.health.is_running() && it.protocol.sessions == 1)
    );
}

#[tokio::test(start_paused = true)]
async fn an_unknown_or_undecodable_query_is_rejected() {
    type Client = Idea<Write, Reply>;
    impl Query<Items> for Client {
        type Answer = u64;
        const NAME: &str = "sum";
        fn query(&self, _: Items) -> u64 {
            unreachable!("only clients use this type")
        }
    }
    impl Query<String> for Client {
        type Answer = u64;
        const NAME: &str = "at";
        fn query(&self, _: String) -> u64 {
            unreachable!("only clients use this type")
        }
    }
    let (_cluster, network) = start(1, Config::default()).await;
    let client = connect::<Client>(&network, "Ledger").await.unwrap();
    let error = client.query(Items).await.unwrap_err().to_string();
    assert!(error.contains(r#"no query "sum", only ["at", "items", "report"]"#), "{error}");
    assert!(matches!(client.query("one".to_owned()).await, Err(RequestError::Rejected { .. })));
    assert!(matches!(client.query("x".repeat(5 << 20)).await, Err(RequestError::TooLarge { .. })));
    assert!(matches!(
        client.request(Write::Pad("x".repeat(5 << 20))).await,
        Err(RequestError::TooLarge { .. })
    ));
    assert!(client.request(Write::Pad("x".repeat(4_000_000))).await.is_ok());
}

#[derive(Default, Serialize, Deserialize)]
struct Named(u64);

#[derive(Serialize, Deserialize)]
enum Change {
    Move {
        up: u64,
        down: u64,
    },
    /// Introduced in a version that no binary supports yet.
    Reset,
    Nested(Box<Change>),
}

impl StateMachine for Named {
    type Operation = Change;
    type Reply = u64;
    const NAMED_SINCE: Option<u32> = Some(0);

    fn introduced_in(change: &Change) -> u32 {
        matches!(change, Change::Reset).into()
    }

    fn handle_commit(&mut self, _: &Commit, change: Change) -> u64 {
        if let Change::Move { up, down } = change {
            self.0 += up - down;
        }
        self.0
    }
}

#[tokio::test(start_paused = true)]
async fn with_names_the_order_may_differ_and_the_port_checks_versions_and_depth() {
    #[derive(Serialize, Deserialize)]
    enum Other {
        Reset,
        Move { down: u64, up: u64 },
    }
    let cluster = Arc::new(Cluster::in_process(3, Named::default).await.unwrap());
    let network = Network::new(&cluster, |port| port);
    let client = connect::<Idea<Other, u64, true>>(&network, "Named").await.unwrap();
    assert_eq!(client.request(Other::Move { down: 1, up: 5 }).await, Ok(4));
    assert_eq!(
        client.request(Other::Reset).await,
        Err(RequestError::NotInForce { needed: 1, in_force: 0 })
    );
    assert!(
        connect::<Idea<Other, u64>>(&network, "Named")
            .await
            .unwrap_err()
            .contains("different types")
    );

    // A custom encoding bypasses the client's own checks.
    let raw = connect::<Idea<vsr_replica::Raw, u64, true>>(&network, "Named").await.unwrap();
    let deep =
        [b"\xff\xc1\xc1\xff".to_vec(), b"\x81\xa6Nested".repeat(100_000), b"\xa5Reset".to_vec()]
            .concat();
    for bytes in [deep, vec![1, 0, 0, 0], vec![]] {
        let rejected = raw.request(vsr_replica::Raw(bytes.into())).await;
        assert!(matches!(rejected, Err(RequestError::Rejected { .. })), "{rejected:?}");
    }
    assert_eq!(client.request(Other::Move { down: 0, up: 1 }).await, Ok(5));
}

#[tokio::test(start_paused = true)]
async fn an_operation_without_names_cannot_stop_a_release_with_other_types() {
    #[derive(Serialize, Deserialize)]
    struct Deposit {
        cents: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct WithMemo {
        cents: u32,
        #[serde(default)]
        memo: String,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(bound = "")]
    struct Bank<O>(u64, #[serde(skip)] PhantomData<fn(O)>);
    impl<O: Payload> StateMachine for Bank<O> {
        type Operation = O;
        type Reply = u64;
        const NAMED_SINCE: Option<u32> = Some(0);

        fn handle_commit(&mut self, _: &Commit, _: O) -> u64 {
            self.0 += 1;
            self.0
        }
    }
    let directory = crate::common::Directory::new();
    let cluster = Cluster::builder(1, || Bank::<Deposit>(0, PhantomData))
        .data_dir(&directory.0)
        .start()
        .await;
    let cluster = Arc::new(cluster.unwrap());
    cluster.primary().await.unwrap();
    let network = Network::new(&cluster, |port| port.name("Bank"));
    let client = connect::<Idea<Deposit, u64>>(&network, "Bank").await.unwrap();
    assert_eq!(client.request(Deposit { cents: 5 }).await, Ok(1));
    // A graceful stop would take a snapshot, and leave nothing to replay.
    cluster.crash(vsr_replica::ReplicaId(0)).await.unwrap();
    let next = Cluster::builder(1, || Bank::<WithMemo>(0, PhantomData))
        .data_dir(&directory.0)
        .start()
        .await;
    assert_eq!(
        next.unwrap().client().request(WithMemo { cents: 1, memo: String::new() }).await,
        Ok(2)
    );
}
