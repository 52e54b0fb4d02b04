//! A subscription without an end. An actor keeps the loop, and each renewal is a short workflow.

use std::time::Duration;
use vsr_server::prelude::*;

const PERIOD: Duration = Duration::from_secs(30 * 24 * 3600);

#[derive(Default, Serialize, Deserialize)]
struct Subscription {
    is_active: bool,
    /// Outlasts a cancellation, so that no key of a renewal is used twice.
    renewals: u64,
}

#[actor(name = "subscription")]
impl Subscription {
    #[message]
    fn subscribe(&mut self, cx: &mut ActorContext<Self>) {
        if self.is_active {
            return;
        }

        self.is_active = true;
        self.renew(cx);
        cx.set_interval("renew", PERIOD, Renew.into());
    }

    #[message]
    fn renew(&mut self, cx: &mut ActorContext<Self>) {
        if !self.is_active {
            return;
        }

        self.renewals += 1;
        let key = format!("{}/{}", cx.key(), self.renewals);
        let renewal = Renewal { customer: cx.key().into() };
        cx.start(key, renewal);
    }

    #[message]
    fn cancel(&mut self, cx: &mut ActorContext<Self>) {
        self.is_active = false;
        cx.cancel_timer("renew");
    }
}

/// The input of your workflow that charges for one period.
#[derive(Serialize, Deserialize)]
struct Renewal {
    customer: String,
}

#[saga(name = "renewal")]
impl Renewal {
    async fn run(self, _cx: Saga<Self>) -> Result<(), Aborted> {
        // The steps that charge `self.customer` go here.
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_renews_until_it_is_cancelled_and_reuses_no_key() {
        let mut ada = TestActor::<Subscription>::new("ada");
        ada.invoke(Subscribe).unwrap();
        ada.invoke(Subscribe).unwrap();
        ada.advance(1199 * PERIOD).unwrap();
        assert_eq!(ada.take_sent::<Run<Renewal>>().len(), 1200);

        ada.invoke(Cancel).unwrap();
        assert!(ada.timers().is_empty());

        ada.invoke(Subscribe).unwrap();
        assert_eq!(ada.take_sent::<Run<Renewal>>()[0].0, "ada/1201");
    }
}
