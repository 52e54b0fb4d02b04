//! The [sites](Site) at which the application's code runs.

use crate::{
    actors::{
        model::ActorId,
        state::{effects::PendingEffect, record::ActorRecord},
    },
    guard::{self, Class, Code, Site},
    util::mix,
};
use vsr_core::checksum;

/// Work in the background leaves the other actors of a type alone once this many hang or crash when they are loaded.
/// The bug may be in all of them.
pub(in crate::actors) const BACKGROUND_CULPRITS_MAX: usize = 3;

#[inline]
pub(in crate::actors) fn class(code: Code, type_name: &str) -> Class {
    Class { code, name: checksum(type_name.as_bytes()) }
}

/// Returns the class of a query or an effect.
pub(in crate::actors) fn named_class(code: Code, type_name: &str, name: &str) -> Class {
    Class { code, name: mix(checksum(type_name.as_bytes())) ^ checksum(name.as_bytes()) }
}

#[inline]
pub(in crate::actors) fn of_key(class: Class, key: &str) -> Site {
    Site { class, subject: checksum(key.as_bytes()), input: 0 }
}

#[inline]
pub(in crate::actors) fn of_actor(code: Code, actor: &ActorId) -> Site {
    of_key(class(code, &actor.type_name), &actor.key)
}

/// An actor that was deleted and created again is another input.
#[inline]
pub(in crate::actors) fn of_load(actor: &ActorId, record: &ActorRecord<'_>) -> Site {
    Site {
        input: u64::from(record.version) << 32 | record.state.len() as u64,
        ..of_actor(Code::Load, actor)
    }
}

/// An `upgrade` that hangs on trial must not keep the actor from being loaded under the active version.
pub(in crate::actors) fn of_trial(actor: &ActorId, record: &ActorRecord<'_>) -> Site {
    let class = named_class(Code::Load, &actor.type_name, "trial");
    Site { input: checksum(record.state), ..of_key(class, &actor.key) }
}

/// Equal messages to one actor are the same site, because a caller may repeat its call through another process.
#[inline]
pub(in crate::actors) fn of_message(code: Code, to: &ActorId, message: &[u8]) -> Site {
    let site = of_actor(code, to);
    Site { subject: mix(site.subject) ^ checksum(message), input: site.subject, ..site }
}

/// Names a callee by its method and the `outer` message of its transaction. After a crash that runs again, and may then invoke its
/// callees in another order, or with other keys and messages, such as a UUID.
pub(in crate::actors) fn of_callee(outer: Site, callee: &ActorId, method: &str) -> Site {
    let own = of_actor(Code::Handler, callee);
    let subject = mix(outer.class.name ^ outer.subject) ^ checksum(method.as_bytes());
    Site { subject, input: own.subject, ..own }
}

pub(in crate::actors) fn has_crashed_in_handler(actor: &ActorId) -> bool {
    let site = of_actor(Code::Handler, actor);
    guard::has_crashed_with(site.class, site.subject)
}

/// An operator's retry makes an effect a new site.
pub(in crate::actors) fn of_effect(code: Code, effect: &PendingEffect) -> Site {
    let count = u64::from(effect.id.index) << 32 | u64::from(effect.progress.retries);
    Site {
        class: named_class(code, &effect.actor.type_name, &effect.name),
        subject: mix(effect.id.op) ^ count,
        input: 0,
    }
}

/// A known culprit counts too, because the guard refuses it without running it, which names it.
pub(in crate::actors) fn may_load_in_background(actor: &ActorId) -> bool {
    let site = of_actor(Code::Load, actor);
    guard::culprits_of(site.class) < BACKGROUND_CULPRITS_MAX || guard::is_culprit(site)
}
