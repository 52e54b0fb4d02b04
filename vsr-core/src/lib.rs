//! Viewstamped Replication as a deterministic, sans-IO state machine: no clock, sockets, threads or disk.
//!
//! A [`Replica`] makes all protocol decisions, and its *host* does all I/O. The host provides a mailbox, a
//! timer, a storage and a transport. The crate `vsr-actor` is such a host for tokio. A host runs the
//! following loop, and one iteration of it is called a *turn*:
//!
//! 1. **Start.** Read the storage into [`Restored`], and call [`Replica::start`] with a seed that was never
//!    used before. A storage that may have lost part of its log reports [`LogState::Lost`]. It must always
//!    keep the [`Record`].
//! 2. **Pass inputs.** Call [`Replica::step`] for each message, client request, expired timer and completed
//!    write. [`Replica::step_all`] is faster for many inputs.
//! 3. **End the turn.** Call [`Replica::end_turn`] when the mailbox is empty, or after enough inputs. The
//!    turn's requests become one log entry, its acknowledgements one message, and its changes one write.
//! 4. **Perform** the [`Effect`]s in order:
//!    - `Send`: pass the message to the transport without waiting. It may be lost, duplicated, delayed or
//!      reordered.
//!    - `Append`: make the [`Write`] durable, atomically and after all earlier writes. Report
//!      [`Input::Persisted`] only when it is durable, which on a disk means after fsync. The replica creates
//!      the messages that depend on a write only after that report, so the host never has to hold back a
//!      message, and may batch writes freely. If every write is durable at once, see
//!      [`Replica::set_writes_at_once`].
//!    - `Commit`: apply the operations, and pass each reply to [`Replica::applied`] immediately. If that took
//!      a heartbeat interval or longer, call [`Replica::was_held`], so that a slow operation is not mistaken
//!      for a dead primary.
//!    - `Answer`: answer a client that is waiting at this replica.
//!    - `TakeDigest`: pass the state's digest, if there is one, to [`Replica::digested`] immediately.
//!    - `Read`: run a client's read on the current state. `ReadRefused`: let the client retry.
//!    - `TakeSnapshot`: freeze the state, write it out in the background, and then report
//!      [`Input::SnapshotTaken`]. A host with threads can also encode the [`Replica::protocol_part`] in the
//!      background, and pass the complete snapshot to [`Replica::snapshot_written`]. If freezing is slow, see
//!      [`Replica::set_pauses_at_snapshots`].
//!    - `Stage`: store a chunk of an incoming snapshot, and then report [`Input::Staged`]. `Unstage`: discard
//!      the stored chunks.
//!    - `InstallSnapshot`: replace the state machine's state.
//!    - `Observe`: log or count the event. Correctness never depends on this.
//!    - `Stop`: stop the replica. The reason explains what to do.
//! 5. **Repeat** steps 3 and 4 until there are no more effects. Then wait for the next input, or report
//!    [`Input::Timer`] when [`Replica::deadline`] has passed.
//!
//! A host that [can log results](Config::can_log_results) also calls [`Replica::take_work`] after step 5, and
//! passes the results to [`Replica::executed`] in any later turn. The operations of a `Commit` are then these
//! results, as [`Replica::logs_results_at`] says.
//!
//! After a crash, the host begins again at step 1 with the durable data. It may call `end_turn` at any time.
//! Calling it late delays the turn's messages, but is safe.
//!
//! This example hosts three replicas of a counter in one loop. Its network is a queue, its storage discards
//! all writes, and time only advances when there is nothing else to do.
//!
//! ```
//! use bytes::Bytes;
//! use std::collections::VecDeque;
//! use vsr_core::{
//!     Answer, ClientId, Config, Effect, Input, Message, Now, Origin, Replica, ReplicaId, Request,
//!     RequestNumber, Restored, Time,
//! };
//!
//! let ids = [0, 1, 2].map(ReplicaId);
//! let mut now = Now { monotonic: Time(0), unix: 0 };
//! let mut replicas = Vec::new();
//! let mut inbox = VecDeque::<(usize, Input)>::new();
//! let mut sums = [0_u64; 3];
//! let mut replies = Vec::new();
//! let mut effects = vec![Vec::new(); 3];
//! for id in ids {
//!     let mut config = Config::new(id, ids.to_vec());
//!     config.seed = u64::from(id.0) + 1; // a real host draws a fresh random seed
//!     let index = id.0 as usize;
//!     replicas.push(Replica::start(now, config, Restored::default(), &mut effects[index])?);
//! }
//! // A client of replica 0 opens a session, and then asks to add 5.
//! let register = Request::new(Origin::Register { client: ClientId(7) }, Bytes::new());
//! inbox.push_back((0, Input::Request(register.clone())));
//! let add = Bytes::copy_from_slice(&5_u64.to_le_bytes());
//!
//! while sums != [5; 3] {
//!     // 2. Pass the next input. If there is none, advance to the next timer.
//!     if let Some((index, input)) = inbox.pop_front() {
//!         replicas[index].step(now, input, &mut effects[index]);
//!     } else {
//!         let next = replicas.iter().map(Replica::deadline).min().expect("there are three");
//!         now.monotonic = now.monotonic.max(next);
//!         now.unix = now.monotonic.0;
//!         for index in 0..3 {
//!             inbox.push_back((index, Input::Timer));
//!         }
//!     }
//!     for index in 0..3 {
//!         // 3. End the turn, and 4. perform the effects, until there are none.
//!         loop {
//!             replicas[index].end_turn(now, &mut effects[index]);
//!             if effects[index].is_empty() {
//!                 break;
//!             }
//!             for effect in std::mem::take(&mut effects[index]) {
//!                 match effect {
//!                     Effect::Send { to, message } => {
//!                         let frame: Bytes = message.encode();
//!                         inbox.push_back((to.0 as usize, Input::Message(Message::decode(frame)?)));
//!                     }
//!                     Effect::Append(write) => inbox.push_back((index, Input::Persisted(write.id))),
//!                     Effect::Commit { entry, range } => {
//!                         for place in range {
//!                             let bytes = entry.operation(place);
//!                             sums[index] += u64::from_le_bytes(bytes.as_ref().try_into()?);
//!                             let op = vsr_core::OpNumber(entry.first().0 + place as u64);
//!                             replicas[index].applied(op, &sums[index].to_le_bytes());
//!                             if index == 0 {
//!                                 replies.push(sums[0]); // a real host sends this to its client
//!                             }
//!                         }
//!                     }
//!                     Effect::Answer { answer: Answer::Registered(session), .. } => {
//!                         let request = RequestNumber(1);
//!                         let checksum = vsr_core::checksum(&add);
//!                         let origin = Origin::Request { session, request, acked_below: request, checksum };
//!                         inbox.push_back((0, Input::Request(Request::new(origin, add.clone()))));
//!                     }
//!                     // The group is not formed yet, so retry.
//!                     Effect::Answer { answer: Answer::Refused(_), .. } => {
//!                         inbox.push_back((0, Input::Request(register.clone())));
//!                     }
//!                     Effect::TakeDigest { op } => replicas[index].digested(op, None),
//!                     Effect::Stop(reason) => panic!("{reason}"),
//!                     _ => {} // this example has no reads or snapshots, and ignores events
//!                 }
//!             }
//!         }
//!     }
//! }
//! assert_eq!(replies, [5]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Operations are plain bytes in this crate, and their types belong to the host. There is no logging and
//! there are no metrics: the host derives them from [`Event`]s. Two runs with the same inputs produce the
//! same effects.
//!
//! References such as "rule P6" point to `docs/internals/rules.md` in the repository. `docs/internals/protocol.md` describes the
//! protocol as a whole.
#![no_std]
#![deny(missing_docs)]

