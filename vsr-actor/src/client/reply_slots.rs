//! Where the callers of a batch get their replies: as from a oneshot channel each, but side by side.
//!
//! Replies are written in the order of the calls and read in that order, so one fetch from memory or from another processor serves several. A channel of its
//! own lies anywhere, and costs each request two such fetches and an allocation.

use crate::{Outcome, RequestError, replies::Compact};
use std::{
    collections::VecDeque,
    mem::replace,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll, Waker},
};

/// Slots that share an allocation and a lock. Few, so that two workers seldom run callers of the same block.
const BLOCK_SLOTS: usize = 16;

/// Under its lock nothing is dropped or woken.
struct Block<R>(Mutex<Vec<Slot<R>>>);

enum Slot<R> {
    /// With the waker of a receiver that was polled.
    Open(Option<Waker>),
    Replied(Compact<R>),
    /// The receiver has its reply, or is gone.
    Closed,
}

impl<R> Block<R> {
    #[inline(never)]
    fn new(slots: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new((0..slots).map(|_| Slot::Open(None)).collect())))
    }

    #[inline(always)]
    fn with<T>(&self, index: usize, act: impl FnOnce(&mut Slot<R>) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner)[index])
    }
}

/// Gives out slots, one after the other.
pub(super) struct ReplySlots<R> {
    /// The block that has free slots, if one has, and the first of those.
    free: Option<(Arc<Block<R>>, usize)>,
}

impl<R> Default for ReplySlots<R> {
    fn default() -> Self {
        Self { free: None }
    }
}

impl<R> ReplySlots<R> {
    #[inline]
    pub(super) fn next(&mut self) -> (SlotSender<R>, SlotReceiver<R>) {
        let (block, index) = self.free.take().unwrap_or_else(|| (Block::new(BLOCK_SLOTS), 0));
        if index + 1 < BLOCK_SLOTS {
            self.free = Some((block.clone(), index + 1));
        }
        ends(block, index)
    }
}

/// A slot for a call that is not part of a batch after all.
pub(super) fn single<R>() -> (SlotSender<R>, SlotReceiver<R>) {
    ends(Block::new(1), 0)
}

#[inline]
fn ends<R>(block: Arc<Block<R>>, index: usize) -> (SlotSender<R>, SlotReceiver<R>) {
    (SlotSender { block: Some(block.clone()), index }, SlotReceiver { block: Some(block), index })
}

/// One that is dropped tells its receiver that the outcome is unknown.
pub(crate) struct SlotSender<R> {
    /// Nothing once it has sent.
    block: Option<Arc<Block<R>>>,
    index: usize,
}

impl<R> SlotSender<R> {
    pub(crate) fn send(mut self, reply: Compact<R>) {
        self.put(reply).into_iter().for_each(Waker::wake);
    }

    /// The same, but the receiver is woken with others.
    #[inline]
    pub(crate) fn send_among(mut self, reply: Compact<R>, others: &mut Wakers) {
        if let Some(waker) = self.put(reply) {
            others.0.push_back(waker);
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.block.as_ref().is_none_or(|block| block.with(self.index, |slot| matches!(slot, Slot::Closed)))
    }

    #[inline(always)]
    fn put(&mut self, reply: Compact<R>) -> Option<Waker> {
        let block = self.block.take()?;
        let left = block.with(self.index, |slot| match slot {
            Slot::Open(_) => replace(slot, Slot::Replied(reply)),
            Slot::Replied(_) | Slot::Closed => Slot::Replied(reply),
        });
        if let Slot::Open(waker) = left { waker } else { None }
    }

    #[cold]
    fn give_up(&mut self) {
        let stopped = RequestError::Stopped { outcome: Outcome::Unknown };
        self.put(Err(Box::new(stopped))).into_iter().for_each(Waker::wake);
    }
}

impl<R> Drop for SlotSender<R> {
    #[inline]
    fn drop(&mut self) {
        if self.block.is_some() {
            self.give_up();
        }
    }
}

/// Receivers that have their replies, and are still to be woken: at the latest when this is dropped.
#[derive(Default)]
pub(crate) struct Wakers(VecDeque<Waker>);

impl Wakers {
    #[inline]
    pub(crate) fn wake(&mut self) {
        if !self.0.is_empty() {
            self.wake_all();
        }
    }

