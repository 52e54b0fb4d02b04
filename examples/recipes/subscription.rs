//! A subscription without an end. An actor keeps the loop, and each renewal is a short workflow.

use std::time::Duration;
use vsr_actor::actors::{prelude::*, workflows::*};

const PERIOD: Duration = Duration::from_secs(30 * 24 * 3600);

#[derive(Default, Serialize, Deserialize)]
struct Subscription {
    is_active: bool,
    /// Outlasts a cancellation, so that no key of a renewal is used twice.
    renewals: u64,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Subscribe,
    Renew,
    Cancel,
}

impl Actor for Subscription {
    const NAME: &str = "subscription";
    type Message = Message;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) {
        match message {
            Message::Subscribe if !self.is_active => {
                self.is_active = true;
                self.renew(cx);
                cx.set_interval("renew", PERIOD, Message::Renew);
            }
            Message::Renew if self.is_active => self.renew(cx),
            Message::Cancel => {
                self.is_active = false;
                cx.cancel_timer("renew");
            }
            Message::Subscribe | Message::Renew => {}
        }
    }
}

impl Subscription {
    fn renew(&mut self, cx: &mut ActorContext<Self>) {
        self.renewals += 1;

        let key = format!("{}/{}", cx.key(), self.renewals);
        let renewal = Renewal { customer: cx.key().into() };
        cx.start(key, renewal);
    }
}

/// The input of your workflow that charges for one period.
#[derive(Serialize, Deserialize)]
struct Renewal {
    customer: String,
}

impl Workflow for Renewal {
    const NAME: &str = "renewal";
    // A restored group starts a lost renewal again, and its charge must then have the same key.
    const UNIQUE_KEYS: bool = true;
    type Signal = ();
    type Output = ();
}

#[cfg(test)]
mod tests {
    use super::*;
    use vsr_actor::actors::TestActor;

    #[test]
    fn a_subscription_renews_until_it_is_cancelled_and_reuses_no_key() {
        let mut ada = TestActor::<Subscription>::new("ada");
        ada.request(Message::Subscribe).unwrap();
        ada.request(Message::Subscribe).unwrap();
        ada.advance(1199 * PERIOD).unwrap();
        assert_eq!(ada.take_sent::<Run<Renewal>>().len(), 1200);

        ada.request(Message::Cancel).unwrap();
        assert!(ada.timers().is_empty());

        ada.request(Message::Subscribe).unwrap();
        assert_eq!(ada.take_sent::<Run<Renewal>>()[0].0, "ada/1201");
    }
}
