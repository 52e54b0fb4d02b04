//! What a user implements.

use crate::{codec, random::mix};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::{fmt, io, ops::Range};
use vsr_core::{Entry, OpNumber, Origin, RequestNumber, SessionId, ViewNumber};

/// All that a commit may depend on beside the state and the operation: equal on every replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Commit {
    /// Place of the operation in the log.
    pub op: OpNumber,
    /// The view in which it was proposed.
    pub view: ViewNumber,
    /// Replicated time, in nanoseconds since 1970. It grows with every operation, and moves on like a steady clock while the group runs:
    /// add a duration to it to know when something ends. It is the time of day where the clocks of primaries are right, and goes on a
    /// hundredth faster or slower where one was wrong, until it is right again: see
    /// [`Handle::replicated_time`](crate::Handle::replicated_time).
    pub timestamp: u64,
    /// Whose request it is; `None` for a tick.
    pub request: Option<(SessionId, RequestNumber)>,
    /// A number to draw other numbers from, equal on every replica.
    pub seed: u64,
    /// The [version](StateMachine::VERSION) of the state machine that is in force.
    pub version: u32,
}

impl Commit {
    /// What goes with the operation at `index` of a committed entry: for the runtime, and for whoever drives a state machine
    /// without it.
    ///
    /// # Panics
    /// When the entry has no such operation.
    #[must_use]
    #[inline]
    pub fn of(entry: &Entry, index: usize) -> Self {
        let op = OpNumber(entry.first().0 + index as u64);
        let timestamp = entry.timestamp(index);
        let request = match entry.origin(index) {
            Origin::Request { session, request, .. } => Some((session, request)),
            Origin::Tick | Origin::Register { .. } | Origin::Change => None,
        };
        Self { op, view: entry.view(), timestamp, request, seed: mix(timestamp ^ mix(op.0)), version: 0 }
    }

    /// The same while `version` is in force.
    #[must_use]
    pub fn in_version(self, version: u32) -> Self {
        Self { version, ..self }
    }
}

/// A deterministic state machine: the same operations in the same order give the same replies and the same state.
///
/// Only [`handle_commit`](Self::handle_commit) must be written. No clock, no randomness, no input but the arguments; a `HashMap` is
/// fine as long as its order does not reach a reply. Business errors belong into the reply type. A panic stops the replica.
///
/// ```
/// use std::time::Duration;
/// use vsr_actor::prelude::*;
///
/// /// A lease that ends by itself.
/// #[derive(Default, Serialize, Deserialize)]
/// struct Lease { until: Option<u64> }
///
/// impl StateMachine for Lease {
///     type Operation = u64; // for how many nanoseconds
///     type Reply = bool;
///     fn handle_commit(&mut self, commit: &Commit, nanoseconds: u64) -> bool {
///         let free = self.until.is_none();
///         if free { self.until = Some(commit.timestamp + nanoseconds); }
///         free
///     }
///     fn next_tick(&self) -> Option<u64> { self.until }
///     fn handle_tick(&mut self, _commit: &Commit) { self.until = None; }
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::in_process(3, Lease::default).await?;
/// let lease = cluster.client();
/// assert!(lease.request(1_000_000_000).await?);
/// assert!(!lease.request(1_000_000_000).await?);
/// tokio::time::sleep(Duration::from_secs(2)).await;
/// assert!(lease.request(1_000_000_000).await?);
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
pub trait StateMachine: Snapshot + Sized {
    /// What clients ask for.
    type Operation: Payload;
    /// What they get.
    type Reply: Payload;

    /// Which version of its behaviour this program knows. Replicas of several programs must execute one log alike, so whatever an operation does otherwise
    /// than before, it does from a new version on: [`Commit::version`] says which one is in force. The group changes over by itself, at one operation, as
    /// soon as the programs of all voters know the next one; [`Config::hold_version`](crate::Config::hold_version) keeps it from that. A new group begins
    /// with the version of its founders, so what nobody runs any more can be removed.
    ///
    /// A replica whose program does not know the version in force does not start.
    const VERSION: u32 = 0;

    /// From this version on operations, replies and the state are written with the names of their fields and variants. Then a type may get a field with
    /// `#[serde(default)]`, or a variant, or change the order of them, and what was written before is read all the same. It takes about twice the bytes and
    /// two to three times as long. What was written before that version is read as it was. Types with forms of their own are not touched.
    const NAMED_SINCE: Option<u32> = None;