extern crate alloc;

#[cfg(feature = "inject")]
#[doc(hidden)]
pub mod alone;
mod answer;
mod batch;
mod change;
mod codec;
mod config;
mod copy_on_write;
mod effect;
mod entry;
mod event;
mod flow;
mod frames;
mod framing;
mod heads;
mod history;
mod id;
mod input;
mod kept_replies;
mod log;
mod membership;
mod membership_extras;
mod message;
mod mutation;
mod names;
mod nonces;
mod quorum;
mod replica;
mod rng;
mod run;
mod session;
mod snapshot;
mod state;
mod stop;
mod suffix;
mod time;
mod trace_context;
mod trailing;
mod work;

pub use answer::{Answer, Asked, Refusal};
#[expect(deprecated, reason = "programs that use it must keep compiling")]
pub use batch::Batch;
pub use change::{Change, ChangeError, Outsider};
pub use codec::{
    DecodeError, FORMAT_VERSION, FORMAT_VERSION_OF_CHANGES, FORMAT_VERSION_OF_HISTORIES,
};
pub use config::{Config, ConfigError, Limits, ReplicatedLimits};
pub use effect::{Effect, Entries, Write};
pub use entry::Entry;
pub use event::{Event, Ignored, StatusName};
pub use flow::frame::FlowKind;
pub use heads::{Consecutive, Head, Origin};
pub use history::History;
pub use id::*;
pub use input::{Input, LogState, ReadKind, Restored, Staged};
pub use membership::{Member, Membership, Place, Record};
pub use message::{
    Body, Bootstrap, Digest, DoViewChange, Message, MessageName, NewState, Part, RecoveryResponse,
    Standing, StartView,
};
#[cfg(feature = "inject")]
#[cfg_attr(not(promised_api), doc(hidden))]
pub use mutation::{Mutation, Mutations, RuleSwitch};
#[cfg(feature = "inject")]
pub use replica::Timer;
pub use replica::{
    DescriptionMessage, FaultTolerance, HandOverError, PeerFlow, Remains, RemainsError, Replica,
    ReplyDigest, Status, Unready,
};
pub use run::{Request, Run, checksum};
pub use session::{Lookup, Sessions};
pub use snapshot::{Held, Piece, ProtocolPart, Snapshot, SnapshotHeader, StagePart};
pub use state::{Blob, BlobError, State, StateDigest};
pub use stop::{StartError, StopReason};
pub use suffix::Suffix;
pub use time::ReplicatedTime;
pub use trace_context::{TraceContext, TraceContextError};
pub use trailing::Trailing;
pub use work::{Work, WorkItem};
