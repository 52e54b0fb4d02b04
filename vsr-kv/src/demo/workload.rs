//! The clients of the demo, and the history that they record.

use super::stats::Stats;
use crate::store::{Condition, Expiry, Operation, Reply, Store};
use bytes::Bytes;
use std::{
    collections::BTreeMap,
    sync::Arc,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};
use vsr_actor::linearizability::{
    Call, CallOutcome,
    register::{self, Op},
};
use vsr_actor::{Client, Outcome, RequestError};

const COUNTERS: u64 = 8;
/// The average number of clients that share a register. Low concurrency and short histories keep the
/// linearizability check fast.
const CLIENTS_PER_REGISTER: u64 = 4;
const REQUESTS_PER_REGISTER: u64 = 64;

pub(super) fn counter_key(counter: u64) -> String {
    format!("counter:{counter}")
}

pub(super) fn log_key(writer: u64) -> String {
    format!("log:{writer}")
}

/// What is known of the increments of one counter.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Increments {
    /// The replies: each number must be there once.
    pub(super) acknowledged: Vec<i64>,
    pub(super) unknown: u64,
}

/// What is known of the tokens one client appended to its log.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tokens {
    pub(super) acknowledged: Vec<u64>,
    pub(super) unknown: Vec<u64>,
}

/// The recorded requests and replies of the clients.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) counters: BTreeMap<u64, Increments>,
    pub(super) tokens: BTreeMap<u64, Tokens>,
    pub(super) history: Vec<Call<(u64, Op), register::Reply>>,
    /// Replies that are impossible for their operation.
    pub(super) unexpected: Vec<String>,
}

impl Record {
    pub(super) fn merge(&mut self, other: Self) {
        for (counter, increments) in other.counters {
            let all = self.counters.entry(counter).or_default();
            all.acknowledged.extend(increments.acknowledged);
            all.unknown += increments.unknown;
        }
        for (writer, tokens) in other.tokens {
            let all = self.tokens.entry(writer).or_default();
            all.acknowledged.extend(tokens.acknowledged);
            all.unknown.extend(tokens.unknown);
        }
        self.history.extend(other.history);
        self.unexpected.extend(other.unexpected);
    }
}

/// One client: one request at a time, with the next as soon as the reply is there.
pub(super) struct Worker {
    number: u64,
    /// How many registers are in use at a time.
    registers: u64,
    client: Client<Store>,
    stats: Arc<Stats>,
    began: Instant,
    record: Record,
    requests: u64,
    /// The value it last saw in a register, to try a `CAS` with.
    seen: Option<(u64, u64)>,
    random: u64,
}

impl Worker {
    /// One of `clients`.
    pub(super) fn new(
        number: u64,
        clients: u64,
        client: Client<Store>,
        stats: Arc<Stats>,
        began: Instant,
    ) -> Self {
        // Any odd number will do; the clients only must not do the same in step.
        let random = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let registers = clients.div_ceil(CLIENTS_PER_REGISTER);
        let record = Record::default();
        Self { number, registers, client, stats, began, record, requests: 0, seen: None, random }
    }

