//! Sagas for a card payment that a webhook confirms, a later capture, a second provider, and a batch.

use crate::provider::{Provider, Status};
use futures_util::{StreamExt, stream};
use std::time::Duration;
use vsr_server::{prelude::*, vsr_actor::actors::workflows::saga::Step};

const MINUTE: Duration = Duration::from_secs(60);

/// The outer error is retried, and the inner one is the receiver's refusal.
type Outcome<T> = Result<Result<T, String>, EffectError>;

/// Stands for a request that sends `attempt.key` as the idempotency key, and returns an id.
async fn post<I>(_input: I, attempt: Attempt) -> Outcome<String> {
    Ok(Ok(attempt.key))
}

/// Confirms, authorizes or captures an intent. Its id was fetched, so it stays out of the input.
fn advance(
    provider: &'static Provider,
    endpoint: &'static str,
    intent: &str,
) -> Step<Result<(), String>> {
    let intent = intent.to_owned();
    step(endpoint, (), move |(), attempt| async move {
        let answer = provider.post(endpoint, &intent, attempt.key).await?;
        Ok(answer.map_err(|status| format!("cannot {endpoint} an intent that is {status:?}")))
    })
}

fn take_back(provider: &'static Provider, intent: &str) -> Step<Result<(), String>> {
    step("take back", intent.to_owned(), |intent, attempt| {
        cancel_or_refund(provider, intent, attempt)
    })
}

async fn cancel_or_refund(provider: &Provider, intent: String, attempt: Attempt) -> Outcome<()> {
    for endpoint in ["cancel", "refund"] {
        // The provider refuses a key that it knows from another endpoint.
        let key = format!("{}/{endpoint}", attempt.key);
        let answer = provider.post(endpoint, &intent, key).await?;
        if matches!(answer, Ok(()) | Err(Status::Cancelled | Status::Refunded)) {
            return Ok(Ok(()));
        }
    }
    Ok(Err(format!("{intent} can be neither cancelled nor refunded")))
}

#[derive(Clone, Serialize, Deserialize)]
struct CardPayment {
    customer: String,
    cents: u64,
}

