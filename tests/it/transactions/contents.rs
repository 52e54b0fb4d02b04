//! The whole state, in a form that the model and a replica can be compared in.

use crate::{
    actors::{Cell, Errand, TALLY, Tally, Ticket},
    group::Types,
    judge::{Verdict, same},
    model::{CellState, Message, World},
    payout_contents::{PayoutContents, is_for_payout},
    script::{Place, ScriptId},
};
use std::collections::BTreeMap;
use vsr_actor::actors::{
    Actor, Actors, DeadLetter, Encoded,
    inject::{View, actor_id},
};

/// The receiver and the script of a message.
type Addressed = (String, ScriptId);

#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) cells: BTreeMap<String, CellState>,
    tally: u64,
    effects: BTreeMap<Place, Addressed>,
    dead_letters: Vec<Addressed>,
    /// The queued messages and dead letters of each receiver, in order.
    undelivered: Vec<Addressed>,
    pub(crate) payouts: PayoutContents,
}

impl Contents {
    pub(crate) fn of_model<'a>(
        world: &World,
        dead_letters: impl Iterator<Item = &'a Message>,
    ) -> Self {
        let addressed = |message: &Message| (message.to.clone(), message.script);
        let dead_letters: Vec<_> = dead_letters.map(addressed).collect();
        Self {
            cells: world.cells.clone(),
            tally: world.tally,
            effects: world.effects.iter().map(|(id, result)| (*id, addressed(result))).collect(),
            undelivered: by_receiver(world.queue.iter().map(addressed).chain(dead_letters.clone())),
            dead_letters,
            payouts: PayoutContents::of_model(&world.starts),
        }
    }

    pub(crate) fn of_replica<const VERSION: u32>(actors: &Actors<Types, VERSION>) -> Self {
        let view = View::of(actors);
        let cells =
            actors.iter::<Cell>().map(|(key, cell)| (key.into(), cell_state(view, key, &cell)));
        let errands = view.effects().filter(|pending| pending.actor.type_name() == Cell::NAME);
        let effects = errands.map(|pending| {
            let Errand(ticket) = pending.effect.decode().expect("cells have no other effect");
            (pending.id.into(), (pending.actor.key().into(), ticket.script))
        });
        let letters = letters_of_scripts(view)
            .map(|letter| (letter.to.key().into(), script_in(&letter.message)));
        let undelivered = actors
            .undelivered::<Cell>()
            .map(|(key, message)| (key.into(), Ticket::of(message).script));

        Self {
            cells: cells.collect(),
            tally: actors.get::<Tally>(TALLY).unwrap_or_default().count,
            effects: effects.collect(),
            dead_letters: letters.collect(),
            undelivered: by_receiver(undelivered),
            payouts: PayoutContents::of_replica(actors),
        }
    }

    pub(crate) fn check(&self, expected: &Self) -> Verdict {
        same("dead letters", &self.dead_letters, &expected.dead_letters)?;
        same("effects", &self.effects, &expected.effects)?;
        same("actors", (&self.cells, self.tally), (&expected.cells, expected.tally))?;
        same("messages", &self.undelivered, &expected.undelivered)?;
        self.payouts.check(&expected.payouts)
    }
}

/// Returns all dead letters but those of payouts, which are compared on their own.
pub(crate) fn letters_of_scripts(view: View<'_>) -> impl Iterator<Item = &DeadLetter> {
    view.dead_letters().filter(|letter| !is_for_payout(letter))
}

pub(crate) fn script_in(message: &Encoded) -> ScriptId {
    Ticket::of(message.decode().expect("the message is for a cell")).script
}

fn cell_state(view: View<'_>, key: &str, cell: &Cell) -> CellState {
    let timers = view.timers_of(&actor_id::<Cell>(key)).into_iter();
    let timers = timers.map(|(name, due, message)| (name, (due, script_in(&message)))).collect();
    CellState { value: cell.value, padding: cell.padding.len(), timers }
}

fn by_receiver(messages: impl Iterator<Item = Addressed>) -> Vec<Addressed> {
    let mut messages: Vec<_> = messages.collect();
    messages.sort_by(|(one, _), (other, _)| one.cmp(other));
    messages
}
