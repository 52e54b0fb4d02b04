//! One replica as a tokio task.
//!
//! The task owns all of the replica's state: the protocol, the state machine, the transport and the
//! storage. Other tasks reach it through four bounded `mpsc` channels, and it keeps one timer for
//! its earliest deadline:
//!
//! ```text
//! Handle    -- control --> +------+ --> send_vsr       (transport)
//! transport -- peers ----> |      | --> append         (storage)
//! clients   -- clients --> | task | --> handle_commit  (state machine)
//! clients   -- reads ----> |      | --> send_reply     (callers)
//! timer     -------------> +------+
//! ```
//!
//! `control` carries the owner's commands, and `peers` the protocol's messages. `clients` carries
//! sessions that have requests, and the task takes as many requests from each session's queue as
//! the protocol has capacity for. A [`VsrServer`](crate::VsrServer) adds a fifth channel, for its
//! calls and casts.
//!
//! Read [`task`] first: it has the main loop. A request then passes through these modules:
//!
//! 1. [`inbox`] receives from the channels.
//! 2. [`requests`] passes the request to the protocol, and records it in [`pending_requests`].
//! 3. In a group of actors, the primary runs the handler through [`executing`].
//! 4. [`effects`] sends the entry to the other replicas, and stores it through [`writes`].
//! 5. Once the entry is committed, [`machine`] applies it, and [`outbox`] sends the reply.
//!
//! [`builder`] creates the channels, [`joining`] opens the storage and spawns the task, and the
//! owner keeps a [`handle`]. The task does not name the state machine's type, so it is compiled
//! only once: [`machine`] and [`outbox`] hide that type.

pub(crate) mod background;
pub(crate) mod backup;
pub(crate) mod builder;
mod checkpoints;
pub(crate) mod companion;
pub(crate) mod control;
mod crash_reports;
pub(crate) mod dump;
mod effects;
mod executing;
pub(crate) mod founding;
mod freezing;
pub(crate) mod handle;
pub(crate) mod inbox;
pub(crate) mod joining;
mod limits;
mod loan;
pub(crate) mod local_client;
mod machine;
pub(crate) mod members;
mod outbox;
pub(crate) mod own_session;
mod pending_requests;
mod reads;
pub(crate) mod replay;
mod requests;
mod shutdown;
mod small_frames;
mod snapshots;
pub(crate) mod status;
mod survey;
pub(crate) mod tail;
pub(crate) mod task;
pub(crate) mod types;
pub(crate) mod user_code;
mod wake_flag;
mod writes;
