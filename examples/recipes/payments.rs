//! Sagas for a card payment that a webhook confirms, a second provider, and a batch.

use futures_util::{StreamExt, TryStreamExt, stream};
use std::{fmt, time::Duration};
use vsr_server::prelude::*;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Debug, Serialize, Deserialize)]
struct Declined;

impl FailureReason for Declined {
    const REASON: &str = "declined";
}

impl fmt::Display for Declined {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("declined")
    }
}

/// Stands for your provider's client, which sends `attempt.key` as the idempotency key, and returns an id.
async fn post<I>(_input: I, attempt: Attempt) -> Result<Result<String, Declined>, EffectError> {
    Ok(Ok(attempt.key))
}

#[derive(Serialize, Deserialize)]
struct CardPayment {
    cents: u64,
}

#[workflow(name = "card-payment", signal = bool)] // the webhook says whether the money has arrived
impl CardPayment {
    async fn run(self, mut cx: Saga<Self>) -> Result<String, Aborted> {
        // An intent moves no money, and its id lets the provider take back even a request without an answer.
        let intent = cx.independent(step("create", self.cents, post).deadline(MINUTE)).await?;

        // This cancels the intent, or refunds it if it was paid. It also accepts one that has failed.
        let [undo, void] = [(); 2].map(|()| step("take back", intent.clone(), post));
        let id = intent.clone();
        let confirm = step("confirm", (), move |(), attempt| post(id, attempt));
        cx.undoable(confirm.deadline(MINUTE).void(|_| void), |_| undo).await?;

        match cx.signal(30 * MINUTE).await? {
            Some(true) => Ok(intent),
            Some(false) | None => cx.abort(Declined),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Checkout {
    cents: u64,
}

#[workflow(name = "checkout")]
impl Checkout {
    async fn run(self, mut cx: Saga<Self>) -> Result<String, Aborted> {
        let Self { cents } = self;
        cx.after_abort(|error| {
            step("mail", (), move |(), attempt| post(error, attempt)).deadline(MINUTE)
        });

        let card = child(cx.key(), CardPayment { cents });
        let paid = cx.undoable(card, |intent| step("take back", intent, post)).catch().await?;
        if paid.is_err() {
            let charge = step("charge", cents, post).deadline(10 * MINUTE);
            cx.undoable(charge, |id| step("refund", id, post)).await?;
        }

        cx.irreversible(step("ship", (), post)).await
    }
}

#[derive(Serialize, Deserialize)]
struct Batch(Vec<u64>);

#[workflow(name = "batch")]
impl Batch {
    /// Returns how many have completed. One that fails has undone itself.
    async fn run(self, cx: Saga<Self>) -> Result<usize, Aborted> {
        let checkouts = stream::iter(self.0).enumerate().map(|(index, cents)| {
            cx.independent(child(format!("{}/{index}", cx.key()), Checkout { cents })).catch()
        });
        let results: Vec<_> = checkouts.buffer_unordered(64).try_collect().await?;
        Ok(results.iter().flatten().count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{cell::Cell, rc::Rc};

    /// Returns a mock that changes a count.
    fn counting(
        count: &Rc<Cell<i32>>,
        change: fn(i32) -> i32,
    ) -> impl Fn(Attempt) -> Result<Result<String, Declined>, String> + use<> {
        let count = count.clone();
        move |attempt| {
            count.update(change);
            Ok(Ok(attempt.key))
        }
    }

    #[test]
    fn a_card_is_charged_only_if_its_payment_completes() {
        for has_webhook in [true, false] {
            TestWorkflow::check_saga("17", CardPayment { cents: 5 }, CardPayment::run, |test| {
                let paid = Rc::default();
                test.on_step("create", counting(&paid, |count| count));
                test.on_step("confirm", counting(&paid, |count| count + 1));
                test.on_step("take back", counting(&paid, |_| 0));
                if has_webhook {
                    _ = test.signal(true);
                }

                test.advance(30 * MINUTE);
                assert_eq!(paid.get(), i32::from(test.result().unwrap().is_ok()));
            });
        }
    }

    #[test]
    fn one_provider_is_paid_for_each_parcel() {
        TestWorkflow::check_saga("17", Checkout { cents: 5 }, Checkout::run, |test| {
            let [paid, parcels] = <[Rc<Cell<i32>>; 2]>::default();
            let card = paid.clone();
            test.on_child::<CardPayment>(move |key, _| {
                card.update(|count| count + 1);
                Ok(key.into())
            });
            test.on_step("charge", counting(&paid, |count| count + 1));
            test.on_step("take back", counting(&paid, |count| count - 1));
            test.on_step("refund", counting(&paid, |count| count - 1));
            test.on_step("ship", counting(&parcels, |count| count + 1));
            test.on_step("mail", counting(&parcels, |count| count));

            assert_eq!([paid.get(), parcels.get()], [i32::from(test.result().unwrap().is_ok()); 2]);
        });
    }

    #[test]
    fn a_batch_completes_although_some_fail() {
        let mut test = TestWorkflow::start_saga("may", Batch((0..100).collect()), Batch::run);
        test.on_child::<Checkout>(|key, Checkout { cents }| {
            if cents % 10 == 0 { Err(Declined.into()) } else { Ok(key.into()) }
        });
        assert_eq!(test.result(), Some(Ok(90)));
    }
}