    /// How many operations [`prefetch`](Self::prefetch) is shown at a time; 16 to 32 suit today's processors. Below 2 it is never called.
    const PREFETCH: usize = 0;

    /// Applies one committed operation. Called on every replica, once for each operation, in log order. It must not block: it
    /// runs on the replica's task, or on that of a client that is the only one.
    fn handle_commit(&mut self, commit: &Commit, operation: Self::Operation) -> Self::Reply;

    /// The version that must be in force before `operation` may be asked for: replicas with earlier programs do not know it. A client waits for that
    /// version until its deadline, and then says so.
    ///
    /// ```
    /// use vsr_actor::prelude::*;
    ///
    /// /// Since its second version it can be set back, and its first one counted in twos.
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Clicks(u64);
    ///
    /// #[derive(Serialize, Deserialize)]
    /// enum Ask { Click, Reset }
    ///
    /// impl StateMachine for Clicks {
    ///     type Operation = Ask;
    ///     type Reply = u64;
    ///     const VERSION: u32 = 1;
    ///     const NAMED_SINCE: Option<u32> = Some(0);
    ///
    ///     fn introduced_in(ask: &Ask) -> u32 {
    ///         match ask {
    ///             Ask::Click => 0,
    ///             Ask::Reset => 1,
    ///         }
    ///     }
    ///
    ///     fn handle_commit(&mut self, commit: &Commit, ask: Ask) -> u64 {
    ///         match ask {
    ///             Ask::Click => self.0 += if commit.version >= 1 { 1 } else { 2 },
    ///             Ask::Reset => self.0 = 0,
    ///         }
    ///         self.0
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let clicks = Cluster::in_process(3, Clicks::default).await?; // a new group begins with version 1
    /// assert_eq!(clicks.client().request(Ask::Click).await?, 1);
    /// assert_eq!(clicks.client().request(Ask::Reset).await?, 0);
    /// # Ok(clicks.shutdown().await?)
    /// # }
    /// ```
    fn introduced_in(operation: &Self::Operation) -> u32 {
        let _ = operation;
        0
    }

    /// These operations are applied next: two or more, and at most [`PREFETCH`](Self::PREFETCH). A state that is larger than the processor's caches may
    /// read now what they will touch. Reads that do not depend on each other wait for memory together, where `handle_commit` would wait for each.
    ///
    /// It is a hint: which operations are shown differs between replicas, so no reply and no part of the state may depend on it. A panic in it stops nothing.
    /// It is not called for entries with traces, nor while each operation is logged or observed.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// #[derive(Clone, Default, Serialize, Deserialize)]
    /// struct Hits(Vec<u64>);
    ///
    /// impl StateMachine for Hits {
    ///     type Operation = usize;
    ///     type Reply = ();
    ///     const PREFETCH: usize = 32;
    ///
    ///     fn prefetch(&self, pages: &[usize]) {
    ///         for page in pages {
    ///             std::hint::black_box(self.0.get(*page).copied());
    ///         }
    ///     }
    ///
    ///     fn handle_commit(&mut self, _: &Commit, page: usize) {
    ///         if let Some(hits) = self.0.get_mut(page) {
    ///             *hits += 1;
    ///         }
    ///     }
    /// }
    /// ```
    fn prefetch(&self, operations: &[Self::Operation]) {
        let _ = operations;
    }

    /// The earliest replicated time, in nanoseconds since 1970, at which [`handle_tick`](Self::handle_tick) has something to do.
    fn next_tick(&self) -> Option<u64> {
        None
    }

    /// Replicated time has reached what [`next_tick`](Self::next_tick) asked for. Committed like an operation.
    fn handle_tick(&mut self, commit: &Commit) {
        let _ = commit;
    }
}

