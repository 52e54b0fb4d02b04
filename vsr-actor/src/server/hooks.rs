//! Erases the callbacks of a [`VsrServer`] behind one trait object, so that a plain state machine needs no
//! wrapper and has no overhead.

use super::{Context, Next, PeerState, Stop, VsrServer};
use crate::{Replies, ReplyTo, RequestError, StateMachine, Transport};
use std::{any::TypeId, cell::Cell, future::Future, marker::PhantomData, pin::Pin};
use vsr_core::{Message, ReplicaId};

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

thread_local! {
    /// The type whose default `send_vsr` has just run. There is no other way to tell whether a method is
    /// overridden, and an override cannot call the default of its own type.
    pub(super) static DEFAULT_SENDER: Cell<Option<TypeId>> = const { Cell::new(None) };
}

/// The methods that [`VsrServer`] adds to [`StateMachine`], with boxed futures.
pub(crate) trait Hooks<M: StateMachine>: Send + Sync {
    fn init<'a>(&self, server: &'a mut M, ctx: &'a mut Context<M>) -> Boxed<'a, Result<(), Stop>>;
    fn handle_continue(&self, server: &mut M, ctx: &mut Context<M>) -> Next;
    fn handle_idle(&self, server: &mut M, ctx: &mut Context<M>) -> Next;
    fn monitor_node(&self, server: &mut M, peer: ReplicaId, state: PeerState, ctx: &mut Context<M>) -> Next;
    fn terminate<'a>(&self, server: &'a mut M, why: &'a Stop) -> Boxed<'a, ()>;
    /// Returns whether the server has the default `send_vsr`.
    fn send_vsr(&self, server: &mut M, to: ReplicaId, message: Message, default: &mut dyn Transport) -> bool;
    fn send_reply(
        &self,
        server: &mut M,
        to: ReplyTo<M::Reply>,
        reply: Result<M::Reply, RequestError>,
        default: &mut dyn Replies<M::Reply>,
    );
}

struct Served<S>(PhantomData<fn(S)>);

/// Returns the callbacks of `S`.
pub(crate) fn hooks_of<S: VsrServer>() -> &'static dyn Hooks<S> {
    const { &Served::<S>(PhantomData) }
}

impl<S: VsrServer> Hooks<S> for Served<S> {
    fn init<'a>(&self, server: &'a mut S, ctx: &'a mut Context<S>) -> Boxed<'a, Result<(), Stop>> {
        Box::pin(server.init(ctx))
    }

    fn handle_continue(&self, server: &mut S, ctx: &mut Context<S>) -> Next {
        server.handle_continue(ctx)
    }

    fn handle_idle(&self, server: &mut S, ctx: &mut Context<S>) -> Next {
        server.handle_idle(ctx)
    }

    fn monitor_node(&self, server: &mut S, peer: ReplicaId, state: PeerState, ctx: &mut Context<S>) -> Next {
        server.monitor_node(peer, state, ctx)
    }

    fn terminate<'a>(&self, server: &'a mut S, why: &'a Stop) -> Boxed<'a, ()> {
        Box::pin(server.terminate(why))
    }

    fn send_vsr(&self, server: &mut S, to: ReplicaId, message: Message, default: &mut dyn Transport) -> bool {
        server.send_vsr(to, message, default);
        DEFAULT_SENDER.take() == Some(TypeId::of::<S>())
    }

    fn send_reply(
        &self,
        server: &mut S,
        to: ReplyTo<S::Reply>,
        reply: Result<S::Reply, RequestError>,
        default: &mut dyn Replies<S::Reply>,
    ) {
        server.send_reply(to, reply, default);
    }
}