#[saga(name = "card-payment", signal = bool)] // the webhook says whether the money has arrived
impl CardPayment {
    async fn run(self, mut cx: Saga<Self>, provider: &'static Provider) -> Result<String, Aborted> {
        // An intent moves no money, and its id lets the provider take back even a request without an answer.
        // A late one would keep the customer from the second provider.
        let intent = cx.independent(step("create", self, post).deadline(MINUTE)).await?;

        let [undo, void] = [(); 2].map(|()| take_back(provider, &intent));
        let confirm = advance(provider, "confirm", &intent).deadline(MINUTE).void(|_| void);
        cx.undoable(confirm, |()| undo).await?;

        match cx.signal(30 * MINUTE).await? {
            Some(true) => Ok(intent),
            Some(false) | None => cx.abort("not paid"),
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Preorder {
    customer: String,
    cents: u64,
}

#[saga(name = "preorder")]
impl Preorder {
    async fn run(self, mut cx: Saga<Self>, provider: &'static Provider) -> Result<String, Aborted> {
        let intent = cx.independent(step("create", self, post)).await?;

        let [release, refund] = [(); 2].map(|()| take_back(provider, &intent));
        cx.undoable(advance(provider, "authorize", &intent), |()| release).await?;
        cx.undoable(step("pack", (), post), |id| step("unpack", id, post)).await?;
        cx.undoable(advance(provider, "capture", &intent), |()| refund).await?;
        cx.irreversible(step("ship", (), post)).await
    }
}

#[derive(Serialize, Deserialize)]
struct Checkout {
    customer: String,
    cents: u64,
}

#[saga(name = "checkout")]
impl Checkout {
    async fn run(self, mut cx: Saga<Self>, provider: &'static Provider) -> Result<String, Aborted> {
        let Self { customer, cents } = self;
        cx.after_abort(|error| {
            step("mail", (), move |(), attempt| post(error, attempt)).deadline(MINUTE)
        });

        let card = child(cx.key(), CardPayment { customer: customer.clone(), cents });
        let paid = cx.undoable(card, |intent| take_back(provider, &intent)).catch().await?;
        if paid.is_err() {
            let charge = step("charge", (customer, cents), post);
            cx.undoable(charge, |id| step("refund", id, post)).await?;
        }

        cx.irreversible(step("ship", (), post)).await
    }
}

#[derive(Serialize, Deserialize)]
struct Batch(Vec<Checkout>);

#[saga(name = "batch", state = usize)]
impl Batch {
    /// Returns how many have completed. One that fails has undone itself.
    async fn run(self, cx: Saga<Self>) -> Result<usize, Aborted> {
        let checkouts = stream::iter(self.0).enumerate().map(|(index, checkout)| {
            cx.independent(child(format!("{}/{index}", cx.key()), checkout)).catch()
        });
        // Unlike `try_collect`, this also gets the checkouts that complete after a cancellation.
        let results: Vec<_> = checkouts.buffer_unordered(64).collect().await;

        let completed = results.iter().filter(|result| matches!(result, Ok(Ok(_)))).count();
        cx.state(|state| *state = completed); // a cancelled batch has no output
        Ok(completed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::{cell::Cell, rc::Rc, sync::LazyLock};

    /// For the sagas whose steps are all mocked.
    static UNUSED: LazyLock<Provider> = LazyLock::new(Provider::default);

    const INTENT: &str = "intent-1";

    /// Lets a new provider answer the steps of one intent.
    fn connect<W: Workflow>(test: &mut TestWorkflow<W>) -> Rc<Provider> {
        let provider = Rc::<Provider>::default();
        test.on_step("create", |_| Ok(Ok::<_, String>(INTENT.to_owned())));

        for endpoint in ["confirm", "authorize", "capture"] {
            let provider = provider.clone();
            test.on_step_with(endpoint, move |(), attempt| {
                let answer =
                    provider.post(endpoint, INTENT, attempt.key).now_or_never().unwrap()?;
                Ok(answer.map_err(|status| format!("{status:?}")))
            });
        }

        let refunder = provider.clone();
        test.on_step_with("take back", move |intent, attempt| {
            let outcome = cancel_or_refund(&refunder, intent, attempt).now_or_never().unwrap();
            Ok(outcome.expect("the provider accepts each key"))
        });
        provider
    }

    /// Returns a mock that changes a count.
    fn counting(
        count: &Rc<Cell<i32>>,
        change: fn(i32) -> i32,
    ) -> impl Fn(Attempt) -> Result<Result<String, String>, String> + use<> {
        let count = count.clone();
        move |attempt| {
            count.update(change);
            Ok(Ok(attempt.key))
        }
    }

    fn batch(amounts: impl Iterator<Item = u64>) -> Batch {
        Batch(amounts.map(|cents| Checkout { customer: "ada".into(), cents }).collect())
    }

    #[test]
    fn a_card_is_charged_only_if_its_payment_completes() {
        for has_webhook in [true, false] {
            let code = |payment, cx| CardPayment::run(payment, cx, &UNUSED);
            TestWorkflow::check_saga(
                "17",
                CardPayment { customer: "ada".into(), cents: 5 },
                code,
                |test| {
                    let provider = connect(test);
                    if has_webhook {
                        _ = test.signal(true);
                    }

                    test.advance(30 * MINUTE);
                    assert_eq!(
                        provider.status(INTENT) == Status::Paid,
                        test.result().unwrap().is_ok()
                    );
                },
            );
        }
    }

    #[tokio::test]
    async fn an_intent_is_taken_back_from_each_status() {
        for (endpoints, end) in [
            (&[][..], Status::Cancelled),
            (&["authorize"], Status::Cancelled),
            (&["cancel"], Status::Cancelled),
            (&["confirm"], Status::Refunded),
            (&["confirm", "refund"], Status::Refunded),
        ] {
            let provider = Provider::default();
            for &endpoint in endpoints {
                provider.post(endpoint, INTENT, endpoint.into()).await.unwrap().unwrap();
            }

            let attempt = Attempt::new::<Run<CardPayment>>("17", "key");
            assert_eq!(cancel_or_refund(&provider, INTENT.into(), attempt).await.unwrap(), Ok(()));
            assert_eq!(provider.status(INTENT), end);
        }
    }

    #[test]
    fn a_refunded_capture_leaves_no_question_about_its_authorization() {
        let code = |preorder, cx| Preorder::run(preorder, cx, &UNUSED);
        let mut test =
            TestWorkflow::start_saga("17", Preorder { customer: "ada".into(), cents: 5 }, code);
        let provider = connect(&mut test);
        for step in ["pack", "unpack"] {
            test.on_step(step, |attempt| Ok(Ok::<_, String>(attempt.key)));
        }
        test.on_step("ship", |_| Ok(Err::<String, _>("too heavy".to_owned())));

        assert!(test.result().unwrap().is_err());
        assert_eq!(provider.status(INTENT), Status::Refunded);
    }

    #[test]
    fn one_provider_is_paid_for_each_parcel() {
        let code = |checkout, cx| Checkout::run(checkout, cx, &UNUSED);
        TestWorkflow::check_saga(
            "17",
            Checkout { customer: "ada".into(), cents: 5 },
            code,
            |test| {
                let [paid, parcels] = <[Rc<Cell<i32>>; 2]>::default();
                let card = paid.clone();
                test.on_child::<CardPayment>(move |key, _| {
                    card.update(|count| count + 1);
                    Ok(key.into())
                });
                test.on_step("charge", counting(&paid, |count| count + 1));
                let refund = counting(&paid, |count| count - 1);
                test.on_step("take back", move |attempt| Ok(refund(attempt)?.map(drop)));
                test.on_step("refund", counting(&paid, |count| count - 1));
                test.on_step("ship", counting(&parcels, |count| count + 1));
                test.on_step("mail", counting(&parcels, |count| count));

                assert_eq!(
                    [paid.get(), parcels.get()],
                    [i32::from(test.result().unwrap().is_ok()); 2]
                );
            },
        );
    }

    #[test]
    fn a_batch_counts_what_was_paid_even_if_it_is_cancelled() {
        TestWorkflow::check_saga("may", batch(1..=3), Batch::run, |test| {
            let paid = Rc::new(Cell::new(0));
            let books = paid.clone();
            test.on_child::<Checkout>(move |key, _| {
                books.update(|count| count + 1);
                Ok(key.into())
            });
            assert_eq!(test.state(), Some(paid.get()));
        });
    }

    #[test]
    fn a_batch_completes_although_some_fail() {
        let mut test = TestWorkflow::start_saga("may", batch(0..100), Batch::run);
        test.on_child::<Checkout>(|key, Checkout { cents, .. }| {
            if cents % 10 == 0 { Err("declined".into()) } else { Ok(key.into()) }
        });
        assert_eq!(test.result(), Some(Ok(90)));
    }
}