/// Operations and replies as bytes. Free for types with serde's traits, whose values come back from a form without names: the
/// attributes `tag`, `untagged`, `flatten`, `skip` on a variant, `skip_serializing`, `skip_serializing_if` and
/// `skip_deserializing` break that. Such a type needs a form of its own, as below. [`Raw`] carries bytes as they are.
///
/// ```
/// use vsr_actor::{Payload, PayloadError, Raw};
///
/// let mut bytes = Vec::new();
/// 7_u32.encode(&mut bytes);
/// assert_eq!(u32::decode(bytes.clone().into())?, 7);
/// assert_eq!(Raw::decode(bytes.clone().into())?.0, bytes);
/// let too_short: Result<u64, PayloadError> = u64::decode(bytes.clone().into());
/// assert!(too_short.is_err());
///
/// /// Cannot be read back: its form does not say that the field is missing.
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Sparse {
///     #[serde(skip_serializing_if = "Option::is_none")]
///     note: Option<u32>,
/// }
/// let error = Sparse { note: None }.encode_checked(&mut Vec::new()).unwrap_err();
/// assert!(error.why.contains("`note` is left out"));
/// assert_eq!(u32::decode_checked(bytes.into())?, 7);
/// # Ok::<(), PayloadError>(())
/// ```
///
/// A format of one's own, which copies what it reads and so needs no [`Bytes`] of its own:
///
/// ```
/// use bytes::Bytes;
/// use std::ops::Range;
/// use vsr_actor::{Payload, PayloadError};
///
/// struct Key([u8; 4]);
///
/// impl Payload for Key {
///     fn encode(&self, into: &mut Vec<u8>) {
///         into.extend_from_slice(&self.0);
///     }
///     fn decode(from: Bytes) -> Result<Self, PayloadError> {
///         Self::decode_part(&from, 0..from.len())
///     }
///     fn decode_part(body: &Bytes, part: Range<usize>) -> Result<Self, PayloadError> {
///         let key = body[part].try_into();
///         key.map(Self).map_err(|_| PayloadError { wanted: "Key", why: "it has not four bytes".into() })
///     }
/// }
///
/// assert_eq!(Key::decode_part(&Bytes::from("abcdefgh"), 2..6)?.0, *b"cdef");
/// # Ok::<(), PayloadError>(())
/// ```
pub trait Payload: Sized + Send + 'static {
    /// Appends the value to `into`, which may hold other values already: what is there is not to be changed. The free form appends nothing
    /// for a value that serde cannot write.
    fn encode(&self, into: &mut Vec<u8>);

    /// Reads what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// When the bytes are not such a value.
    fn decode(from: Bytes) -> Result<Self, PayloadError>;

    /// [`decode`](Self::decode), from a part of a buffer that holds other values, too: this is what replicas call. It hands
    /// `decode` a slice, whose reference is counted by all threads of all replicas in the process. A type that copies what it needs
    /// can spare that, and read `body[part]`.
    ///
    /// # Errors
    /// As [`decode`](Self::decode).
    fn decode_part(body: &Bytes, part: Range<usize>) -> Result<Self, PayloadError> {
        Self::decode(body.slice(part))
    }

    /// [`encode`](Self::encode), for a client that sends an operation: the replicas must be able to read it. The free form makes sure of
    /// that; one of your own is taken at its word.
    ///
    /// # Errors
    /// When [`decode`](Self::decode) would not give the same value.
    fn encode_checked(&self, into: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.encode(into);
        Ok(())
    }

    /// [`decode`](Self::decode), for a reply that was kept until its client asked again. The free form makes sure that it is the reply that
    /// was given.
    ///
    /// # Errors
    /// When it is not, or cannot be read at all.
    fn decode_checked(from: Bytes) -> Result<Self, PayloadError> {
        Self::decode(from)
    }

    /// [`encode_checked`](Self::encode_checked) for a state machine that wants [names](StateMachine::NAMED_SINCE). A form of one's own has its own way to
    /// change, and is the same there.
    ///
    /// ```
    /// # use vsr_actor::{Payload, PayloadError, prelude::*};
    /// #[derive(Serialize, Deserialize)]
    /// struct Then { cents: u32 }
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct Now {
    ///     #[serde(default)]
    ///     note: String,
    ///     cents: u32,
    /// }
    ///
    /// let mut bytes = Vec::new();
    /// Then { cents: 7 }.encode_named(&mut bytes)?;
    /// let all = 0..bytes.len();
    /// assert_eq!(Now::decode_named(&bytes.into(), all)?.cents, 7);
    /// # Ok::<(), PayloadError>(())
    /// ```
    ///
    /// # Errors
    /// As [`encode_checked`](Self::encode_checked).
    fn encode_named(&self, into: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.encode_checked(into)
    }

    /// Reads what [`encode_named`](Self::encode_named) wrote, or, before the state machine wanted names, [`encode`](Self::encode).
    ///
    /// # Errors
    /// As [`decode`](Self::decode).
    fn decode_named(body: &Bytes, part: Range<usize>) -> Result<Self, PayloadError> {
        Self::decode_part(body, part)
    }

    /// What lies where in the bytes without names, a line for each place: a later program must have everything there.
    #[doc(hidden)]
    fn layout(name: &str) -> String {
        let _ = name;
        String::new()
    }

    /// Why operations could not be read back, as far as that can be known before there is one.
    #[doc(hidden)]
    fn unfit<const HAS_NAMES: bool>() -> Option<String> {
        None
    }
}

/// Bytes that are no value of the type they were decoded as.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("these bytes are no {wanted}: {why}")]
pub struct PayloadError {
    /// The type that was wanted.
    pub wanted: &'static str,
    /// What is wrong.
    pub why: String,
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Payload for T {
    #[inline]
    fn encode(&self, into: &mut Vec<u8>) {
        codec::encode(self, into);
    }

    #[inline]
    fn encode_checked(&self, into: &mut Vec<u8>) -> Result<(), PayloadError> {
        codec::encode_checked(self, into)
    }

    fn decode(from: Bytes) -> Result<Self, PayloadError> {
        codec::decode(&from)
    }

    fn decode_part(body: &Bytes, part: Range<usize>) -> Result<Self, PayloadError> {
        codec::decode(&body[part])
    }

    fn decode_checked(from: Bytes) -> Result<Self, PayloadError> {
        codec::decode_checked(&from)
    }

    fn encode_named(&self, into: &mut Vec<u8>) -> Result<(), PayloadError> {
        codec::encode_named(self, into)
    }

    fn decode_named(body: &Bytes, part: Range<usize>) -> Result<Self, PayloadError> {
        codec::decode_named(&body[part])
    }

    fn layout(name: &str) -> String {
        codec::layout::<T>(name)
    }

    fn unfit<const HAS_NAMES: bool>() -> Option<String> {
        codec::unfit_operation::<T, HAS_NAMES>()
    }
}

/// Bytes as they are, without serde and without a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Raw(pub Bytes);

impl Payload for Raw {
    fn encode(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.0);
    }

    fn decode(from: Bytes) -> Result<Self, PayloadError> {
        Ok(Self(from))
    }
}

/// A consistent view of the state, taken between two operations. It is written out on a thread of its own while the state changes.
pub struct Frozen(Box<WriteState>);

type WriteState = dyn FnOnce(&mut dyn io::Write) -> io::Result<()> + Send;

impl Frozen {
    /// A view that is written by calling `write` once.
    pub fn new(write: impl FnOnce(&mut dyn io::Write) -> io::Result<()> + Send + 'static) -> Self {
        Self(Box::new(write))
    }

    /// Writes the state.
    ///
    /// # Errors
    /// Those of `to`, and those of the user's code.
    pub fn write(self, to: &mut dyn io::Write) -> io::Result<()> {
        (self.0)(to)
    }
}

impl fmt::Debug for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Frozen")
    }
}

