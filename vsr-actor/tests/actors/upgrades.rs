//! Actor types that change between binaries.

use super::*;
use crate::common::{Directory, machines::IDS};
use std::ops::RangeInclusive;
use vsr_actor::{Handle, Outcome, ReplicaBuilder, ReplicaError, RequestError, StateMachine};

mod old {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub(super) struct Note {
        pub(super) text: String,
    }

    #[derive(Debug, Serialize, Deserialize)]
    pub(super) struct Length {
        pub(super) bytes: usize,
    }

    #[derive(Serialize, Deserialize)]
    pub(super) enum Message {
        Append(String),
        Forward,
    }

    impl Actor for Note {
        const NAME: &str = "note";
        type Message = Message;
        type Reply = Length;

        fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Length {
            match message {
                Message::Append(text) => self.text += &text,
                Message::Forward => cx.send::<Note>("copy", Message::Append("x".into())),
            }
            Length { bytes: self.text.len() }
        }
    }
}

/// Adds fields to the state and the reply, a message and a type.
mod new {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub(super) struct Note {
        #[serde(default)]
        pub(super) upgrades: Vec<(u32, u32)>,
        pub(super) text: String,
    }

    #[derive(Debug, Serialize, Deserialize)]
    pub(super) struct Length {
        #[serde(default)]
        pub(super) upgrades: usize,
        pub(super) bytes: usize,
    }

    #[derive(Serialize, Deserialize)]
    pub(super) enum Message {
        Clear,
        Append(String),
        Forward,
    }

    impl Actor for Note {
        const NAME: &str = "note";
        type Message = Message;
        type Reply = Length;

        fn introduced_in(message: &Message) -> u32 {
            matches!(message, Message::Clear).into()
        }

        fn upgrade(&mut self, versions: RangeInclusive<u32>) {
            self.upgrades.push(versions.into_inner());
        }

        fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Length {
            match message {
                Message::Clear => self.text.clear(),
                Message::Append(text) => self.text += &text,
                Message::Forward => cx.send::<Note>("copy", Message::Append("x".into())),
            }
            Length { upgrades: self.upgrades.len(), bytes: self.text.len() }
        }
    }

    #[derive(Default, Serialize, Deserialize)]
    pub(super) struct Folder;

    impl Actor for Folder {
        const NAME: &str = "folder";
        const SINCE: u32 = 1;
        type Message = ();
        type Reply = ();

        fn handle_commit(&mut self, _: &mut ActorContext<Self>, (): ()) {}
    }
}

type Old = Actors<old::Note>;
type New<const VERSION: u32> = Actors<(new::Folder, new::Note), VERSION>;

#[tokio::test(start_paused = true)]
async fn binaries_agree_at_the_size_limit_of_format_1_and_new_messages_wait_for_their_version() {
    let mut machines = format_1::founded::<Old>().await;
    machines.config.replicated.digest_interval_ops = 4;
    let olds = [machines.start::<Old>(IDS[0]).await, machines.start::<Old>(IDS[1]).await];
    let mut news = vec![machines.start::<New<1>>(IDS[2]).await];
    let old_system = ActorSystem::new(olds[0].client());
    let system = ActorSystem::new(news[0].client());
    system.limit(|it| it.state_bytes_max = 40).await;

    // Each byte up to the limit fits on both binaries, although the new one stores more bytes.
    for bytes in 1..=40 {
        let key = bytes.to_string();
        let first = old_system.actor::<old::Note>("ada").with_idempotency_key(&key);
        assert_eq!(first.request(old::Message::Append("x".into())).await.unwrap().bytes, bytes);
        let again = system.actor::<new::Note>("ada").with_idempotency_key(&key);
        assert_eq!(again.request(new::Message::Append("x".into())).await.unwrap().bytes, bytes);
    }
    let ada = system.actor::<new::Note>("ada");
    let too_large = Failure::TooLarge { limit: "state_bytes_max".into(), size: 41, max: 40 };
    assert_eq!(ada.request(new::Message::Append("x".into())).await.unwrap_err(), too_large.into());
    for _ in 0..45 {
        ada.request(new::Message::Forward).await.unwrap();
    }
    for system in [&old_system, &system] {
        assert_eq!(system.stats().await.unwrap().dead_letters, 5);
    }

    let hasty = system.with_deadline(SECOND);
    let cleared = hasty.actor::<new::Note>("ada").request(new::Message::Clear).await.unwrap_err();
    for error in [cleared, hasty.actor::<new::Folder>("ada").request(()).await.unwrap_err()] {
        assert_eq!(error, RequestError::NotInForce { needed: 1, in_force: 0 }.into());
        assert_eq!(error.outcome(), Outcome::NotExecuted);
    }

    for old in olds {
        assert!(old.status().health.is_running());
        old.shutdown().await.unwrap();
        news.push(machines.start::<New<1>>(old.id()).await);
    }
    assert_eq!(ada.request(new::Message::Clear).await.unwrap().bytes, 0);
    system.actor::<new::Folder>("ada").request(()).await.unwrap();
    assert!(news.iter().all(|replica| replica.status().health.is_running()));
}

