//! Gives a transaction the other actors of its group.

use super::engine::Engine;
use crate::{
    actors::{
        handler::{
            scope::Abort,
            sites,
            types::{Admitted, Callee, OtherActors},
        },
        model::{ActorId, Encoded, Failure, bugs::Bug},
        state::versions::Versions,
    },
    guard::{self, Code, Site},
};

/// The group, as the transaction of one message sees it.
pub(super) struct Callees<'a> {
    pub(super) engine: &'a Engine<'a>,
    /// The outer message and its receiver.
    pub(super) to: &'a ActorId,
    pub(super) message: &'a [u8],
    /// Whether that is a dead letter which an operator has retried. Its callees then run even if they have hung or
    /// crashed, because the operator may have removed the cause.
    pub(super) is_pardoned: bool,
}

impl OtherActors for Callees<'_> {
    fn versions(&self) -> Versions {
        self.engine.fork.versions
    }

    fn record(&self, actor: &ActorId) -> Result<Option<Encoded>, Abort> {
        if self.is_pardoned {
            guard::pardon([sites::of_actor(Code::Load, actor)]);
        }

        // A slow or failing disk is no fault of the handler that waits for it.
        let read = || self.engine.record_for_handler(actor);
        let record = if Bug::TimeCalleeRead.is_planted() { read() } else { guard::unwatched(read) };
        if record.is_err() && Bug::FailAtUnreadCallee.is_planted() {
            return Err(Failure::Panicked.into());
        }
        record.map_err(Abort::Unread)
    }

    fn is_start_queued(&self, workflow: &ActorId) -> bool {
        let fork = &self.engine.fork;
        fork.queued_starts.lock().contains(&fork.head, workflow)
    }

    fn outer_site(&self) -> Option<Site> {
        let site = sites::of_message(Code::Handler, self.to, self.message);
        (!Bug::NameCalleeByMessage.is_planted()).then_some(site)
    }

    fn admit(&self, callee: &Callee<'_>) -> Result<Admitted<'_>, Abort> {
        self.engine.check_pause(&callee.actor, callee.message).map_err(Abort::Paused)?;
        let site =
            self.outer_site().map(|outer| sites::of_callee(outer, &callee.actor, callee.method));
        if self.is_pardoned {
            guard::pardon(site);
        }

        // As for any message, the type that the group has under this name handles it.
        let actor_type = (self.engine.fork.binary.find)(&callee.actor.type_name)?;
        Ok(Admitted {
            handle: actor_type.handle,
            indexes: &self.engine.fork.catalog.types[actor_type.name].indexes,
            site,
        })
    }
}
