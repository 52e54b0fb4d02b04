//! The application's log lines name the code that has logged them.

use super::{
    log::{Log, field},
    *,
};

// Under a paused clock, a query runs on a thread without the test's subscriber.
#[tokio::test]
async fn a_transaction_its_callee_and_a_query_name_their_actors() {
    let log = Log::collect();
    let group = start(effects()).await;
    let ada = group.system.actor::<Account>("ada");

    ada.invoke(Visit { other: "bob".into(), text: "hello".into() }).await.unwrap().unwrap_err();
    ada.query(Balance).await.unwrap();

    assert_contains(&log.only("noted"), r#"vsr.actor.type="account" vsr.actor.key="bob""#);
    for line in [log.only("visited"), log.only("queried")] {
        assert_contains(&line, r#"vsr.actor.type="account" vsr.actor.key="ada""#);
        assert!(!line.contains("bob"), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_attempt_names_the_key_that_the_provider_sees() {
    let log = Log::collect();
    let mut group = start(effects()).await;
    group.system.actor("ada").invoke(Notify).await.unwrap();
    let payment = begin_payment(&group).await;
    refund_after_failover(&mut group, payment).await;

    for (kind, name, actor, attempts) in
        [("effect", "mail", "ada", 2), ("step", "charge", "p1", 2), ("step", "refund", "p1", 1)]
    {
        let lines = log.lines_with(&format!("called {name}"));
        assert_eq!(lines.len(), attempts);

        for (line, number) in lines.iter().zip(1..) {
            assert_eq!(field(line, &format!("vsr.{kind}.name")), name);
            assert_eq!(field(line, "vsr.actor.key"), actor);
            assert_eq!(field(line, "vsr.attempt.key"), field(line, "sent"));
            assert_contains(line, &format!("vsr.attempt.number={number}"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_warning_of_a_failing_step_has_the_key_that_the_provider_sees() {
    let log = Log::collect();
    let group = start(effects()).await;
    begin_payment(&group).await;
    sleep(MINUTE).await;

    let call = &log.lines_with("called charge")[0];
    assert_contains(&log.only("an effect failed"), &format!(" key={} ", field(call, "sent")));
}

#[tokio::test(start_paused = true)]
async fn neither_a_key_nor_a_reply_can_forge_a_line() {
    let log = Log::collect();
    let group = start(effects()).await;
    let text = "a\nERROR forged \u{1b}[2J";

    let account = group.system.actor(text);
    account.invoke(Note { text: "hello".into() }).await.unwrap();
    account.invoke(RefuseUnheard { reason: text.into() }).await.unwrap();
    sleep(SECOND).await;

    for line in [log.only("noted"), log.only("without a caller")] {
        assert_contains(&line, r"a\nERROR forged \u{1b}[2J");
    }
}
