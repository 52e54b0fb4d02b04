//! Where the callers of a batch get their replies: as from a oneshot channel each, but side by side.
//!
//! Replies are written in the order of the calls and read in that order, so one fetch from memory or from another processor serves several. A channel of its
//! own lies anywhere, and costs each request two such fetches and an allocation.

use super::{Wakers, shards::own};
use crate::{Outcome, RequestError, hint::seldom, replies::Compact};
use std::{
    collections::VecDeque,
    mem::{replace, swap, take},
    ops::Range,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker},
};

/// Slots that share an allocation and a lock. Few, so that two workers seldom run callers of the same block.
const BLOCK_SLOTS: usize = 32;

struct Block<R> {
    /// Under this lock nothing is cloned, dropped or woken.
    slots: Mutex<Slots<R>>,
    /// That of the thread on which its calls were made.
    shard: usize,
}

struct Slots<R> {
    /// Empty until the block is [sealed](ReplySlots::seal): so a call takes no lock beside that of its shard.
    sealed: Vec<Slot<R>>,
    /// What became of receivers before that. Afterwards the wakers that this has replaced: they must not be dropped under the lock of a shard.
    early: Vec<Option<Slot<R>>>,
}

enum Slot<R> {
    /// With the waker of a receiver that was polled.
    Open(Option<Waker>),
    Replied(Compact<R>),
    /// The receiver has its reply, or is gone.
    Closed,
}

impl<R> Block<R> {
    #[inline(never)]
    fn new(sealed: Vec<Slot<R>>) -> Arc<Self> {
        Arc::new(Self { slots: Mutex::new(Slots { sealed, early: Vec::new() }), shard: own() })
    }

    #[inline(always)]
    fn lock(&self) -> MutexGuard<'_, Slots<R>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline(always)]
    fn with<T>(&self, index: usize, act: impl FnOnce(&mut Slot<R>) -> T) -> T {
        let Slots { sealed, early } = &mut *self.lock();
        act(sealed.get_mut(index).unwrap_or_else(|| early_slot(early, index)))
    }
}

#[cold]
#[inline(never)]
fn early_slot<R>(early: &mut Vec<Option<Slot<R>>>, index: usize) -> &mut Slot<R> {
    early.resize_with(BLOCK_SLOTS, || None);
    early[index].get_or_insert(Slot::Open(None))
}

/// Gives out slots, one after the other. Must be [sealed](Self::seal) before it is dropped.
pub(super) struct ReplySlots<R> {
    /// The block that has free slots, if one has.
    block: Option<Arc<Block<R>>>,
    /// Those of it that are given out.
    slots: Vec<Slot<R>>,
}

impl<R> Default for ReplySlots<R> {
    fn default() -> Self {
        Self { block: None, slots: Vec::new() }
    }
}

impl<R> ReplySlots<R> {
    /// A slot for the task of `waker`, which has to poll it at once. The other ends are added to `senders`, a block at a time.
    #[inline(always)]
    pub(super) fn next(&mut self, waker: Waker, senders: &mut VecDeque<SlotSenders<R>>) -> SlotReceiver<R> {
        let block = self.block.get_or_insert_with(|| {
            self.slots.reserve_exact(BLOCK_SLOTS);
            Block::new(Vec::new())
        });
        let receiver =
            SlotReceiver { block: Some(block.clone()), index: self.slots.len() as u32, has_waker: true };
        self.slots.push(Slot::Open(Some(waker)));
        if self.slots.len() == BLOCK_SLOTS {
            self.seal(senders);
        }
        receiver
    }

    /// Adds the ends that are still missing in `senders`.
    #[inline(never)]
    pub(super) fn seal(&mut self, senders: &mut VecDeque<SlotSenders<R>>) {
        let Some(block) = self.block.take() else { return };
        let slots = 0..self.slots.len();
        {
            let Slots { sealed, early } = &mut *block.lock();
            *sealed = take(&mut self.slots);
            for (slot, early) in sealed.iter_mut().zip(early) {
                early.iter_mut().for_each(|early| swap(slot, early));
            }
        }
        senders.push_back(SlotSenders { block, slots });
    }
}

/// A slot for a call that is not part of a batch after all.
pub(super) fn single<R>() -> (SlotSender<R>, SlotReceiver<R>) {
    let block = Some(Block::new(vec![Slot::Open(None)]));
    (SlotSender { block: block.clone(), index: 0 }, SlotReceiver { block, index: 0, has_waker: false })
}

/// The [`SlotSender`]s of neighbours, who are answered under one lock.
pub(crate) struct SlotSenders<R> {
    block: Arc<Block<R>>,
    slots: Range<usize>,
}

impl<R> SlotSenders<R> {
    /// Takes the first `count` senders out of a list that has so many.
    #[inline]
    pub(super) fn split_off(list: &mut VecDeque<Self>, mut count: usize, mut each: impl FnMut(Self)) {
        while count > 0 {
            let first = list.front_mut().expect("each call has its sender");
            if count < first.len() {
                let slots = first.slots.start..first.slots.start + count;
                first.slots.start = slots.end;
                return each(Self { block: first.block.clone(), slots });
            }
            count -= first.len();
            list.pop_front().into_iter().for_each(&mut each);
        }
    }

