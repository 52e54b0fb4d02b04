//! Changes of the code of running sagas.

use crate::bank::*;
use serde::de::DeserializeOwned;
use std::collections::HashSet;

#[tokio::test(start_paused = true)]
async fn a_deploy_corrects_the_input_of_a_refused_refund() {
    let code = |cents| {
        saga(move |mut cx| async move {
            cx.undoable(bank("charge", 100), move |_| bank("refund", cents)).await?;
            cx.abort("sold out")
        })
    };
    set("refund", Declines);
    let mut group = JobGroup::running(code(10_000), 10).await;

    set("refund", Takes(1));
    group.deploy(code(100));
    group.answer("1", Choice::Retry, None).await.unwrap();
    assert_eq!(group.result().await, Err("sold out".into()));
    assert_eq!(sum("refund"), 100);
}

#[tokio::test(start_paused = true)]
async fn another_role_or_kind_of_workflow_is_stuck_until_the_rollback() {
    let undoable = saga(async |mut cx| {
        charge(&mut cx).await?;
        cx.signal(HOUR).await.and(Ok(1))
    });
    let irreversible = saga(async |mut cx| cx.irreversible(bank("charge", 100)).await);
    let earlier = plain(async |cx| cx.signal(HOUR).await.and(Ok(1)));

    for (old, new, reason) in [
        (&undoable, &irreversible, "irreversible instead of undoable"),
        (&undoable, &earlier, "has begun as a saga"),
        (&earlier, &undoable, "has begun as a plain workflow"),
    ] {
        let mut group = JobGroup::running(old.clone(), 5).await;
        group.deploy(new.clone());
        group.job("1").signal(true).await.unwrap();
        assert!(group.later().await.stuck.unwrap().contains(reason), "{reason}");

        group.deploy(old.clone());
        assert_eq!(group.result().await, Ok(1));
    }
}

