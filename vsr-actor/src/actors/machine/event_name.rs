//! Names a group's actors in the events of its replicas.

use crate::actors::handler::type_list::{ActorTypes, for_each};
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// Returns a text such as `actors (product, order)`. The replica's task runs no handler, but applies the results of many
/// actors at once, so its events cannot blame a single one.
pub(super) fn of<T: ActorTypes>() -> &'static str {
    let mut names = Vec::new();
    for_each::<T>(|actor_type| names.push(actor_type.name));
    interned(format!("actors ({})", names.join(", ")))
}

/// Events need a static text, so this leaks each distinct one once.
fn interned(text: String) -> &'static str {
    static KNOWN: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

    let mut known = KNOWN.lock();
    let text = known.get(text.as_str()).copied().unwrap_or_else(|| text.leak());
    known.insert(text);
    text
}