    /// Gives each the next of `replies`. The receivers are woken with `others`.
    #[inline]
    pub(crate) fn send(mut self, mut replies: impl Iterator<Item = Compact<R>>, others: &mut Wakers) {
        // One by one: after a `Drop` that panics no other may run.
        while let Some(unwanted) = self.send_while_open(&mut replies, others.of_shard(self.block.shard)) {
            seldom(|| drop(unwanted));
        }
    }

    /// Returns the first reply whose receiver is gone.
    #[inline]
    fn send_while_open(
        &mut self,
        replies: impl Iterator<Item = Compact<R>>,
        wakers: &mut Vec<Waker>,
    ) -> Option<Compact<R>> {
        for (slot, reply) in self.block.lock().sealed[self.slots.clone()].iter_mut().zip(replies) {
            self.slots.start += 1;
            let Slot::Open(waker) = slot else { return Some(reply) };
            if let Some(waker) = waker.take() {
                wakers.push(waker);
            }
            *slot = Slot::Replied(reply);
        }
        None
    }
}

impl<R> Iterator for SlotSenders<R> {
    type Item = SlotSender<R>;

    fn next(&mut self) -> Option<SlotSender<R>> {
        self.slots.next().map(|index| SlotSender { block: Some(self.block.clone()), index })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.slots.size_hint()
    }
}

impl<R> ExactSizeIterator for SlotSenders<R> {}

impl<R> Drop for SlotSenders<R> {
    #[inline]
    fn drop(&mut self) {
        if !self.slots.is_empty() {
            seldom(|| self.for_each(drop));
        }
    }
}

/// One that is dropped tells its receiver that the outcome is unknown.
pub(crate) struct SlotSender<R> {
    /// Nothing once it has sent.
    block: Option<Arc<Block<R>>>,
    index: usize,
}

impl<R> SlotSender<R> {
    pub(crate) fn send(mut self, reply: Compact<R>) {
        self.put(reply);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.block.as_ref().is_none_or(|block| block.with(self.index, |slot| matches!(slot, Slot::Closed)))
    }

    fn put(&mut self, reply: Compact<R>) {
        let Some(block) = self.block.take() else { return };
        let left = block.with(self.index, |slot| match slot {
            Slot::Open(_) => replace(slot, Slot::Replied(reply)),
            Slot::Replied(_) | Slot::Closed => Slot::Replied(reply),
        });
        if let Slot::Open(Some(waker)) = left {
            waker.wake();
        }
    }
}

impl<R> Drop for SlotSender<R> {
    #[inline]
    fn drop(&mut self) {
        if self.block.is_some() {
            seldom(|| self.put(Err(Box::new(RequestError::Stopped { outcome: Outcome::Unknown }))));
        }
    }
}

pub(super) struct SlotReceiver<R> {
    /// Nothing once it has received.
    block: Option<Arc<Block<R>>>,
    index: u32,
    /// Its slot was made with the waker of the poll that comes next.
    has_waker: bool,
}

impl<R> SlotReceiver<R> {
    /// The reply, if it has come. Otherwise a `waker` replaces that of the slot.
    #[inline(always)]
    fn receive(&mut self, mut waker: Option<Waker>) -> Option<Compact<R>> {
        let block = self.block.as_ref().expect("a request is not polled after it was ready");
        let before = block.with(self.index as usize, |slot| match slot {
            Slot::Open(_) if waker.is_none() => Slot::Open(None),
            Slot::Open(_) => replace(slot, Slot::Open(waker.take())),
            Slot::Replied(_) | Slot::Closed => replace(slot, Slot::Closed),
        });
        let Slot::Replied(reply) = before else { return None };
        self.block = None;
        Some(reply)
    }
}

impl<R> Future for SlotReceiver<R> {
    type Output = Compact<R>;

    #[inline(always)]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if take(&mut self.has_waker) {
            return Poll::Pending;
        }
        let reply = self.receive(None).or_else(|| seldom(|| self.receive(Some(context.waker().clone()))));
        reply.map_or(Poll::Pending, Poll::Ready)
    }
}