    #[inline(never)]
    fn wake_all(&mut self) {
        // A clone is the only way to read a task. In so short a loop the processor fetches many at once; to wake one takes too long for that.
        self.0.iter().for_each(|waker| drop(waker.clone()));
        while let Some(waker) = self.0.pop_front() {
            waker.wake();
        }
    }
}

impl Drop for Wakers {
    fn drop(&mut self) {
        self.0.drain(..).for_each(Waker::wake);
    }
}

pub(super) struct SlotReceiver<R> {
    /// Nothing once it has received.
    block: Option<Arc<Block<R>>>,
    index: usize,
}

impl<R> Future for SlotReceiver<R> {
    type Output = Compact<R>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let block = self.block.as_ref().expect("a request is not polled after it was ready");
        let before = block.with(self.index, |slot| match slot {
            Slot::Open(_) => replace(slot, Slot::Open(Some(context.waker().clone()))),
            Slot::Replied(_) | Slot::Closed => replace(slot, Slot::Closed),
        });
        let Slot::Replied(reply) = before else { return Poll::Pending };
        self.block = None;
        Poll::Ready(reply)
    }
}

impl<R> Drop for SlotReceiver<R> {
    #[inline]
    fn drop(&mut self) {
        if let Some(block) = &self.block {
            // Now, and not when the last of its neighbours is done.
            drop(block.with(self.index, |slot| replace(slot, Slot::Closed)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::panics::caught;
    use std::{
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

    #[test]
    fn each_receiver_has_its_own_reply_and_is_woken_if_it_waits() {
        let (mut slots, mut wakers, task) =
            (ReplySlots::default(), Wakers::default(), Arc::<Task>::default());
        let (senders, mut receivers): (Vec<_>, Vec<_>) = (0..3 * BLOCK_SLOTS).map(|_| slots.next()).unzip();
        assert!(receivers.iter_mut().step_by(3).all(|receiver| task.poll(receiver).is_pending()));
        for (number, sender) in senders.into_iter().enumerate().rev() {
            sender.send_among(Ok(number), &mut wakers);
        }
        wakers.wake();
        assert_eq!(task.woken(), BLOCK_SLOTS);
        for (number, receiver) in receivers.iter_mut().enumerate() {
            assert_eq!(task.poll(receiver), Poll::Ready(Ok(number)));
        }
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
        let (mut slots, task, reply) = (ReplySlots::default(), Arc::<Task>::default(), Arc::new(()));
        let [(early, early_receiver), (late, mut late_receiver), _neighbour] = [(); 3].map(|()| slots.next());
        early.send(Ok(reply.clone()));
        assert!(task.poll(&mut late_receiver).is_pending() && !late.is_closed());
        drop((early_receiver, late_receiver));
        assert!(late.is_closed());
        late.send(Ok(reply.clone()));
        assert_eq!((Arc::strong_count(&reply), Arc::strong_count(&task), task.woken()), (1, 1, 0));
    }

    #[test]
    fn a_waker_that_panics_leaves_nobody_waiting() {
        struct Panics;

        impl Wake for Panics {
            fn wake(self: Arc<Self>) {
                panic!("asked to");
            }
        }

        let task = Arc::<Task>::default();
        let mut wakers = Wakers([Arc::new(Panics).into(), task.clone().into()].into());
        assert!(caught(|| wakers.wake()).is_err());
        drop(wakers);
        assert_eq!(task.woken(), 1);
    }
}
