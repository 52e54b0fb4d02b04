//! The state of an order, and the customers who update it during the failures.

use crate::{clock::Clock, code::Job, group::SECOND};
use tokio::time::{Instant, sleep};
use vsr_actor::actors::{prelude::*, workflows::*};
use vsr_test_support::Random;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Wishes {
    pub(crate) numbers: Vec<u64>,
    /// How many copies the code has taken for the bank.
    pub(crate) copies: u64,
    pub(crate) is_closed: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Wish(u64);

impl WorkflowState for Job {
    type State = Wishes;
}

impl WorkflowUpdate<Wish> for Job {
    const UPDATE: &str = "wish";
    /// The first copy that will have the wish.
    type Accepted = u64;
    type Refused = ();

    fn update(wishes: &mut Wishes, Wish(number): Wish) -> Result<u64, ()> {
        // The change comes first, so that a refusal has something to discard.
        wishes.numbers.push(number);
        if wishes.is_closed || number % 4 == 3 { Err(()) } else { Ok(wishes.copies + 1) }
    }
}

/// What a customer was told about one wish.
#[derive(Clone, Debug)]
pub(crate) struct Receipt {
    pub(crate) number: u64,
    pub(crate) sent_at: Instant,
    pub(crate) reply: Result<Result<u64, ()>, ActorError>,
}

impl Receipt {
    pub(crate) fn first_copy(&self) -> Option<u64> {
        self.reply.clone().ok()?.ok()
    }

    pub(crate) fn situation(&self) -> &'static str {
        match self.reply {
            Ok(Ok(_)) => "update accepted",
            Ok(Err(())) => "update refused",
            Err(_) => "update not executed",
        }
    }
}

pub(crate) async fn customer(
    order: WorkflowRef<Job>,
    mut random: Random,
    clock: Clock,
) -> Vec<Receipt> {
    let mut receipts = Vec::new();
    for number in 0..random.below(12) {
        // Steps and sleeps also take whole seconds, so these updates meet their turns.
        clock.sleep(SECOND * random.pick(&[0, 1, 1, 2])).await;
        receipts.push(wish(&order, number).await);
    }
    receipts
}

/// Repeats an update until the group has answered.
async fn wish(order: &WorkflowRef<Job>, number: u64) -> Receipt {
    let order = order.with_idempotency_key(number.to_string());
    let sent_at = Instant::now();
    loop {
        match order.update(Wish(number)).await {
            Err(ActorError::Request(_)) => sleep(SECOND).await,
            reply => return Receipt { number, sent_at, reply },
        }
    }
}