impl<R> Drop for SlotReceiver<R> {
    #[inline]
    fn drop(&mut self) {
        if let Some(block) = &self.block {
            // Its reply goes now, and not when the last of its neighbours is done; once the block is sealed, so does its waker.
            seldom(|| drop(block.with(self.index as usize, |slot| replace(slot, Slot::Closed))));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::panics::caught;
    use std::{
        iter::repeat_with,
        sync::atomic::{AtomicUsize, Ordering},
        task::Wake,
    };

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    impl Task {
        fn poll<R>(self: &Arc<Self>, receiver: &mut SlotReceiver<R>) -> Poll<Compact<R>> {
            Pin::new(receiver).poll(&mut Context::from_waker(&self.clone().into()))
        }

        fn woken(&self) -> usize {
            self.0.load(Ordering::Relaxed)
        }
    }

    type Ends<R> = (VecDeque<SlotSenders<R>>, Vec<SlotReceiver<R>>);

    /// So many calls of `task`, which wait. `before_seal` has them first.
    fn calls<R>(
        count: usize,
        task: &Arc<Task>,
        before_seal: impl FnOnce(&mut Vec<SlotReceiver<R>>),
    ) -> Ends<R> {
        let (mut slots, mut senders) = (ReplySlots::default(), VecDeque::new());
        let mut receivers: Vec<_> =
            (0..count).map(|_| slots.next(task.clone().into(), &mut senders)).collect();
        assert!(receivers.iter_mut().all(|receiver| task.poll(receiver).is_pending()));
        before_seal(&mut receivers);
        slots.seal(&mut senders);
        (senders, receivers)
    }

    /// Sends the next of `replies` to the first `count`.
    fn send<R>(senders: &mut VecDeque<SlotSenders<R>>, count: usize, replies: &mut impl Iterator<Item = R>) {
        let mut wakers = Wakers::default();
        SlotSenders::split_off(senders, count, |senders| senders.send(replies.map(Ok), &mut wakers));
    }

    #[test]
    fn each_receiver_has_its_own_reply_and_is_woken_however_the_senders_are_cut() {
        for cut in [1, 5, BLOCK_SLOTS, BLOCK_SLOTS + 1] {
            let (task, mut replies) = (Arc::<Task>::default(), 0..);
            let (mut senders, mut receivers) = calls(3 * cut, &task, |_| {});
            for sent in [cut, 2 * cut, 3 * cut] {
                send(&mut senders, cut, &mut replies);
                assert_eq!(task.woken(), sent);
            }
            for (number, receiver) in receivers.iter_mut().enumerate() {
                assert_eq!(task.poll(receiver), Poll::Ready(Ok(number)));
            }
            assert!(senders.is_empty());
        }
    }

    #[test]
    fn a_receiver_may_move_to_another_task_or_go_before_its_block_is_sealed() {
        let ([first, second], reply) = ([(); 2].map(|()| Arc::<Task>::default()), Arc::new(()));
        let (mut senders, mut receivers) = calls(3, &first, |receivers| {
            receivers.remove(0);
            assert!(second.poll(&mut receivers[1]).is_pending());
        });
        send(&mut senders, 3, &mut repeat_with(|| reply.clone()));
        assert_eq!((first.woken(), second.woken(), Arc::strong_count(&reply)), (1, 1, 3));
        assert!(receivers.iter_mut().all(|receiver| second.poll(receiver).is_ready()));
        assert_eq!(Arc::strong_count(&first), 1, "the wakers that were replaced go with the block");
    }

    #[test]
    fn senders_that_are_dropped_or_have_too_few_replies_leave_nobody_waiting() {
        let task = Arc::<Task>::default();
        let (mut senders, mut receivers) = calls(3, &task, |_| {});
        send(&mut senders, 2, &mut (7..8));
        drop(senders);
        let stopped = Err(Box::new(RequestError::Stopped { outcome: Outcome::Unknown }));
        let replies = [Ok(7), stopped.clone(), stopped].map(Poll::Ready);
        assert_eq!(task.woken(), 3);
        assert!(receivers.iter_mut().map(|receiver| task.poll(receiver)).eq(replies));
    }

    #[test]
    fn no_reply_is_dropped_while_another_panics() {
        struct Panics;

        impl Drop for Panics {
            fn drop(&mut self) {
                panic!("asked to");
            }
        }

        let (mut senders, _) = calls(2, &Arc::default(), Vec::clear);
        let mut replies = (0..2).map(|_| Panics);
        assert!(caught(|| send(&mut senders, 2, &mut replies)).is_err());
        assert_eq!(replies.len(), 1);
    }

    #[test]
    fn the_task_that_polled_last_hears_of_a_reply_and_of_a_sender_that_is_gone() {
        let stopped = Err(Box::new(RequestError::Stopped { outcome: Outcome::Unknown }));
        for reply in [Ok(5), stopped] {
            let ((sender, mut receiver), tasks) = (single(), [(); 2].map(|()| Arc::<Task>::default()));
            assert!(tasks.iter().all(|task| task.poll(&mut receiver).is_pending()));
            if reply.is_ok() {
                sender.send(reply.clone())
            } else {
                drop(sender)
            }
            assert_eq!(tasks.each_ref().map(|task| task.woken()), [0, 1]);
            assert_eq!(tasks[1].poll(&mut receiver), Poll::Ready(reply));
        }
    }

    #[test]
    fn neighbours_keep_neither_the_reply_nor_the_task_of_a_receiver_that_is_gone() {
        let (task, reply) = (Arc::<Task>::default(), Arc::new(()));
        let (mut senders, mut receivers) = calls(3, &task, |_| {});
        send(&mut senders, 1, &mut repeat_with(|| reply.clone()));
        let late = senders[0].next().expect("it is not answered");
        assert!(!late.is_closed());
        receivers.drain(..2);
        assert!(late.is_closed());
        late.send(Ok(reply.clone()));
        assert_eq!((Arc::strong_count(&reply), Arc::strong_count(&task), task.woken()), (1, 2, 1));
    }
}