async fn check(group: &JobGroup, code: &Effects) -> WorkflowCheck {
    let backup = group.backup().await;
    code.check_backup::<(Account, Run<Job>), 0>(backup.join("backup"), |_, _| ()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_fee_that_rises_after_the_debit_is_stuck_until_the_rollback() {
    let code = |cents: i64| {
        saga(move |mut cx| async move {
            cx.undoable(book(-cents), move |_| book(cents)).await?;
            cx.signal(HOUR).await?;
            cx.abort("not approved")
        })
    };
    let mut group = JobGroup::running(code(110), 5).await;
    assert_eq!(check(&group, &code(120)).await.stuck.len(), 1);

    group.deploy(code(120));
    group.job("1").signal(false).await.unwrap();
    assert!(group.later().await.stuck.unwrap().contains("another input"));

    group.deploy(code(110));
    assert_eq!(group.result().await, Err("not approved".into()));
    assert_eq!(group.balance().await, 0);
}

#[derive(Clone, Serialize, Deserialize)]
struct Card {
    cents: i64,
    note: String,
}

impl Workflow for Card {
    const NAME: &str = "card";
    type Signal = ();
    type Output = ();
}

async fn pay_by<C: Workflow<Output = ()>>(card: C, mut cx: Saga<Job>) -> Result<i64, Aborted> {
    cx.undoable(child("card", card), |()| bank("refund", 100)).await.and(Ok(0))
}

/// The journal keeps only a hash of a large input.
#[test]
fn another_input_of_an_undoable_child_is_stuck_at_any_size() {
    for length in [0, 5000] {
        let code = |cents| {
            move |_, cx: WorkflowContext<Job>| {
                cx.saga(Card { cents, note: "x".repeat(length) }, pay_by)
            }
        };
        let mut test = TestWorkflow::start("1", Job, code(100));
        test.deploy(code(120));
        assert_eq!(test.status(), Stuck);

        test.deploy(code(100));
        assert_eq!(test.status(), Running);
    }
}

#[test]
fn a_new_field_with_its_default_is_the_same_input() {
    #[derive(Default, Serialize, Deserialize)]
    enum Currency {
        #[default]
        Euro,
    }

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct NextCard {
        cents: i64,
        note: String,
        currency: Currency,
    }

    impl Workflow for NextCard {
        const NAME: &str = "card";
        type Signal = ();
        type Output = ();
    }

    for length in [0, 5000] {
        let note = move || "x".repeat(length);
        let mut test = TestWorkflow::start_saga("1", Job, move |_, cx| {
            pay_by(Card { cents: 100, note: note() }, cx)
        });
        test.deploy(move |_, cx| {
            cx.saga(NextCard { cents: 100, note: note(), currency: Currency::Euro }, pay_by)
        });
        assert_eq!(test.status(), Running);
    }
}

/// Returns whether a saga that has paid is stuck after a deploy has changed how it pays.
fn is_stuck_after<Old, New>(
    old: impl Fn() -> Old + Clone + Send + Sync + 'static,
    new: fn() -> New,
) -> bool
where
    Old: UndoableOperation<Done = ()> + Send + 'static,
    New: UndoableOperation<Done = ()> + Send + 'static,
{
    async fn pay(
        payment: impl UndoableOperation<Done = ()>,
        mut cx: Saga<Job>,
    ) -> Result<i64, Aborted> {
        cx.undoable(payment, |()| bank("refund", 100)).await?;
        cx.sleep(HOUR).await.and(Ok(0))
    }

    let mut test = TestWorkflow::start_saga("1", Job, move |_, cx| pay(old(), cx));
    test.on_child::<Card>(|_, _| Ok(()));
    test.on_step("charge", |_| Ok(()));
    test.deploy(move |_, cx| cx.saga(new(), pay));
    test.status() == Stuck
}

/// The field may have been a fee, which today's later operations and undo actions leave out.
#[test]
fn an_input_that_loses_a_value_is_another_input() {
    #[derive(Clone, Serialize, Deserialize)]
    struct BareCard {
        cents: i64,
    }

    impl Workflow for BareCard {
        const NAME: &str = "card";
        type Signal = ();
        type Output = ();
    }

    const BARE: BareCard = BareCard { cents: 100 };
    for length in [0, 5, 5000] {
        let card = move || Card { cents: 100, note: "x".repeat(length) };
        let as_child = is_stuck_after(move || child("card", card()), || child("card", BARE));
        let as_step = is_stuck_after(
            move || step("charge", card(), async |_, _| Ok(())),
            || step("charge", BARE, async |_, _| Ok(())),
        );
        assert_eq!([as_child, as_step], [length > 0; 2], "{length}");
    }
}

#[test]
fn a_value_that_only_one_variant_loses_counts_too() {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Line<Rest> {
        Goods { fee: i64 },
        Shipping(Rest),
    }

    #[derive(Clone, Serialize, Deserialize)]
    struct WithFee {
        fee: i64,
    }

    #[derive(Clone, Serialize, Deserialize)]
    struct Free {}

    fn charge<Rest: Clone + Serialize + DeserializeOwned + Send + Sync + 'static>(
        rest: Rest,
    ) -> Step<()> {
        step("charge", vec![Line::Goods { fee: 5 }, Line::Shipping(rest)], async |_, _| Ok(()))
    }
    assert!(is_stuck_after(|| charge(WithFee { fee: 10 }), || charge(Free {})));
}

#[test]
fn a_set_inside_a_flattened_enum_is_the_same_input_in_any_order() {
    #[derive(Serialize, Deserialize)]
    enum Places {
        Train { seats: HashSet<u32> },
    }

    #[derive(Serialize, Deserialize)]
    struct Booking {
        #[serde(flatten)]
        places: Places,
    }

    impl Workflow for Booking {
        const NAME: &str = "booking";
        type Signal = ();
        type Output = ();
    }

    let book = || child("seats", Booking { places: Places::Train { seats: (0..20).collect() } });
    assert!(!is_stuck_after(book, book));
}

#[derive(Serialize, Deserialize)]
struct Shares {
    cents: Vec<i64>,
    fee: Option<Card>,
    note: String,
}

impl Workflow for Shares {
    const NAME: &str = "shares";
    type Signal = ();
    type Output = ();
}

/// A question before the undo is not enough, because a saga that completes would pay the new amounts.
#[test]
fn swapped_amounts_and_a_new_fee_are_stuck_at_any_size() {
    for length in [0, 5000] {
        let code = move |cents: [i64; 2], has_fee: bool| {
            move |_, cx: WorkflowContext<Job>| {
                let fee = has_fee.then(|| Card { cents: 10, note: String::new() });
                cx.saga(Shares { cents: cents.into(), fee, note: "x".repeat(length) }, pay_by)
            }
        };

        for changed in [code([60, 40], false), code([40, 60], true)] {
            let mut test = TestWorkflow::start("1", Job, code([40, 60], false));
            test.deploy(changed);
            assert_eq!(test.status(), Stuck, "{length}");
        }
    }
}

fn debit_after_commit(cents: i64) -> Effects {
    saga(move |mut cx| async move {
        cx.irreversible(bank("ship", 1)).await?;
        cx.irreversible(book(-cents)).await?;
        cx.signal(HOUR).await?;
        cx.irreversible(bank("wire", cents)).await
    })
}

#[tokio::test(start_paused = true)]
async fn a_refused_call_that_a_deploy_has_corrected_takes_retry_but_not_done() {
    let mut group = JobGroup::running(debit_after_commit(10_000), 10).await;
    group.deploy(debit_after_commit(100));
    let refusal = group.answer("1", Choice::Done, Some(0)).await.unwrap_err();
    assert!(refusal.to_string().contains("answer retry"), "{refusal}");

    group.answer("1", Choice::Retry, None).await.unwrap();
    group.job("1").signal(true).await.unwrap();
    assert_eq!(group.result().await, Ok(100));
    assert_eq!(group.balance().await, -100);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_was_done_by_hand_keeps_its_input() {
    let mut group = JobGroup::running(debit_after_commit(1100), 10).await;
    group.answer("1", Choice::Done, Some(0)).await.unwrap();

    group.deploy(debit_after_commit(1200));
    group.job("1").signal(true).await.unwrap();
    assert!(group.later().await.stuck.unwrap().contains("another input"));
    assert_eq!(sum("wire"), 0);
}

#[test]
fn another_input_of_an_independent_child_is_a_warning() {
    let code = |cents| {
        move |_, cx: WorkflowContext<Job>| {
            let card = child("card", Card { cents, note: String::new() });
            cx.saga(card, async |card, cx| cx.independent(card).await.and(Ok(0)))
        }
    };
    let mut test = TestWorkflow::start("1", Job, code(100));
    test.deploy(code(120));
    assert_eq!((test.status(), test.warnings().len()), (Running, 1));
}

fn mail_after_commit(catches: bool) -> Effects {
    saga(move |mut cx| async move {
        cx.irreversible(bank("ship", 1)).await?;
        let mail = cx.independent(bank("mail", 1).deadline(MINUTE));
        if catches { mail.catch().await.and(Ok(1)) } else { mail.await }
    })
}

#[tokio::test(start_paused = true)]
async fn a_question_can_be_answered_after_a_deploy_has_added_a_catch() {
    for (choice, value) in [(Choice::Retry, None), (Choice::Done, Some(1)), (Choice::NotDone, None)]
    {
        set("mail", LosesAnswers);
        let mut group = JobGroup::running(mail_after_commit(false), 180).await;
        set("mail", Takes(1));
        group.deploy(mail_after_commit(true));
        group.answer("1", choice, value).await.unwrap();
        assert_eq!(group.result().await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_question_can_be_answered_after_a_deploy_has_added_a_void() {
    let charge = || bank("charge", 100).deadline(MINUTE);
    let refund = |cents| bank("refund", cents);
    set("charge", LosesAnswers);
    let earlier = saga(move |mut cx| async move { cx.undoable(charge(), refund).await });
    let mut group = JobGroup::running(earlier, 180).await;

    group.deploy(saga(move |mut cx| async move {
        cx.undoable(charge().void(|_| bank("void", 100)), refund).await
    }));
    group.answer("1", Choice::Done, Some(100)).await.unwrap();
    assert_eq!(group.result().await, Ok(100));
    assert_eq!(sum("void"), 0);
}

#[tokio::test(start_paused = true)]
async fn the_check_refuses_code_that_does_not_match_a_saga_which_asks() {
    set("mail", LosesAnswers);
    let group = JobGroup::running(mail_after_commit(false), 180).await;
    let found = check(&group, &saga(payout)).await;
    assert_eq!((found.stuck.len(), found.still_stuck), (1, 0));
}