async fn alone<M: StateMachine + Default>(
    directory: &Directory,
) -> Result<Handle<M>, ReplicaError> {
    let builder = ReplicaBuilder::new(IDS[0], [IDS[0]], M::default()).config(config());
    builder.data_dir(&directory.0).start().await
}

/// Stores the note "ada" in a snapshot.
async fn directory_with_an_old_note() -> Directory {
    let directory = Directory::new();
    let replica = alone::<Old>(&directory).await.unwrap();
    let ada = ActorSystem::new(replica.client()).actor::<old::Note>("ada");
    for _ in 0..100 {
        ada.request(old::Message::Append("x".into())).await.unwrap();
    }
    replica.shutdown().await.unwrap();
    directory
}

/// Activates a version, and returns the upgrades that a read of the note "ada" shows.
async fn upgrade<const VERSION: u32>(directory: &Directory, wakes: bool) -> Vec<(u32, u32)> {
    let replica = alone::<New<VERSION>>(directory).await.unwrap();
    let system = ActorSystem::new(replica.client());
    let client = replica.client();
    while replica.members().now.version < VERSION {
        sleep(SECOND / 10).await;
    }
    system.actor::<new::Folder>("any").request(()).await.unwrap();
    let ada = system.actor::<new::Note>("ada");
    if wakes {
        ada.request(new::Message::Append("x".into())).await.unwrap();
    }
    let upgrades = ada.state().await.unwrap().0.upgrades;
    assert_eq!(
        client.read_stale(|all| all.get::<new::Note>("ada").unwrap().upgrades).await.unwrap().value,
        upgrades
    );
    replica.shutdown().await.unwrap();
    upgrades
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_sleeps_through_three_upgrades_is_migrated_once_for_each() {
    let directory = directory_with_an_old_note().await;
    assert_eq!(upgrade::<1>(&directory, false).await, [(1, 1)]);
    assert_eq!(upgrade::<2>(&directory, false).await, [(1, 1), (2, 2)]);
    assert_eq!(upgrade::<3>(&directory, true).await, [(1, 1), (2, 2), (3, 3)]);
    assert_eq!(upgrade::<4>(&directory, true).await, [(1, 1), (2, 2), (3, 3), (4, 4)]);
}

/// Adds a field without a default.
#[derive(Default, Serialize, Deserialize)]
struct Careless {
    text: String,
    owner: String,
}

impl Actor for Careless {
    const NAME: &str = "note";
    type Message = old::Message;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, _: old::Message) {}
}

#[tokio::test(start_paused = true)]
async fn a_binary_that_cannot_decode_the_stored_actors_stops() {
    let directory = directory_with_an_old_note().await;
    let text = |error: ReplicaError| vsr_actor::ErrorChain(&error).to_string();
    let error =
        text(alone::<Actors<Careless, 1>>(&directory).await.unwrap().join().await.unwrap_err());
    assert!(
        ["note \"ada\"", "owner", "#[serde(default)]"].iter().all(|it| error.contains(it)),
        "{error}"
    );
    let error =
        text(alone::<Actors<Counter, 1>>(&directory).await.unwrap().join().await.unwrap_err());
    assert!(error.contains("no actor type \"note\""), "{error}");

    let replica = alone::<Old>(&directory).await.unwrap();
    let ada = ActorSystem::new(replica.client()).actor::<old::Note>("ada");
    assert_eq!(ada.state().await.unwrap().0.text.len(), 100);
}

/// Sends a message of version 1 without checking that it is active.
#[derive(Default, Serialize, Deserialize)]
struct Hasty;

impl Actor for Hasty {
    const NAME: &str = "hasty";
    type Message = ();
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, (): ()) {
        cx.send::<new::Note>("ada", new::Message::Clear);
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_cannot_queue_a_message_of_a_version_that_is_not_active() {
    let cluster = Cluster::in_process(1, Actors::<(Hasty, new::Note)>::default).await.unwrap();
    let failed = ActorSystem::new(cluster.client()).actor::<Hasty>("ada").request(()).await;
    assert_eq!(failed, Err(Failure::NotActive { needed: 1, active: 0 }.into()));
}
