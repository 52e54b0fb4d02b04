//! Creates operations and reads states without a client.

use crate::{
    Commit, Payload,
    actors::{
        doc_example::Account,
        execution::{self, Committed},
        handler::type_list::{ActorTypes, find},
        machine::Actors,
        model::{
            Actor, ActorId, ActorLimits, Encoded, Failure, GaveUp, Position,
            command::{Command, Idempotency},
            summary::Summary,
            value::{decode, encode},
        },
        state::{DeadLetter, State, effects::PendingEffect, record::ActorRecord},
        wire::{
            operation::{ActorOperation, ActorReply, CheckedCommand},
            stats::Stats,
        },
    },
    encoding::{
        on_disk::ReadError,
        results::{ExecutionBudget, Lent},
    },
};
use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// An operation whose type does not depend on the actor types.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Input {
    /// `idempotency` holds the key and the hash of the message.
    Call {
        to: ActorId,
        message: Encoded,
        idempotency: Option<(String, u64)>,
    },
    Claim,
    FinishEffect {
        id: Position,
        actor: ActorId,
        message: Option<Encoded>,
    },
    FailEffect(Position),
    AnnounceAttempt {
        id: Position,
        unreported: u32,
    },
    ReportAttempt {
        id: Position,
        attempts: u32,
    },
    HoldEffects(Option<String>),
    ResumeEffects,
    ResumeEffectType(String),
    RetryEffects(Option<Position>),
    DiscardEffects(Option<Position>),
    RetryDeadLetters(Option<u64>),
    DiscardDeadLetters(Option<u64>),
    SetLimits(Box<ActorLimits>),
    ReleaseSagas,
}

impl Input {
    /// Returns the operation, or an error if the types `T` cannot decode its message.
    pub fn operation<T: ActorTypes>(&self) -> Result<ActorOperation<T>, Failure> {
        let (command, message) = self.clone().into_command();
        let bytes = message.map_or_else(Bytes::new, |message| Bytes::copy_from_slice(&message));
        CheckedCommand::new(command, bytes, find::<T>).map(ActorOperation::from)
    }

    /// Returns the bytes that a client would send, whether or not the receiver can decode its message.
    fn encode(&self) -> Vec<u8> {
        let (command, message) = self.clone().into_command();
        let bytes = message.map_or_else(Bytes::new, |message| Bytes::copy_from_slice(&message));
        let operation = ActorOperation::<Account>::from(CheckedCommand::trusted(command, bytes, 0));

        let mut encoded = Vec::new();
        operation.encode(&mut encoded);
        encoded
    }

    fn into_command(self) -> (Command, Option<Encoded>) {
        let command = match self {
            Self::Call { to, message, idempotency } => {
                let idempotency =
                    idempotency.map(|(key, hash)| Idempotency { key: key.into(), hash });
                return (Command::Call { to, idempotency }, Some(message));
            }
            Self::FinishEffect { id, actor, message } => {
                return (Command::FinishEffect { id, type_name: actor.type_name }, message);
            }
            Self::ReleaseSagas => Command::ReleaseSagas,
            Self::Claim => Command::Claim,
            Self::FailEffect(id) => Command::FailEffect { id, reason: "simulated".into() },
            Self::AnnounceAttempt { id, unreported } => Command::AnnounceAttempt { id, unreported },
            // The simulated runners count steps, so the delay cannot be given in replicated time.
            Self::ReportAttempt { id, attempts } => {
                Command::ReportAttempt { id, attempts, error: "simulated".into(), delay: 0 }
            }
            Self::HoldEffects(name) => Command::HoldEffects(name.map(Into::into)),
            Self::ResumeEffects => Command::ResumeEffects,
            Self::ResumeEffectType(name) => Command::ResumeEffectType(name.into()),
            Self::RetryEffects(id) => Command::RetryEffects(id),
            Self::DiscardEffects(id) => Command::DiscardEffects(id),
            Self::RetryDeadLetters(id) => Command::RetryDeadLetters(id),
            Self::DiscardDeadLetters(id) => Command::DiscardDeadLetters(id),
            Self::SetLimits(limits) => Command::SetLimits(limits),
        };
        (command, None)
    }
}

/// Executes single operations as the primary does.
pub struct Fork(execution::SpeculativeState);

impl Fork {
    pub fn of<T: ActorTypes, const VERSION: u32>(actors: &Actors<T, VERSION>) -> Self {
        Self(execution::SpeculativeState::new(
            &actors.state,
            Actors::<T, VERSION>::BINARY,
            &actors.catalog,
        ))
    }

