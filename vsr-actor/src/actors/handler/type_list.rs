//! The list of a group's actor types.

use super::{
    format_1,
    loading::{check_jump, migrate, read, upgraded},
    repeats, run, trial,
    types::{ActorType, decode_message},
    variant::variant_of,
};
use crate::{
    Payload,
    actors::{
        model::{
            Actor, Encoded, Failure,
            value::{decode, encode, mark_message},
        },
        state::{record::ActorRecord, versions::Versions},
    },
};

/// The actor types of a group: one [`Actor`], or a tuple of up to twelve. Tuples can be nested.
///
/// Their order has no meaning, and may change between versions.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an actor type, or a tuple of actor types",
    label = "each type in this list must implement `Actor`: list the actors, not their messages or effects, and a workflow as `Run<Invoice>`",
    note = "write `Actors<Account>` for one type that implements `Actor`, and `Actors<(Account, Order)>` for several",
    note = "a tuple has at most twelve elements: nest it for more, as in `((A, B), (C, D))`"
)]
pub trait ActorTypes: 'static {
    #[doc(hidden)]
    fn find_by(is_wanted: &mut impl FnMut(&ActorType) -> bool) -> Option<&'static ActorType>;

    #[doc(hidden)]
    fn visit(_visitor: &mut impl VisitActor) {}
}

/// Code that needs the Rust type of each actor, such as the server's for JSON.
#[doc(hidden)]
pub trait VisitActor {
    fn visit<A: Actor>(&mut self);
}

#[diagnostic::do_not_recommend]
impl<A: Actor> ActorTypes for A {
    #[inline]
    fn find_by(is_wanted: &mut impl FnMut(&ActorType) -> bool) -> Option<&'static ActorType> {
        let this = type_of::<A>();
        is_wanted(this).then_some(this)
    }

    fn visit(visitor: &mut impl VisitActor) {
        visitor.visit::<A>();
    }
}

/// Separate from `find_by`, because its closures would be compiled again for each of that one's predicates.
#[inline]
fn type_of<A: Actor>() -> &'static ActorType {
    const {
        &ActorType {
            name: A::NAME,
            since: A::SINCE,
            is_workflow: A::IS_WORKFLOW,
            retention: A::WORKFLOW_RETENTION,
            decode_message: decode_message::<A>,
            variant_of: variant_of::<A::Message>,
            mark_message: mark_message::<A::Message>,
            check_reply: |reply| decode::<A::Reply>(reply).map(drop),
            check_state: |state| decode::<A>(state).map(drop),
            current_state: current_state::<A>,
            load: |record, versions, to| {
                Ok(Box::new(upgraded(read::<A>(record, versions)?, versions.active, to)))
            },
            migrate: migrate::<A>,
            check_jump: check_jump::<A>,
            try_migration: trial::of_actor::<A>,
            try_message: trial::check_losses::<A, A::Message>,
            reads: || A::reads().0,
            handle: run::handle::<A>,
            compare: match A::COMPARE_MESSAGES {
                Some(own) => own,
                None => repeats::compare::<A::Message>,
            },
            handle_format_1: format_1::handle::<A>,
            reply_schema: <A::Reply as Payload>::named_schema,
        }
    }
}

macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        #[diagnostic::do_not_recommend]
        impl<$first: ActorTypes, $($rest: ActorTypes),*> ActorTypes for ($first, $($rest,)*) {
            #[inline]
            fn find_by(is_wanted: &mut impl FnMut(&ActorType) -> bool) -> Option<&'static ActorType> {
                $first::find_by(is_wanted)$(.or_else(|| $rest::find_by(is_wanted)))*
            }

            fn visit(visitor: &mut impl VisitActor) {
                $first::visit(visitor);
                $($rest::visit(visitor);)*
            }
        }
        tuples!($($rest)*);
    };
}

tuples!(A B C D E F G H I J K L);

pub(in crate::actors) fn find<T: ActorTypes>(name: &str) -> Result<&'static ActorType, Failure> {
    let unknown = || Failure::UnknownType { name: name.chars().take(100).collect() };
    T::find_by(&mut |actor_type| actor_type.name == name).ok_or_else(unknown)
}

pub(in crate::actors) fn for_each<T: ActorTypes>(mut visit: impl FnMut(&ActorType)) {
    T::find_by(&mut |actor_type| {
        visit(actor_type);
        false
    });
}

fn current_state<A: Actor>(
    record: &ActorRecord<'_>,
    versions: Versions,
) -> Result<Encoded, Failure> {
    let mut bytes = Vec::new();
    encode(&read::<A>(record, versions)?, &mut bytes)?;
    Ok(Encoded(bytes.into()))
}
