//! What a timeline says about outcomes, questions and answers.

use crate::bank::*;
use std::time::Duration;

async fn rows(group: &JobGroup) -> Vec<String> {
    sleep(2 * MINUTE).await;
    let entries = group.timeline("1").await.entries;
    entries.iter().map(|entry| format!("{entry}: {}", entry.status)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_step_is_unknown_until_an_answer_states_its_outcome() {
    set("wire", LosesAnswers);
    for (choice, value, status) in [
        (Choice::Done, Some(7), "done"),
        (Choice::NotDone, None, "failed"),
        (Choice::Retry, None, "unknown"),
        (Choice::Failed, None, "unknown"),
    ] {
        let group = JobGroup::running(saga(payout), 0).await;
        assert_eq!(
            rows(&group).await,
            ["call account ada: done", "step wire: unknown", "question: open"]
        );
        assert_eq!(group.timeline("1").await.entries[2].ended_at, None);

        group.answer("1", choice, value).await.unwrap();
        assert_eq!(
            rows(&group).await[1..3],
            [&format!("step wire: {status}"), "question: answered"]
        );

        let entries = group.timeline("1").await.entries;
        assert_eq!(entries[2].ended_at, Some(entries[3].started_at));
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_closes_only_its_own_question() {
    set("charge", LosesAnswers);
    let code = saga(async |mut cx| {
        let charge =
            |cents| bank("charge", cents).deadline(MINUTE).undone_by(|cents| bank("refund", cents));
        Ok(cx.undoable_all((charge(1), charge(2))).await?.0)
    });
    let group = JobGroup::running(code, 0).await;
    group.answer("1", Choice::Done, Some(1)).await.unwrap();

    let mut questions = rows(&group).await;
    questions.retain(|row| row.starts_with("question"));
    assert_eq!(questions, ["question: answered", "question: open"]);
}

#[tokio::test(start_paused = true)]
async fn a_step_without_an_answer_is_unknown_even_if_no_operator_is_asked() {
    set("mail", LosesAnswers);
    set("charge", Declines);
    let code = saga(async |mut cx| {
        _ = cx.independent(bank("mail", 0).deadline(MINUTE)).catch().await?;
        charge(&mut cx).await
    });

    let group = JobGroup::running(code, 0).await;
    assert_eq!(rows(&group).await, ["step mail: unknown", "step charge: failed"]);
}

#[tokio::test(start_paused = true)]
async fn a_step_is_retried_until_its_deadline_or_the_end_of_its_key() {
    set("wire", LosesAnswers);
    for (deadline, expected) in [(HOUR, HOUR), (48 * HOUR, 23 * HOUR)] {
        let code = saga(move |mut cx| async move {
            cx.irreversible(bank("wire", 1).deadline(deadline)).await
        });
        let group = JobGroup::running(code, 5).await;

        let wire = group.timeline("1").await.entries.remove(0);
        assert_eq!(Duration::from_nanos(wire.retry_until.unwrap() - wire.started_at), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_author_is_kept_beside_a_full_note_and_no_note_can_name_one() {
    set("wire", LosesAnswers);
    let group = JobGroup::running(saga(payout), 0).await;
    let retry = async || OperatorAnswer::new(group.question("1").await.number, Choice::Retry);
    let send = async |answer| group.system.answer_saga("job", "1", answer).await;
    let full_note = "n".repeat(4096);

    assert_refused(send(retry().await.with_author("a".repeat(513))).await, "size of an author");
    send(retry().await.with_author("ada").with_note(&full_note)).await.unwrap();
    send(retry().await.with_note("by\u{1f}bob")).await.unwrap();

    let entries = group.timeline("1").await.entries;
    let answers = entries.into_iter().filter(|entry| entry.to_string() == "answer retry");
    let answers: Vec<(_, String)> =
        answers.map(|entry| (entry.author, entry.value.unwrap().decode().unwrap())).collect();
    assert_eq!(answers, [(Some("ada".into()), full_note), (None, "by bob".into())]);
}
