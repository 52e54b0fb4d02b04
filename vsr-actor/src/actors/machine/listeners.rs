//! Wakes the runners that wait for a change in one replica's table of effects.

use crate::actors::{model::Position, state::effects::EffectTable};
use parking_lot::Mutex;
use tokio::sync::oneshot;

#[derive(Default)]
pub(in crate::actors) struct Listeners(Mutex<Vec<(Seen, oneshot::Sender<()>)>>);

/// What a runner has seen, and wants to know the next change of.
pub(in crate::actors) enum Seen {
    /// See [`EffectTable::news`].
    News((u64, Option<Position>)),
    /// See [`EffectTable::revision`].
    Revision(u64),
}

impl Listeners {
    pub(in crate::actors) fn listen(&self, seen: Seen) -> oneshot::Receiver<()> {
        let (sender, change) = oneshot::channel();
        let mut listeners = self.0.lock();
        listeners.retain(|(_, sender)| !sender.is_closed());
        listeners.push((seen, sender));
        change
    }

    /// Wakes the runners whose readings are outdated, by dropping their senders.
    #[inline]
    pub(in crate::actors) fn wake(&mut self, table: &EffectTable) {
        self.0.get_mut().retain(|(seen, _)| match *seen {
            Seen::News(news) => news == table.news(),
            Seen::Revision(revision) => revision == table.revision,
        });
    }
}
