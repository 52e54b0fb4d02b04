//! The actor that sagas call, with its refusals and its bugs.

use super::world::world;
use std::{collections::BTreeMap, mem, panic::resume_unwind};
use vsr_actor::actors::prelude::*;

/// The reply of a refusal that has changed the ledger.
pub(super) const CHANGING_REFUSAL: &str = "refused after a change";

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Ledger(pub(super) BTreeMap<String, i64>);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Reply {
    Accepted,
    /// It leaves an empty line, unless the ledger has that line already.
    Refused,
    RefusedCleanly,
    /// After it has made the change.
    Panics,
}
use Reply::*;

impl Actor for Ledger {
    const NAME: &str = "ledger";
    type Message = (String, i64);
    type Reply = Result<(), String>;

    fn handle_commit(
        &mut self,
        _: &mut ActorContext<Self>,
        (name, change): (String, i64),
    ) -> Self::Reply {
        match draw_reply(&name, change) {
            Refused if !self.0.contains_key(&name) => {
                self.0.insert(name, 0);
                Err(CHANGING_REFUSAL.into())
            }
            Refused | RefusedCleanly => Err("refused".into()),
            Panics => {
                *self.0.entry(name).or_default() += change;
                // Unlike `panic!`, this spends no time on a backtrace.
                resume_unwind(Box::new("a bug in the ledger"))
            }
            Accepted => {
                if change < 0 {
                    world(|world| world.check_order(std::slice::from_ref(&name)));
                }
                *self.0.entry(name).or_default() += change;
                Ok(())
            }
        }
    }
}

fn draw_reply(name: &str, change: i64) -> Reply {
    world(|world| {
        if name.ends_with("book") {
            world.may_go_on = true;
            return Accepted;
        }

        if change > 0 && mem::take(&mut world.lacks_deposit) {
            return RefusedCleanly;
        }

        let replies: &[_] = if world.choices.has_incidents {
            &[Accepted, Refused, RefusedCleanly, Panics]
        } else {
            &[Accepted, Refused]
        };
        let reply = world.choices.pick(&format!("{name} {change}"), replies);
        world.may_ask |= reply != Accepted && change < 0;
        reply
    })
}
