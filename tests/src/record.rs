//! Records the steps applied to a world, so that they can be replayed.

use crate::{
    disk::{Fate, Rot},
    host::{Heard, Outbox},
    orders::Order,
};
use vsr_core::{Answer, Asked, ClientId, Input, Message, Now, ReplicaId, SessionId, WriteId};

/// One recorded action on a replica.
#[derive(Clone, Debug)]
pub struct Step {
    /// The index of the replica.
    pub replica: usize,
    /// The action.
    pub deed: Deed,
    /// The messages that the replica sent as a result.
    pub sent: Vec<(ReplicaId, Message)>,
    /// The sessions that the replica announced to clients, whether or not the announcement arrived.
    pub sessions: Vec<(SessionId, ClientId)>,
}

/// An action on a replica.
#[derive(Clone, Debug)]
pub enum Deed {
    /// The replica starts.
    Start {
        /// The time by the replica's clocks.
        now: Now,
    },
    /// The replica takes a turn.
    Turn {
        /// The time by the replica's clocks.
        now: Now,
        /// The inputs, in order.
        inputs: Vec<Input>,
        /// The number of effects after which the replica crashed, if it crashed during the turn.
        crash_after: Option<u64>,
    },
    /// All writes up to a given one become durable.
    Persist {
        /// The last write that became durable.
        id: WriteId,
        /// The number of writes that became durable.
        writes: usize,
    },
    /// The replica crashes, or is found to have crashed during its last turn.
    Crash {
        /// What happens to unflushed writes.
        fate: Fate,
    },
    /// The replica's disk is corrupted.
    Rot {
        /// The part that is corrupted.
        rot: Rot,
    },
    /// A flush fails.
    FailFlush,
    /// The disk becomes full, or has free space again.
    Fill {
        /// Whether the disk is now full.
        full: bool,
    },
    /// From its next start, the replica joins a group instead of founding one.
    Join,
    /// From its next start, the replica runs another binary.
    Program {
        /// The highest state machine version that the binary supports.
        version: u32,
    },
    /// The replica receives an operator's command.
    Order {
        /// The time by the replica's clocks.
        now: Now,
        /// The command.
        order: Order,
    },
    /// The replica loses its whole disk.
    Wipe,
    /// A copy of the disk is made.
    Copy,
    /// The disk is replaced by the copy.
    RollBack,
}

/// A record of all actions on a world.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    /// The actions, in order.
    pub steps: Vec<Step>,
}

impl Recording {
    pub(crate) fn begin(&mut self, replica: usize, deed: Deed) {
        self.steps.push(Step { replica, deed, sent: Vec::new(), sessions: Vec::new() });
    }

    /// What came of the step that began last.
    pub(crate) fn finish(&mut self, out: &Outbox, crashed_after: Option<u64>) {
        let Some(step) = self.steps.last_mut() else { return };
        step.sent.clone_from(&out.sent);
        if let Deed::Turn { crash_after, .. } = &mut step.deed {
            *crash_after = crashed_after;
        }
        for (_, of, heard) in &out.answers {
            if let (Asked::Register(client), Heard::Told(Answer::Registered(session))) = (of, heard)
            {
                step.sessions.push((*session, *client));
            }
        }
    }
}