    /// Returns the fork of a primary that is cut off, and makes this one that of its successor.
    pub fn cut_off(&mut self) -> Self {
        let old = self.0.branch();
        self.0.has_era = false;
        Self(old)
    }

    /// Returns the result of an input, or of a tick for `None`. `lent` comes from the hooks of the actors.
    pub fn execute(
        &mut self,
        lent: &Lent,
        commit: &Commit,
        input: Option<&Input>,
        part_bytes: usize,
    ) -> Result<Vec<Vec<u8>>, ReadError> {
        let committed: &Committed = lent.downcast_ref().expect("the actors have lent it");
        self.0.rebase(committed);

        let operation = input.map(Input::encode).unwrap_or_default();
        let result = self.0.execute_one(
            committed,
            commit,
            (&operation, None),
            &ExecutionBudget::default(),
        )?;

        let mut parts = Vec::new();
        crate::actors::results::split(result, part_bytes.max(result.len() / 4), |part, _| {
            parts.push(part.to_vec())
        });
        Ok(parts)
    }
}

pub fn actor_id<A: Actor>(key: &str) -> ActorId {
    ActorId::of::<A>(key)
}

pub fn encoded<T: Serialize>(value: &T) -> Result<Encoded, Failure> {
    let mut bytes = Vec::new();
    encode(value, &mut bytes).map(|()| Encoded(bytes.into()))
}

pub fn decoded<T: DeserializeOwned>(bytes: &[u8]) -> T {
    decode(bytes).expect("the value has this type")
}

/// Shows an encoded value in a form like JSON.
pub fn describe(mut value: &[u8]) -> String {
    let text = rmpv::decode::read_value(&mut value)
        .map_or_else(|error| error.to_string(), |value| value.to_string());
    text.chars().take(200).collect()
}

/// Returns the hash that is stored with an idempotency key.
pub fn hash_of<T: Serialize>(message: &T) -> Result<u64, Failure> {
    Summary::of(message).map(|summary| summary.hash)
}

pub fn gave_up(reason: &str) -> GaveUp {
    GaveUp { reason: reason.into() }
}

pub fn result_of<T, const VERSION: u32>(reply: ActorReply<T, VERSION>) -> Result<Vec<u8>, Failure> {
    reply.0.result.map(|reply| reply.into_vec())
}

/// The state of one replica, whatever its actor types are.
#[derive(Clone, Copy)]
pub struct View<'a>(pub(in crate::actors) &'a State);

impl<'a> View<'a> {
    pub fn of<T, const VERSION: u32>(actors: &'a Actors<T, VERSION>) -> Self {
        Self(&actors.state)
    }

    pub fn stats(self) -> Stats {
        Stats::of(self.0)
    }

    pub fn dead_letters(self) -> impl Iterator<Item = &'a DeadLetter> {
        self.0.head.dead_letters.iter().map(|(_, letter)| letter)
    }

    pub fn effects(self) -> impl Iterator<Item = &'a PendingEffect> {
        self.0.head.effects.iter()
    }

    /// Returns whether the group has committed something in format 2.
    pub fn has_results(self) -> bool {
        self.0.has_results()
    }

    /// Returns the checksum of an actor's state, if it exists.
    pub fn checksum_of(self, actor: &ActorId) -> Option<u64> {
        let record = self.0.record(actor).expect()?;
        Some(vsr_core::checksum(ActorRecord::of(&record).state))
    }

    /// Returns the name, the due time and the message of each timer of an actor.
    pub fn timers_of(self, actor: &ActorId) -> Vec<(String, u64, Encoded)> {
        let Some(record) = self.0.record(actor).expect() else { return Vec::new() };
        let timers = ActorRecord::of(&record).timers.into_iter();
        timers.map(|timer| (timer.name.into(), timer.due, Encoded(timer.message.into()))).collect()
    }

    /// Returns the encoded length of the largest actor.
    pub fn largest_actor(self) -> u64 {
        let Self(state) = self;
        let mut largest = 0;
        for type_name in state.store.totals.actors.keys() {
            for key in state.actor_keys(type_name.clone(), None, usize::MAX).expect() {
                let actor = ActorId { key, type_name: type_name.clone() };
                if let Some(record) = state.record(&actor).expect() {
                    largest = largest.max(ActorRecord::of(&record).state.len() as u64);
                }
            }
        }
        largest
    }
}
