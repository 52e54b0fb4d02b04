//! The routes that send a message.

use crate::{
    Gateway, Problem,
    request::{Call, IDEMPOTENCY_KEY, KEY},
    route::{Answer, Route, json, ok},
};
use axum::http::StatusCode;
use schemars::JsonSchema;
use serde::{Serialize, de::DeserializeOwned};
use std::panic::{AssertUnwindSafe, catch_unwind};
use vsr_actor::actors::Actor;

pub(crate) const KEY_REUSED: &str = "The Idempotency-Key was used for another request.";

impl Gateway {
    /// Adds `POST /TYPE/NAME`, which makes a message of the body `B`, and returns the actor's reply. The first message
    /// creates the actor. For `B = ()` there is no body.
    ///
    /// `message` must give the same result each time, or a repeat with an `Idempotency-Key` is refused.
    pub fn call<A: Actor<Reply: JsonSchema>, B: DeserializeOwned + JsonSchema>(
        self,
        name: &str,
        message: impl Fn(B) -> A::Message + Send + Sync + 'static,
    ) -> Self {
        self.with(route::<A, B>(name, message, |reply| ok(&reply)).returns::<A::Reply>(200, "The reply."))
    }

    /// Like [`call`](Self::call), for a reply that is a `Result`. Its `Err` is the body of status 409.
    pub fn try_call<A: Actor<Reply: sealed::Fallible>, B: DeserializeOwned + JsonSchema>(
        self,
        name: &str,
        message: impl Fn(B) -> A::Message + Send + Sync + 'static,
    ) -> Self {
        use sealed::Fallible;
        let answer = |reply: A::Reply| {
            reply.into_result().map_or_else(|it| json(StatusCode::CONFLICT, &it), |it| ok(&it))
        };
        self.with(
            route::<A, B>(name, message, answer)
                .returns::<<A::Reply as Fallible>::Value>(200, "The reply.")
                .returns::<<A::Reply as Fallible>::Error>(409, "The actor has replied with an error."),
        )
    }
}

/// Spares `try_call` two type parameters.
mod sealed {
    use super::{JsonSchema, Serialize};

    #[diagnostic::on_unimplemented(
        message = "the reply `{Self}` is not a `Result`",
        note = "use `call` for it"
    )]
    pub trait Fallible {
        type Value: Serialize + JsonSchema;
        type Error: Serialize + JsonSchema;

        fn into_result(self) -> Result<Self::Value, Self::Error>;
    }

    impl<T: Serialize + JsonSchema, E: Serialize + JsonSchema> Fallible for Result<T, E> {
        type Value = T;
        type Error = E;

        fn into_result(self) -> Self {
            self
        }
    }
}

fn route<A: Actor, B: DeserializeOwned + JsonSchema>(
    name: &str,
    message: impl Fn(B) -> A::Message + Send + Sync + 'static,
    answer: fn(A::Reply) -> Answer,
) -> Route {
    let send = move |call: Call| {
        let panicked = |_| {
            Problem::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal",
                "the route has panicked, and sent no message: the server's log has the details",
            )
        };
        let message =
            call.json().and_then(|body| catch_unwind(AssertUnwindSafe(|| message(body))).map_err(panicked));
        async move {
            let mut actor = call.system.actor::<A>(call.key());
            if let Some(key) = call.idempotency_key()? {
                actor = actor.with_idempotency_key(key);
            }
            answer(actor.request(message?).await?)
        }
    };
    Route::new([A::NAME, name], "Sends a message to an actor.", &[KEY, IDEMPOTENCY_KEY], send)
        .post()
        .takes::<B>()
        .returns::<Problem>(422, KEY_REUSED)
}