    pub(super) async fn run(mut self, stop: Arc<AtomicBool>) -> Record {
        while !stop.load(Ordering::Relaxed) {
            self.requests += 1;
            match self.below(10) {
                0..3 => self.increment().await,
                3..5 => self.append().await,
                _ => self.use_register().await,
            }
        }
        self.record
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random >> 20) % bound
    }

    async fn request(&self, operation: Operation) -> (Duration, Result<Reply, RequestError>) {
        let called = self.began.elapsed();
        let result = self.client.request(operation).await;
        let now = self.began.elapsed();
        match &result {
            Ok(_) => self.stats.reply(now, now - called),
            Err(error) => {
                let count = match error.outcome() {
                    Outcome::Unknown => &self.stats.unknown,
                    Outcome::NotExecuted => &self.stats.refused,
                };
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
        (called, result)
    }

    async fn increment(&mut self) {
        let counter = self.below(COUNTERS);
        let (_, result) =
            self.request(Operation::Add { key: counter_key(counter).into(), delta: 1 }).await;
        let increments = self.record.counters.entry(counter).or_default();
        match result {
            Ok(Reply::Int(number)) => increments.acknowledged.push(number),
            Ok(other) => self.unexpected("INCR", &other),
            Err(error) if error.outcome() == Outcome::Unknown => increments.unknown += 1,
            Err(_) => {}
        }
    }

    async fn append(&mut self) {
        let token = self.requests;
        let value = format!("{token};").into();
        let (_, result) =
            self.request(Operation::Append { key: log_key(self.number).into(), value }).await;
        let tokens = self.record.tokens.entry(self.number).or_default();
        match result {
            Ok(Reply::Int(_)) => tokens.acknowledged.push(token),
            // The log is full: nothing was appended.
            Ok(Reply::Error(_)) => {}
            Ok(other) => self.unexpected("APPEND", &other),
            Err(error) if error.outcome() == Outcome::Unknown => tokens.unknown.push(token),
            Err(_) => {}
        }
    }

    async fn use_register(&mut self) {
        let request = self.stats.register_requests.fetch_add(1, Ordering::Relaxed);
        let round = request / (self.registers * REQUESTS_PER_REGISTER);
        let register = round * self.registers + self.below(self.registers);
        // No value is written twice, so a read identifies the write that it saw.
        let new = self.number << 40 | self.requests;
        let text = |number: u64| Bytes::from(number.to_string());
        let key = Bytes::from(format!("register:{register}"));
        let (op, operation) = match (self.below(5), self.seen) {
            (0 | 1, _) => (Op::Read, Operation::Get { key }),
            (2 | 3, Some((seen, old))) if seen == register => (
                Op::Cas { from: old, to: new },
                Operation::CompareAndSet { key, old: text(old), new: text(new) },
            ),
            _ => {
                let (condition, expiry) = (Condition::Always, Expiry::Clear);
                (
                    Op::Write(new),
                    Operation::Set { key, value: text(new), condition, get: false, expiry },
                )
            }
        };
        let (called, result) = self.request(operation).await;
        let nanos = |at: Duration| u64::try_from(at.as_nanos()).unwrap_or(u64::MAX);
        let outcome = match result {
            Ok(reply) => {
                let Some(reply) = register_reply(op, &reply) else {
                    return self.unexpected("a register", &reply);
                };
                if let (Op::Write(value), _) | (_, register::Reply::Value(value)) = (op, reply) {
                    self.seen = Some((register, value));
                }
                CallOutcome::Returned { at: nanos(self.began.elapsed()), reply }
            }
            Err(error) if error.outcome() == Outcome::Unknown => CallOutcome::Unknown,
            // A request that was not executed is not part of the history.
            Err(_) => return,
        };
        self.record.history.push(Call { op: (register, op), invoked: nanos(called), outcome });
    }

    fn unexpected(&mut self, asked: &str, reply: &Reply) {
        self.record.unexpected.push(format!("{asked} was answered with {reply:?}"));
    }
}

/// Translates a reply of the store for the register model. Returns `None` if `op` cannot have this reply.
fn register_reply(op: Op, reply: &Reply) -> Option<register::Reply> {
    Some(match (op, reply) {
        (Op::Read | Op::Cas { .. }, Reply::Nil) => register::Reply::Missing,
        (Op::Read, Reply::Bulk(bytes)) => {
            register::Reply::Value(str::from_utf8(bytes).ok()?.parse().ok()?)
        }
        (Op::Write(_), Reply::Ok) | (Op::Cas { .. }, Reply::Int(1)) => register::Reply::Done,
        (Op::Cas { .. }, Reply::Int(0)) => register::Reply::Differs,
        _ => return None,
    })
}
