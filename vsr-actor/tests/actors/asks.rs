//! Requests between actors, and callers who wait for a state.

use super::*;
use vsr_actor::actors::TestActor;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Asker {
    answers: Vec<(String, Result<usize, Failure>)>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Message {
    AskProbe(Vec<Step>),
    /// Asks another asker, which asks back this many times.
    AskBack(String, u8),
    Answered,
    /// Follows a request like `Answered`, and panics.
    Spoiled,
    AskAndSpoil,
}

impl Actor for Asker {
    const NAME: &str = "asker";
    type Message = Message;
    type Reply = usize;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> usize {
        match message {
            Message::AskProbe(steps) => cx.ask::<Probe>("probe", steps, Message::Answered),
            Message::AskBack(_, 0) => {}
            Message::AskBack(other, times) => cx.ask::<Self>(
                other,
                Message::AskBack(cx.key().into(), times - 1),
                Message::Answered,
            ),
            Message::Answered => {
                let reply = cx.reply::<Probe>().xor(cx.reply::<Self>());
                self.answers.extend(cx.sender().map(|it| it.key().into()).zip(reply));
            }
            Message::AskAndSpoil => cx.ask::<Probe>("probe", vec![Note(1)], Message::Spoiled),
            Message::Spoiled => {
                assert!(!self.answers.is_empty() && cx.reply::<Probe>() == Some(Ok(1)))
            }
        }
        self.answers.len()
    }
}

async fn start() -> (Cluster<Shared>, ActorSystem) {
    let cluster = Cluster::builder(3, Actors::default).config(config()).start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    (cluster, system)
}

#[tokio::test(start_paused = true)]
async fn the_asker_gets_the_reply_or_the_failure_and_there_is_no_dead_letter() {
    let (_cluster, system) = start().await;
    let ada = system.actor::<Asker>("ada");
    for steps in [vec![Note(1)], vec![Note(2), Panic], vec![Note(3), Delete]] {
        ada.request(Message::AskProbe(steps)).await.unwrap();
    }
    ada.request(Message::Answered).await.unwrap();
    let answers = ada.wait_until(|it| it.answers.len() == 3).await.unwrap().answers;
    assert_eq!(
        answers,
        [Ok(1), Err(Failure::Panicked), Ok(2)].map(|reply| ("probe".into(), reply))
    );
    assert_eq!(system.stats().await.unwrap().dead_letters, 0);
}

#[tokio::test(start_paused = true)]
async fn two_actors_ask_each_other_without_a_deadlock() {
    let (_cluster, system) = start().await;
    system.actor::<Asker>("ada").request(Message::AskBack("bob".into(), 6)).await.unwrap();
    for key in ["ada", "bob"] {
        system.actor::<Asker>(key).wait_until(|it| it.answers.len() == 3).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_keeps_its_reply_as_a_dead_letter_and_through_a_snapshot() {
    let (cluster, system) = start().await;
    let ada = system.actor::<Asker>("ada");
    ada.request(Message::AskAndSpoil).await.unwrap();
    system.until(|stats| stats.dead_letters == 1).await;
    assert_eq!(system.dead_letters(None).await.unwrap()[0].message.decode(), Ok(Message::Spoiled));
    super::workflows::pass_snapshots(&system).await;
    for id in cluster.ids().to_vec() {
        cluster.crash(id).await.unwrap();
        cluster.restart(id).await.unwrap();
    }
    ada.request(Message::AskProbe(vec![])).await.unwrap();
    system.retry_dead_letters(None).await.unwrap();
    assert_eq!(system.until(|stats| stats.queued_messages == 0).await.dead_letters, 0);
}

#[tokio::test(start_paused = true)]
async fn a_caller_waits_for_a_state_across_a_failover() {
    let (cluster, system) = start().await;
    system.run("ada", [timer("t", 60_000, [Note(7)])]).await;
    let (ada, began) = (system.probe("ada"), tokio::time::Instant::now());
    let waiting = tokio::spawn(async move { ada.wait_until(|it| !it.notes.is_empty()).await });
    sleep(SECOND).await;
    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    assert_eq!(waiting.await.unwrap().unwrap().notes, [7]);
    assert!(began.elapsed() < 61 * SECOND);
}

#[test]
fn a_test_actor_is_answered() {
    let mut ada = TestActor::<Asker>::new("ada");
    ada.request(Message::AskProbe(vec![Note(1)])).unwrap();
    assert_eq!(ada.take_sent::<Probe>(), [("probe".into(), vec![Note(1)])]);
    ada.answer::<Probe>("probe", Ok(4)).unwrap();
    assert_eq!(ada.state().answers, [("probe".into(), Ok(4))]);
}
