//! How the state of a state machine is written and restored.

use crate::codec::{self, StoredType};
use serde::{Serialize, de::DeserializeOwned};
use std::{fmt, io};

/// A consistent view of the state, taken between two operations. It is written out on a thread of its own while the state changes.
pub struct Frozen {
    write: Box<WriteState>,
    /// The serde type that is written without names. It reveals the state of an actor that forwards `snapshot` to a field by hand.
    pub(crate) stored_type: Option<StoredType>,
}

type WriteState = dyn FnOnce(&mut dyn io::Write) -> io::Result<()> + Send;

impl Frozen {
    /// A view that is written by calling `write` once.
    pub fn new(write: impl FnOnce(&mut dyn io::Write) -> io::Result<()> + Send + 'static) -> Self {
        Self { write: Box::new(write), stored_type: None }
    }

    /// Writes the state.
    ///
    /// # Errors
    /// Those of `to`, and those of the user's code.
    pub fn write(self, to: &mut dyn io::Write) -> io::Result<()> {
        (self.write)(to)
    }
}

impl fmt::Debug for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Frozen")
    }
}

/// The state as bytes. Free for a type that is `Serialize + DeserializeOwned`, with the exceptions of [`Payload`](crate::Payload): one that could not be
/// restored gets no snapshot, and the log is kept. A type with a format of its own implements this and must not derive both serde traits.
/// An actor that keeps its replicated state in one field uses [`delegate_snapshot!`](crate::delegate_snapshot).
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
    /// nothing else meanwhile; a state of more than 64 KiB is restored on a thread of tokio's that may block, so that other tasks on the
    /// runtime continue.
    ///
    /// # Errors
    /// When the bytes are not such a state; the replica then stops.
    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()>;

    /// [`snapshot`](Self::snapshot) for a state machine that wants [names](crate::StateMachine::NAMED_SINCE). A form of one's own is the same there.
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

    #[doc(hidden)]
    #[deprecated(note = "it is no longer called: use `delegate_snapshot!`")]
    fn layout(_name: &str) -> String
    where
        Self: Sized,
    {
        String::new()
    }

    /// As `Payload::operation_type`.
    #[doc(hidden)]
    fn state_type() -> Option<StoredType>
    where
        Self: Sized,
    {
        None
    }

    /// As `Payload::unfit`.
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
        let frozen = Frozen::new(move |to| to.write_all(&state?.into_bytes::<T>()?));
        Frozen { stored_type: Self::state_type(), ..frozen }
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

    fn state_type() -> Option<StoredType> {
        Some(StoredType::state::<T>())
    }

    fn unfit_state<const HAS_NAMES: bool>() -> Option<String> {
        codec::unfit_state::<T, HAS_NAMES>()
    }
}

/// Implements all of [`Snapshot`] by forwarding to the field that holds the replicated state.
///
/// The other fields stay local to each replica. Unlike a hand-written `snapshot` and `restore`, this also forwards
/// [named encoding](crate::StateMachine::NAMED_SINCE), the digest and the type checks. Snapshots that hand-written methods forwarded to the
/// same field can still be restored.
///
/// `after_restore` names an optional function that is called with `&mut self` after the state was replaced.
///
/// ```
/// use vsr_actor::prelude::*;
///
/// #[derive(Default)]
/// struct Cache {
///     entries: Vec<String>, // replicated
///     bytes: usize,         // derived from it
/// }
///
/// impl Snapshot for Cache {
///     delegate_snapshot!(entries, after_restore = Self::count);
/// }
///
/// impl Cache {
///     fn count(&mut self) {
///         self.bytes = self.entries.iter().map(String::len).sum();
///     }
/// }
///
/// let (mut bytes, mut other) = (Vec::new(), Cache::default());
/// Cache { entries: vec!["abc".into()], bytes: 3 }.snapshot().write(&mut bytes)?;
/// other.restore(&mut bytes.as_slice())?;
/// assert_eq!(other.bytes, 3);
/// # Ok::<(), std::io::Error>(())
/// ```
#[macro_export]
macro_rules! delegate_snapshot {
    ($field:tt $(, after_restore = $after:expr)? $(,)?) => {
        fn snapshot(&self) -> $crate::Frozen {
            $crate::Snapshot::snapshot(&self.$field)
        }

        fn snapshot_named(&self) -> $crate::Frozen {
            $crate::Snapshot::snapshot_named(&self.$field)
        }

        fn restore(&mut self, from: &mut dyn ::std::io::Read) -> ::std::io::Result<()> {
            $crate::Snapshot::restore(&mut self.$field, from)?;
            $($after(self);)?
            ::std::result::Result::Ok(())
        }

        fn restore_named(&mut self, from: &mut dyn ::std::io::Read) -> ::std::io::Result<()> {
            $crate::Snapshot::restore_named(&mut self.$field, from)?;
            $($after(self);)?
            ::std::result::Result::Ok(())
        }

        fn digest(&self) -> ::std::option::Option<u128> {
            $crate::Snapshot::digest(&self.$field)
        }

        fn state_type() -> ::std::option::Option<$crate::encoding::StoredType> {
            $crate::encoding::state_type_of(|this: &Self| &this.$field)
        }

        fn unfit_state<const HAS_NAMES: bool>() -> ::std::option::Option<::std::string::String> {
            $crate::encoding::unfit_state_of::<HAS_NAMES, _, _>(|this: &Self| &this.$field)
        }
    };
}
