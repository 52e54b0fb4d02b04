//! A first-in, first-out queue. Each item is an actor, so the queue itself stores only two numbers.

use vsr_server::prelude::*;

const CAPACITY: u64 = 1_000_000;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Full;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Empty;

/// Its items are in the slots `head..tail`.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Queue {
    head: u64,
    tail: u64,
}

#[actor(name = "queue")]
impl Queue {
    #[transaction]
    fn push(&mut self, tx: &mut Transaction<Self>, item: String) -> Result<(), Full> {
        if self.tail - self.head >= CAPACITY {
            return Err(Full);
        }

        tx.invoke(slot_key(tx.key(), self.tail), Put { item });
        self.tail += 1;
        Ok(())
    }

    #[transaction]
    fn pop(&mut self, tx: &mut Transaction<Self>) -> Result<String, Empty> {
        let item = tx.invoke(slot_key(tx.key(), self.head), Take)?;
        self.head += 1;
        Ok(item)
    }

    #[transaction]
    fn peek(&mut self, tx: &mut Transaction<Self>) -> Result<String, Empty> {
        tx.state::<Slot>(slot_key(tx.key(), self.head)).item.clone().ok_or(Empty)
    }
}

fn slot_key(queue: &str, number: u64) -> String {
    format!("{queue}/{number}")
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Slot {
    item: Option<String>,
}

#[actor(name = "slot")]
impl Slot {
    #[message]
    fn put(&mut self, item: String) {
        self.item = Some(item);
    }

    #[transaction]
    fn take(&mut self, tx: &mut Transaction<Self>) -> Result<String, Empty> {
        tx.delete();
        self.item.take().ok_or(Empty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failover::Group;

    #[test]
    fn items_leave_in_order_and_an_empty_queue_refuses() {
        let mut queue = TestActor::<Queue>::new("mail");
        assert_eq!(queue.invoke(Pop), Ok(Err(Empty)));

        for item in ["first", "second"] {
            assert_eq!(queue.invoke(Push { item: item.into() }), Ok(Ok(())));
        }
        for item in ["first", "second"] {
            assert_eq!(queue.invoke(Peek), Ok(Ok(item.into())));
            assert_eq!(queue.invoke(Pop), Ok(Ok(item.into())));
        }
        assert_eq!(queue.invoke(Peek), Ok(Err(Empty)));
    }

    #[test]
    fn a_full_queue_refuses_until_an_item_leaves() {
        let mut queue = TestActor::<Queue>::new("mail");
        queue.set_state(&Queue { head: 0, tail: CAPACITY });
        queue.with_actor("mail/0", Slot { item: Some("first".into()) });

        assert_eq!(queue.invoke(Push { item: "last".into() }), Ok(Err(Full)));
        assert_eq!(queue.invoke(Pop), Ok(Ok("first".into())));
        assert_eq!(queue.invoke(Push { item: "last".into() }), Ok(Ok(())));
    }

    #[tokio::test(start_paused = true)]
    async fn each_item_reaches_one_of_many_consumers_through_failovers() {
        let group = Group::start().await;
        let queue = group.system.actor::<Queue>("mail");
        let item = |number| format!("{number:02}");

        let push = async |number| queue.invoke(Push { item: item(number) }).await.unwrap();
        assert!(group.fail_over_during(40, push).await.iter().all(Result::is_ok));

        let pop = async |number| {
            queue.with_idempotency_key(format!("pop {number}")).invoke(Pop).await.unwrap()
        };
        let replies = group.fail_over_during(50, &pop).await;
        assert_eq!(pop(0).await, Ok(item(0)), "a repeat gets the same item");

        let mut items: Vec<_> = replies.into_iter().flatten().collect();
        items.sort();
        assert_eq!(items, Vec::from_iter((0..40).map(item)));
        assert!(group.system.list::<Slot>(None).await.unwrap().is_empty());
    }
}
