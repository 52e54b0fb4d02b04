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
    #[transaction]
    fn subscribe(&mut self, tx: &mut Transaction<Self>) -> Result<(), String> {
        if self.is_active {
            return Ok(());
        }

        self.is_active = true;
        tx.set_interval("renew", PERIOD, Renew.into());
        self.renew(tx)
    }

    #[transaction]
    fn renew(&mut self, tx: &mut Transaction<Self>) -> Result<(), String> {
        if !self.is_active {
            return Ok(());
        }

        self.renewals += 1;
        let key = format!("{}/{}", tx.key(), self.renewals);
        tx.try_start(key, Renewal { customer: tx.key().into() })?;
        Ok(())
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
        let is_renewed = |ada: &mut TestActor<Subscription>, number: u32| {
            ada.actor::<Run<Renewal>>(format!("ada/{number}")).exists()
        };

        ada.invoke(Subscribe).unwrap().unwrap();
        ada.invoke(Subscribe).unwrap().unwrap();
        ada.advance(1199 * PERIOD).unwrap();
        assert!(is_renewed(&mut ada, 1200) && !is_renewed(&mut ada, 1201));

        ada.invoke(Cancel).unwrap();
        assert!(ada.timers().is_empty());

        ada.invoke(Subscribe).unwrap().unwrap();
        assert!(is_renewed(&mut ada, 1201));
    }
}
