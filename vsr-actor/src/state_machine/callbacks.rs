//! What a user implements.

use crate::{
    Snapshot,
    codec::{self, PayloadError, StoredType},
    util::random::mix,
};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::ops::Range;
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

    /// The version from which operations, replies and the state are encoded with the names of their fields and variants. Use `Some(0)` for
    /// any state machine that is stored on disk.
    ///
    /// With names, a type may gain a variant or a `#[serde(default)]` field, lose a field, or change their order. Without names, a replica
    /// refuses data that was written with other types. Named encoding takes about twice the bytes and two to three times as long. Data from
    /// before this version stays readable. Types with a custom encoding are not affected.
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
/// An operation or a state may be nested 1000 levels deep with names, and 4000 without. Each struct, variant with data, tuple, list and map is a level.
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

    #[doc(hidden)]
    #[deprecated(note = "it is no longer called")]
    fn layout(_name: &str) -> String {
        String::new()
    }

    /// Returns the serde type behind the unnamed encoding, for the check for changed types.
    #[doc(hidden)]
    fn operation_type() -> Option<StoredType> {
        None
    }

    /// Returns a checksum of the named encoding of sample values, for the comparison of replies.
    #[doc(hidden)]
    fn named_schema() -> u64 {
        0
    }

    /// Why operations could not be read back, as far as that can be known before there is one.
    #[doc(hidden)]
    fn unfit<const HAS_NAMES: bool>() -> Option<String> {
        None
    }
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

    fn operation_type() -> Option<StoredType> {
        Some(StoredType::operation::<T>())
    }

    fn named_schema() -> u64 {
        codec::named_schema::<T>()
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