/// The state as bytes. Free for a type that is `Serialize + DeserializeOwned`, with the exceptions of [`Payload`]: one that could not be
/// restored gets no snapshot, and the log is kept. A type with a format of its own implements this and must not derive both serde traits.
///
/// The free one encodes the whole state in [`snapshot`](Self::snapshot), on the replica's task, which does nothing else meanwhile: no
/// heartbeat, no commit. A state that takes a good part of a heartbeat interval to encode should implement this trait itself and freeze
/// what it shares: keep its parts in `Arc`s, clone those in `snapshot`, write them out in the [`Frozen`], and change them with
/// `Arc::make_mut`, which copies a part only while a snapshot holds it.
///
/// It also reads the first snapshot back, and each in which a type takes a form that was not seen before, an enum a variant for example: on a
/// thread of its own, where the state is in memory a second time meanwhile.
///
/// A state may be larger than memory where the storage keeps it elsewhere ([`LogStorage::stage`](crate::LogStorage::stage)): what a
/// [`Frozen`] writes goes there as it comes, and `restore` reads it from there a part at a time. So write and read in parts, too. A write that
/// fails for lack of room is not the [`Frozen`]'s fault: pass the error on, and the snapshot is taken again later.
///
/// ```
/// use std::{io, sync::Arc};
/// use vsr_actor::{Frozen, Snapshot};
///
/// struct Book { text: Arc<String> }
///
/// impl Snapshot for Book {
///     fn snapshot(&self) -> Frozen {
///         let text = self.text.clone();
///         Frozen::new(move |to| to.write_all(text.as_bytes()))
///     }
///     fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
///         self.text = Arc::new(io::read_to_string(from)?);
///         Ok(())
///     }
///     fn digest(&self) -> Option<u128> {
///         Some(self.text.bytes().fold(0, |digest, byte| digest.wrapping_mul(0x1_0000_01b3) ^ u128::from(byte)))
///     }
/// }
///
/// let mut book = Book { text: Arc::new("once".into()) };
/// let frozen = book.snapshot();
/// Arc::make_mut(&mut book.text).push_str(" upon a time"); // the snapshot keeps what it froze
/// let mut bytes = Vec::new();
/// frozen.write(&mut bytes)?;
/// book.restore(&mut bytes.as_slice())?;
/// assert_eq!(*book.text, "once");
/// # Ok::<(), io::Error>(())
/// ```
pub trait Snapshot: Send + 'static {
    /// A view of the state as it is now. Called on the replica's task: it should cost next to nothing.
    fn snapshot(&self) -> Frozen;

    /// Takes over a state that [`snapshot`](Self::snapshot) wrote, in place: what is not state (handles, caches) may stay. The replica does
    /// nothing else meanwhile; a state of more than 64 KiB is restored on a thread of tokio's that may block, so that whoever shares the
    /// runtime goes on.
    ///
    /// # Errors
    /// When the bytes are not such a state; the replica then stops.
    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()>;

    /// [`snapshot`](Self::snapshot) for a state machine that wants [names](StateMachine::NAMED_SINCE). A form of one's own is the same there.
    ///
    /// ```
    /// # use vsr_actor::{doc_example::Counter, prelude::*};
    /// let (mut bytes, mut other) = (Vec::new(), Counter::default());
    /// Counter { total: 7 }.snapshot_named().write(&mut bytes)?;
    /// other.restore_named(&mut bytes.as_slice())?;
    /// assert_eq!(other.total, 7);
    /// # Ok::<(), std::io::Error>(())
    /// ```
    fn snapshot_named(&self) -> Frozen {
        self.snapshot()
    }

    /// [`restore`](Self::restore) for what [`snapshot_named`](Self::snapshot_named) wrote, or, before the state machine wanted names,
    /// [`snapshot`](Self::snapshot).
    ///
    /// # Errors
    /// As [`restore`](Self::restore).
    fn restore_named(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        self.restore(from)
    }

    /// As [`Payload::layout`].
    #[doc(hidden)]
    fn layout(name: &str) -> String
    where
        Self: Sized,
    {
        let _ = name;
        String::new()
    }

    /// As [`Payload::unfit`].
    #[doc(hidden)]
    fn unfit_state<const HAS_NAMES: bool>() -> Option<String>
    where
        Self: Sized,
    {
        None
    }

    /// A digest of the state: equal states must give equal digests. Replicas compare it every
    /// [`digest_interval_ops`](crate::ReplicatedLimits::digest_interval_ops), as they compare their replies: one that differs from a
    /// quorum stops with [`ReplicaError::Fenced`](crate::ReplicaError::Fenced), which names the first differing range of operations. Called on
    /// the replica's task. `None`: replicas are compared by their replies alone.
    fn digest(&self) -> Option<u128> {
        None
    }
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Snapshot for T {
    fn snapshot(&self) -> Frozen {
        let state = codec::WrittenState::of(self);
        Frozen::new(move |to| to.write_all(&state?.into_bytes::<T>()?))
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        *self = codec::restore(from)?;
        Ok(())
    }

    fn snapshot_named(&self) -> Frozen {
        let state = codec::WrittenState::named(self);
        Frozen::new(move |to| to.write_all(&state?.into_named_bytes::<T>()?))
    }

    fn restore_named(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        *self = codec::restore_named(from)?;
        Ok(())
    }

    fn layout(name: &str) -> String {
        codec::layout::<T>(name)
    }

    fn unfit_state<const HAS_NAMES: bool>() -> Option<String> {
        codec::unfit_state::<T, HAS_NAMES>()
    }
}
