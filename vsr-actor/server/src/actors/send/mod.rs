//! Sends a message that is written as JSON to an actor of any type, or a whole file of them.

pub(super) mod batch;
mod checking;
mod command;
mod pace;

pub(super) use command::SendFile;

pub(super) use super::protocol::send::Call;
use crate::replica::BoxFuture;
use serde::{Serialize, de::DeserializeOwned};
use vsr_actor::{
    ErrorChain, Outcome,
    actors::{
        Actor, ActorError, ActorRef, ActorSystem, ActorTypes, Encoded, VisitActor, VisitReply, json,
    },
};

/// Sends a message once it is polled, and returns the reply as JSON.
pub(super) type Sending = BoxFuture<'static, Result<String, SendError>>;

/// `None` if there is no such type, and an error if the message is invalid.
type ParsedCall = Option<Result<Sending, String>>;

#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error("{}", failed(.0, .0.outcome()))]
    Call(ActorError),
    #[error("the message was handled, but its reply is no JSON: {error}")]
    Reply {
        error: serde_json::Error,
        /// The JSON before the error, which shows whether the reply is an `Err`.
        start: String,
    },
}

/// Checks a message for one type without sending it.
type Check = fn(key: &str, idempotency_key: &str, text: &str) -> Result<json::CheckedCall, String>;

/// `None` if there is no such type or update.
type ParsedUpdate = Option<Result<Encoded, String>>;

/// The functions that need the actor types of this binary.
#[derive(Clone, Copy)]
pub(super) struct Types {
    pub(super) send: fn(&ActorSystem, &Call) -> ParsedCall,
    pub(super) parse_update: fn(type_name: &str, update: &str, text: &str) -> ParsedUpdate,
    checker: fn(type_name: &str) -> Option<Check>,
}

impl Types {
    pub(super) fn of<T: ActorTypes>() -> Self {
        Self { send: send::<T>, parse_update: parse_update::<T>, checker: checker::<T> }
    }
}

fn checker<T: ActorTypes>(type_name: &str) -> Option<Check> {
    struct Finder<'a>(&'a str, Option<Check>);

    impl VisitActor for Finder<'_> {
        fn visit<A: Actor>(&mut self) {
            if self.0 == A::NAME {
                self.1 = Some(json::check_call::<A>);
            }
        }
    }

    let mut finder = Finder(type_name, None);
    T::visit(&mut finder);
    finder.1
}

fn parse_update<T: ActorTypes>(type_name: &str, update: &str, text: &str) -> ParsedUpdate {
    let mut parser = UpdateParser { type_name, update, text, parsed: None };
    T::visit(&mut parser);
    parser.parsed
}

struct UpdateParser<'a> {
    type_name: &'a str,
    update: &'a str,
    text: &'a str,
    parsed: ParsedUpdate,
}

impl VisitActor for UpdateParser<'_> {
    fn visit<A: Actor>(&mut self) {
        if self.type_name == A::NAME {
            self.parsed = json::update::<A>(self.update, self.text);
        }
    }
}

fn send<T: ActorTypes>(system: &ActorSystem, call: &Call) -> ParsedCall {
    let mut sender = Sender { system, call, sending: None };
    T::visit(&mut sender);
    sender.sending
}

struct Sender<'a> {
    system: &'a ActorSystem,
    call: &'a Call,
    sending: ParsedCall,
}

impl VisitActor for Sender<'_> {
    fn visit<A: Actor>(&mut self) {
        let Call { type_name, key, message, idempotency_key } = self.call;
        if type_name != A::NAME {
            return;
        }

        let mut actor = self.system.actor::<A>(key);
        if let Some(idempotency_key) = idempotency_key {
            actor = actor.with_idempotency_key(idempotency_key);
        }

        let message = json::value::<A::Message>(message).map_err(invalid);
        self.sending = Some(message.map(|message| {
            let mut typed = Request::<A>(request::<A, A::Reply>);
            A::visit_reply_type(&message, &mut typed);
            typed.0(actor, message)
        }));
    }
}

/// [`request`] for the reply type of one message. Only that type knows its JSON, as for a UUID.
struct Request<A: Actor>(fn(ActorRef<A>, A::Message) -> Sending);

impl<A: Actor> VisitReply for Request<A> {
    fn visit<R: Serialize + DeserializeOwned + Send + 'static>(&mut self) {
        self.0 = request::<A, R>;
    }
}

fn request<A: Actor, R: Serialize + DeserializeOwned>(
    actor: ActorRef<A>,
    message: A::Message,
) -> Sending {
    Box::pin(async move {
        let reply = actor.request_as::<R>(message).await.map_err(SendError::Call)?;

        let mut bytes = Vec::new();
        let written = serde_json::to_writer(&mut bytes, &reply);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        match written {
            Ok(()) => Ok(text),
            Err(error) => Err(SendError::Reply { error, start: text }),
        }
    })
}

fn invalid(error: String) -> String {
    format!(
        "the message is invalid: {error}. Write a method as '{{\"Pay\": {{\"to\": \"bob\"}}}}' or '{{\"Close\": {{}}}}'. \
         Write a variant as '\"Close\"' or '{{\"Add\": 5}}', with the single quotes for the shell"
    )
}

/// Describes a failed call, and tells the operator whether it is safe to repeat.
pub(super) fn failed(error: &dyn std::error::Error, outcome: Outcome) -> String {
    let advice = match outcome {
        Outcome::NotExecuted => "The message was not handled",
        _ => "The message may have been handled, so repeat it only with the same --idempotency-key",
    };
    format!("{}. {advice}", ErrorChain(error))
}
