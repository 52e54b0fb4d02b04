//! `TestActor` treats an actor as a group does.

use std::{
    ops::RangeInclusive,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use vsr_actor::actors::{ActorLimits, Failure, TestActor, doc_example, prelude::*};

const DAY: Duration = Duration::from_secs(86_400);

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Plan {
    notes: Vec<String>,
    charge: Option<Position>,
    #[serde(default)]
    upgrades: Vec<u32>,
    #[serde(skip)]
    forgotten: bool,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Message {
    Note(String),
    Subscribe,
    Bill,
    Charge,
    CancelCharge,
    Explode,
    ExplodeLater,
    Spin,
    Close,
    New,
}

impl Actor for Plan {
    const NAME: &str = "plan";
    type Message = Message;
    type Reply = SystemTime;

    fn introduced_in(message: &Message) -> u32 {
        if *message == Message::New { 2 } else { 0 }
    }

    fn upgrade(&mut self, versions: RangeInclusive<u32>) {
        self.upgrades.extend(versions);
    }

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> SystemTime {
        self.forgotten = true;
        cx.publish(cx.now());
        match message {
            Message::Note(note) => {
                self.notes.push(cx.sender().map_or(note.clone(), |it| format!("{it}: {note}")))
            }
            Message::Subscribe => cx.set_interval("bill", DAY, Message::Bill),
            Message::Bill => {
                cx.send::<doc_example::Account>(
                    "bank",
                    doc_example::Message::Deposit(1 + cx.missed_rounds()),
                );
                cx.send::<Self>(cx.key(), Message::Charge);
            }
            Message::Charge => self.charge = Some(cx.start_effect(Charge(cx.key().into()))),
            Message::CancelCharge => self.charge.into_iter().for_each(|id| cx.cancel_effect(id)),
            Message::Explode => {
                self.notes.clear();
                cx.effect(Charge("never".into()));
                panic!("on purpose");
            }
            Message::ExplodeLater => cx.set_timer("fuse", DAY, Message::Explode),
            Message::Spin => cx.set_timer("spin", Duration::ZERO, Message::Spin),
            Message::Close => cx.delete(),
            Message::New => {}
        }
        cx.now()
    }
}

impl Publish for Plan {
    type Event = SystemTime;
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Charge(String);

impl Effect for Charge {
    const NAME: &str = "charge";
    type Actor = Plan;
    type Output = u32;

    fn into_message(self, result: Result<u32, GaveUp>) -> Option<Message> {
        match self.0.as_str() {
            "silent" => None,
            "new" => Some(Message::New),
            "panics" => panic!("on purpose"),
            "long" => Some(Message::Note("x".repeat(200_000))),
            _ => Some(Message::Note(
                result.map_or_else(|it| it.reason, |receipt| format!("receipt {receipt}")),
            )),
        }
    }
}

fn billed(plan: &mut TestActor<Plan>) -> Vec<String> {
    plan.take_sent::<doc_example::Account>()
        .iter()
        .map(|(key, message)| format!("{key} {message:?}"))
        .collect()
}

#[test]
fn each_timer_fires_at_its_own_time_from_the_date_that_was_set() -> Result<(), Failure> {
    let (mut plan, start) = (TestActor::<Plan>::new("ada"), UNIX_EPOCH + 10_000 * DAY);
    plan.set_time(start);
    assert_eq!(plan.request(Message::Subscribe)?, start);
    plan.advance(DAY - Duration::from_nanos(1))?;
    assert_eq!(
        (plan.take_events(), plan.timers()),
        (vec![start], vec![("bill".into(), start + DAY)])
    );
    plan.advance(DAY + Duration::from_nanos(1))?;
    assert_eq!(
        (plan.take_events(), plan.now()),
        (vec![start + DAY, start + 2 * DAY], start + 2 * DAY)
    );
    assert_eq!(billed(&mut plan), ["bank Deposit(1)"; 2]);
    assert!(billed(&mut plan).is_empty());
    assert_eq!(
        plan.take_sent::<Plan>(),
        [("ada".into(), Message::Charge), ("ada".into(), Message::Charge)]
    );
    assert!(plan.effects::<Charge>().is_empty(), "a message to itself is not delivered");
    Ok(())
}

#[test]
fn a_jump_in_time_is_an_outage() -> Result<(), Failure> {
    let mut plan = TestActor::<Plan>::new("ada");
    let start = plan.request(Message::Subscribe)?;
    plan.set_time(start + 3 * DAY);
    assert!(billed(&mut plan).is_empty());
    plan.advance(Duration::ZERO)?;
    assert_eq!(
        (billed(&mut plan), plan.timers()[0].1),
        (vec!["bank Deposit(3)".into()], start + 4 * DAY)
    );
    Ok(())
}

#[test]
fn effects_have_the_ids_that_the_actor_saw_and_end_in_any_order() -> Result<(), Failure> {
    let mut plan = TestActor::<Plan>::new("ada");
    for message in [Message::Charge, Message::Charge, Message::CancelCharge] {
        plan.request(message)?;
    }
    let [(first, _), (second, Charge(ref key))] = plan.effects()[..] else {
        panic!("two were requested")
    };
    assert_eq!((plan.state().charge, key.as_str()), (Some(second), "ada"));
    assert_eq!([first, second].map(|id| plan.is_cancelled(id)), [false, true]);
    let attempt = plan.attempt(second);
    assert_eq!((attempt.key, attempt.actor.key(), attempt.number), (second.to_string(), "ada", 1));
    plan.fail_effect::<Charge>(second, "cancelled")?;
    plan.finish_effect::<Charge>(first, 7)?;
    assert_eq!(
        (plan.state().notes, plan.effects::<Charge>()),
        (vec!["cancelled".into(), "receipt 7".into()], vec![])
    );
    Ok(())
}

#[test]
fn a_failed_message_changes_nothing() -> Result<(), Failure> {
    let mut plan = TestActor::<Plan>::new("ada");
    plan.receive::<doc_example::Account>("bob", Message::Note("hello".into()))?;
    let start = plan.request(Message::ExplodeLater)?;
    plan.take_events();
    assert_eq!(plan.request(Message::Explode), Err(Failure::Panicked));
    assert_eq!((plan.advance(2 * DAY), plan.now()), (Err(Failure::Panicked), start + DAY));
    let mut limits = ActorLimits::default();
    limits.state_bytes_max = 100;
    plan.set_limits(limits);
    for (bytes, name) in [(100, "state_bytes_max"), (100_000, "message_bytes_max")] {
        let failed = plan.request(Message::Note("x".repeat(bytes)));
        assert!(
            matches!(&failed, Err(Failure::TooLarge { limit, .. }) if limit == name),
            "{failed:?}"
        );
    }
    assert_eq!(
        plan.state(),
        Plan { notes: vec!["account \"bob\": hello".into()], ..Plan::default() }
    );
    assert!(
        plan.take_events().is_empty()
            && plan.effects::<Charge>().is_empty()
            && plan.timers().is_empty()
    );
    Ok(())
}

#[test]
fn a_deleted_actor_loses_its_timers_and_the_result_of_an_effect_creates_it_again()
-> Result<(), Failure> {
    let mut plan = TestActor::<Plan>::new("ada");
    assert!(!plan.exists());
    for message in [Message::Subscribe, Message::Charge, Message::Close] {
        plan.request(message)?;
    }
    assert!(!plan.exists() && plan.timers().is_empty());
    plan.finish_effect::<Charge>(plan.effects::<Charge>()[0].0, 1)?;
    assert_eq!(plan.state(), Plan { notes: vec!["receipt 1".into()], ..Plan::default() });
    Ok(())
}

#[test]
fn an_old_state_is_upgraded_once_when_the_version_rises() -> Result<(), Failure> {
    #[derive(Serialize)]
    struct OldPlan {
        notes: [&'static str; 1],
    }

    let mut plan = TestActor::<Plan>::new("ada");
    plan.set_state(&OldPlan { notes: ["old"] });
    assert_eq!(plan.request(Message::New), Err(Failure::NotActive { needed: 2, active: 0 }));
    plan.set_version(2);
    plan.request(Message::New)?;
    assert_eq!(
        plan.state(),
        Plan { notes: vec!["old".into()], upgrades: vec![1, 2], ..Plan::default() }
    );
    Ok(())
}

#[test]
#[should_panic(expected = "use it once")]
fn an_effect_has_one_result() {
    let mut plan = TestActor::<Plan>::new("ada");
    plan.request(Message::Charge).unwrap();
    let (id, _) = plan.effects::<Charge>().remove(0);
    (0..2).for_each(|receipt| plan.finish_effect::<Charge>(id, receipt).unwrap());
}

#[test]
#[should_panic(expected = "time cannot go back")]
fn time_does_not_go_back_after_a_message() {
    let mut plan = TestActor::<Plan>::new("ada");
    let now = plan.request(Message::Subscribe).unwrap();
    plan.set_time(now - DAY);
}

#[test]
#[should_panic(expected = "sets itself without a delay")]
fn a_timer_that_never_lets_time_pass_ends_the_test() {
    let mut plan = TestActor::<Plan>::new("ada");
    plan.request(Message::Spin).unwrap();
    plan.advance(DAY).unwrap();
}

/// The key decides what the effect's message is.
fn charging(key: &str) -> (TestActor<Plan>, Position) {
    let mut plan = TestActor::<Plan>::new(key);
    plan.request(Message::Charge).unwrap();
    let id = plan.effects::<Charge>()[0].0;
    (plan, id)
}

#[test]
fn an_effect_stays_while_its_message_cannot_be_committed() {
    let failures = ["new", "panics", "long"].map(|key| {
        let (mut plan, id) = charging(key);
        let failed = plan.finish_effect::<Charge>(id, 1);
        assert_eq!(plan.effects::<Charge>().len(), 1, "{key}");
        failed.unwrap_err()
    });
    assert!(matches!(
        failures,
        [Failure::NotActive { needed: 2, active: 0 }, Failure::Panicked, Failure::TooLarge { .. }]
    ));
}

#[test]
fn an_effect_that_is_given_up_without_a_message_stays_unless_it_is_cancelled() -> Result<(), Failure>
{
    let (mut plan, id) = charging("silent");
    plan.fail_effect::<Charge>(id, "down")?;
    assert_eq!(plan.effects::<Charge>().len(), 1);
    plan.request(Message::CancelCharge)?;
    plan.fail_effect::<Charge>(id, "cancelled")?;
    assert!(plan.effects::<Charge>().is_empty());
    Ok(())
}

#[test]
fn a_long_reason_is_shortened() -> Result<(), Failure> {
    let (mut plan, id) = charging("ada");
    plan.fail_effect::<Charge>(id, "x".repeat(200_000))?;
    assert_eq!(plan.state().notes[0].len(), 1000);
    Ok(())
}

#[test]
fn a_dropped_field_needs_a_deploy_of_a_higher_version() -> Result<(), Failure> {
    #[derive(Serialize)]
    struct OldPlan {
        notes: [&'static str; 0],
        dropped: u32,
    }

    let mut plan = TestActor::<Plan>::new("ada");
    plan.set_state(&OldPlan { notes: [], dropped: 7 });
    assert!(plan.request(Message::Bill).unwrap_err().to_string().contains("dropped"));
    plan.deploy(1);
    plan.request(Message::Bill)?;
    plan.deploy(0);
    assert!(
        plan.request(Message::Bill).unwrap_err().to_string().contains("dropped"),
        "it is still stored"
    );
    Ok(())
}

#[test]
#[should_panic(expected = "outputs_max is 100000")]
fn limits_that_a_group_refuses_are_refused() {
    let mut limits = ActorLimits::default();
    limits.outputs_max = 100_000;
    TestActor::<Plan>::new("ada").set_limits(limits);
}

#[test]
#[should_panic(expected = "advance less")]
fn the_clock_does_not_stop_silently() {
    TestActor::<Plan>::new("ada").advance(Duration::MAX).unwrap();
}
