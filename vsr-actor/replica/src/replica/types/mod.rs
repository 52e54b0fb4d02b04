//! Stops a binary from reading unnamed data with types that have changed.
//!
//! Each replica keeps a [`Description`] of the layouts that its data was written with. It is compared with
//! the binary's types at the start, and [travels](exchange) to replicas that fetch data, into backups, and
//! into forced groups. Where a layout cannot be found without real values, operations and snapshots are
//! examined before they are used, until the layout is complete.

mod by_hand;
pub(crate) mod exchange;
mod file;

use crate::{
    Payload, Persisted, StateMachine, StorageError,
    codec::{Description, Layout, MARK_BYTES, StoredType, is_named},
};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::{ops::Range, sync::Arc};
use vsr_core::{Entry, Origin, ReplicaId, State};

/// The type check of one replica. Clones share it, because snapshots are written and restored on other
/// threads.
#[derive(Clone)]
pub(crate) struct TypeCheck(Arc<Shared>);

struct Shared {
    checked: Mutex<Checked>,
    /// Locked during a write, and before `checked`.
    file: Mutex<Option<file::TypesFile>>,
}

struct Checked {
    operation: Tracked,
    state: Tracked,
    named_since: Option<u32>,
    /// Whether `Snapshot` is written by hand, and whether that has turned out to be more than forwarding: see
    /// [`by_hand`].
    is_by_hand: bool,
    has_custom_state: bool,
    /// The digest of the last state that passed, so that the start does not decode it twice.
    checked_state: Option<u128>,
    has_file: bool,
    /// A thread is writing the file, and the description has changed since it last looked.
    is_storing: bool,
    has_changed: bool,
    /// Where warnings go while a replica runs.
    persisted: Option<Persisted>,
    warnings: Vec<String>,
}

/// The operation type or the state type.
struct Tracked {
    name: &'static str,
    /// The binary's type, and what is known of its layout. `None` for a custom encoding.
    own: Option<(StoredType, Layout)>,
    stored: Option<Layout>,
    /// Why the binary must not read or write unnamed values. With named encoding, there may never be any.
    conflict: Option<String>,
}

impl Tracked {
    fn new(name: &'static str, own: Option<StoredType>) -> Self {
        Self { name, own: own.map(|own| (own, own.layout())), stored: None, conflict: None }
    }

    /// Returns the type and its layout if values must be decoded to compare it, and whether a value that
    /// fails to decode shows a change.
    fn needs_values(&self) -> Option<(StoredType, Layout, bool)> {
        let (own, layout) = self.own.as_ref()?;
        let compared = self
            .stored
            .as_ref()
            .map(|stored| layout.compare(stored, self.name))
            .transpose()
            .ok()?;
        let is_in_doubt = compared
            .is_some_and(|compared| compared.has_unmatched || compared.undescribed.is_some());
        (is_in_doubt || !layout.is_complete()).then(|| (*own, layout.clone(), is_in_doubt))
    }

    /// Compares the layouts, and stores the binary's if they agree. Returns a place that could not be
    /// compared.
    fn reconcile(&mut self) -> Option<String> {
        let (_, own) = self.own.as_ref().filter(|_| self.conflict.is_none())?;
        let Some(stored) = &self.stored else {
            self.stored = Some(own.clone());
            return Some(self.name.to_owned());
        };
        let compared =
            own.compare(stored, self.name).map_err(|why| self.conflict = Some(why)).ok()?;
        self.stored = Some(own.completed(stored, &compared));
        compared.undescribed
    }

    /// Compares with the layout of another replica, and adds the places that only that one knows.
    fn merge(&mut self, theirs: Layout, adopts: bool) {
        let Some(stored) = &self.stored else {
            self.stored = Some(theirs);
            return;
        };
        match stored.compare(&theirs, self.name) {
            Ok(compared) => self.stored = Some(stored.completed(&theirs, &compared)),
            Err(why) => {
                self.conflict.get_or_insert(why);
                if adopts {
                    self.stored = Some(theirs);
                }
            }
        }
    }
}

impl TypeCheck {
    pub(crate) fn new<M: StateMachine>() -> Self {
        let checked = Mutex::new(Checked {
            operation: Tracked::new("Operation", M::Operation::operation_type()),
            state: Tracked::new("State", M::state_type()),
            named_since: M::NAMED_SINCE,
            is_by_hand: M::state_type().is_none(),
            has_custom_state: false,
            checked_state: None,
            has_file: false,
            is_storing: false,
            has_changed: false,
            persisted: None,
            warnings: Vec::new(),
        });
        Self(Arc::new(Shared { checked, file: Mutex::default() }))
    }

    fn lock(&self) -> MutexGuard<'_, Checked> {
        // User code runs under the lock only where its panics are caught.
        self.0.checked.lock()
    }

    /// Sends warnings to the observers of a replica.
    pub(crate) fn warn_through(&self, persisted: Persisted) {
        self.lock().persisted = Some(persisted);
    }

    /// Checks the data that `stored` describes, before any of it is used. `version` is the group's, and
    /// `None` for a new replica.
    ///
    /// # Errors
    /// The types have changed.
    pub(crate) fn check_stored(
        &self,
        stored: Description,
        state: Option<&State>,
        entries: &[Entry],
        version: Option<u32>,
    ) -> Result<(), StorageError> {
        let named_since = {
            let checked = &mut *self.lock();
            checked.operation.stored = stored.operation;
            checked.state.stored = stored.state;
            checked.named_since
        };

        let all = entries.iter().flat_map(|entry| operations(entry, 0..entry.len()));
        let mut unnamed = all.filter(|bytes| named_since.is_none() || !is_named(bytes)).peekable();
        let has_operations = unnamed.peek().is_some();
        let undescribed = self.examine(|checked| &mut checked.operation, unnamed.map(Ok))?;
        self.lock().warn_of(undescribed.filter(|_| has_operations));

        if let Some(state) = state {
            self.check_state(state)?;
        }

        let mut checked = self.lock();
        checked.state.reconcile();
        let writes_unnamed =
            named_since.is_none_or(|since| version.is_some_and(|version| version < since));
        let operation =
            checked.operation.conflict.as_ref().filter(|_| has_operations || writes_unnamed);
        operation
            .or(checked.state.conflict.as_ref().filter(|_| writes_unnamed))
            .map_or(Ok(()), |why| Err(changed(why)))
    }

    /// Decodes `values` if the comparison needs them, and compares. Returns a place that could not be
    /// compared.
    fn examine(
        &self,
        which: fn(&mut Checked) -> &mut Tracked,
        values: impl Iterator<Item = Result<Bytes, StorageError>>,
    ) -> Result<Option<String>, StorageError> {
        let needed = which(&mut self.lock()).needs_values();

        // The lock is not held while decoding, because a large state would block the replica's task.
        if let Some((own, mut layout, is_in_doubt)) = needed {
            let mut failure = None;
            for value in values {
                failure =
                    failure.or(own.record(&value?, &mut layout).err().filter(|_| is_in_doubt));
            }

            let mut checked = self.lock();
            let tracked = which(&mut checked);
            tracked.own = Some((own, layout));
            let moved = tracked.own.as_ref().zip(tracked.stored.as_ref());
            let moved =
                moved.and_then(|((_, own), stored)| own.compare(stored, tracked.name).err());
            let failure =
                failure.map(|why| format!("a stored `{}` cannot be decoded ({why})", tracked.name));
            tracked.conflict = tracked.conflict.take().or(moved).or(failure);
        }

        Ok(which(&mut self.lock()).reconcile())
    }

    /// Returns whether operations must go through [`check_operations`](Self::check_operations).
    pub(crate) fn watches_operations(&self) -> bool {
        let Tracked { own, conflict, .. } = &self.lock().operation;
        own.as_ref().is_some_and(|(_, layout)| conflict.is_some() || !layout.is_complete())
    }

    /// Checks operations before they are applied. Returns whether the description has grown.
    pub(crate) fn check_operations(
        &self,
        entry: &Entry,
        range: Range<usize>,
    ) -> Result<bool, StorageError> {
        let mut guard = self.lock();
        let checked = &mut *guard;
        let may_be_named = checked.named_since.is_some();
        let mut has_grown = false;

        for bytes in operations(entry, range).filter(|bytes| !may_be_named || !is_named(bytes)) {
            let Some((own, layout)) = &mut checked.operation.own else { break };
            let revision = layout.revision();
            // An operation that cannot be decoded poisons the replica when it is applied.
            drop(own.record(&bytes, layout));
            if layout.revision() != revision {
                checked.operation.reconcile();
                has_grown = true;
            }
            if let Some(why) = &checked.operation.conflict {
                return Err(changed(why));
            }
        }

        drop(guard);
        if has_grown {
            self.store_soon();
        }
        Ok(has_grown)
    }

    /// Checks a state that is about to be restored.
    pub(crate) fn check_state(&self, state: &State) -> Result<(), StorageError> {
        if self.lock().is_by_hand || self.is_named(state)? {
            Ok(())
        } else {
            self.check_own_state(state, true).map(|()| self.store_soon())
        }
    }

    /// Stores the layout of a snapshot that this binary has written. `written` is the type that its `Frozen`
    /// named.
    pub(crate) fn check_written(
        &self,
        state: &State,
        written: Option<StoredType>,
    ) -> Result<(), StorageError> {
        if self.is_named(state)? {
            Ok(())
        } else if self.lock().is_by_hand {
            self.written_by_hand(state, written).and_then(|()| self.store())
        } else {
            self.check_own_state(state, false).and_then(|()| self.store())
        }
    }

    fn is_named(&self, state: &State) -> Result<bool, StorageError> {
        let may_be_named = self.lock().named_since.is_some();
        Ok(may_be_named && is_named(&read(state, MARK_BYTES)?))
    }

    fn examine_state(&self, state: &State) -> Result<Option<String>, StorageError> {
        self.examine(|checked| &mut checked.state, std::iter::once_with(|| read(state, usize::MAX)))
    }

    /// Checks an unnamed state against the known type. It `is_foreign` if another process may have written
    /// it.
    fn check_own_state(&self, state: &State, is_foreign: bool) -> Result<(), StorageError> {
        if self.lock().checked_state == Some(state.digest()) {
            return Ok(());
        }
        let undescribed = self.examine_state(state)?;
        let mut checked = self.lock();
        if let Some(why) = &checked.state.conflict {
            return Err(changed(why));
        }
        checked.warn_of(undescribed.filter(|_| is_foreign));
        checked.checked_state = Some(state.digest());
        Ok(())
    }

    /// Compares with the description of the replica that data comes from. A replica that has no data yet
    /// `adopts` that description.
    ///
    /// # Errors
    /// That replica's data would be read as something else.
    pub(crate) fn check_peer(
        &self,
        peer: ReplicaId,
        theirs: Description,
        adopts: bool,
    ) -> Result<(), StorageError> {
        let mut guard = self.lock();
        let checked = &mut *guard;
        let before = checked.description().encode();

        if checked.is_by_hand && theirs.state.as_ref().is_some_and(Layout::is_dynamic) {
            checked.give_up_state();
        }
        for (tracked, theirs) in
            [(&mut checked.operation, theirs.operation), (&mut checked.state, theirs.state)]
        {
            if let Some(theirs) = theirs {
                tracked.merge(theirs, adopts && checked.named_since.is_some());
            }
        }
        checked.checked_state = None;

        let has_changed = checked.description().encode() != before;
        let result = match checked.operation.conflict.as_ref().or(checked.state.conflict.as_ref()) {
            Some(why) if checked.named_since.is_none() => {
                Err(changed(&format!("compared with {peer}, {why}")))
            }
            _ => Ok(()),
        };

        drop(guard);
        if has_changed {
            self.store_soon();
        }
        result
    }

    pub(crate) fn description(&self) -> Description {
        self.lock().description()
    }

    /// Like [`check_written`](Self::check_written), and returns the description to store in a backup. It is
    /// empty for a custom or named encoding.
    pub(crate) fn describe_backup(
        &self,
        state: &State,
        written: Option<StoredType>,
    ) -> Result<Vec<u8>, StorageError> {
        self.check_written(state, written)?;
        let state =
            self.description().state.filter(|layout| written.is_some() && !layout.is_dynamic());
        Ok(state
            .map(|state| Description { operation: None, state: Some(state) }.encode())
            .unwrap_or_default())
    }

    /// Logs a warning, once.
    pub(crate) fn warn(&self, warning: String) {
        self.lock().warn(warning);
    }
}

impl Checked {
    fn description(&self) -> Description {
        Description { operation: self.operation.stored.clone(), state: self.state.stored.clone() }
    }

    fn warn_of(&mut self, undescribed: Option<String>) {
        if let Some(place) = undescribed {
            self.warn(format!(
                "cannot check that `{place}` is unchanged, because its layout was not stored with the data. It is read with the types of this binary"
            ));
        }
    }

    fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            match &self.persisted {
                Some(persisted) => persisted.note(&warning),
                None => crate::observe::warn_offline(&warning),
            }
            self.warnings.push(warning);
        }
    }
}

fn read(state: &State, bytes_max: usize) -> Result<Bytes, StorageError> {
    let failed = |error| StorageError::new(format!("cannot read the state of a snapshot: {error}"));
    state.read(0, bytes_max).map_err(failed)
}

/// Returns the operations in a part of an entry that the state machine receives.
fn operations(entry: &Entry, range: Range<usize>) -> impl Iterator<Item = Bytes> {
    let requests = range.filter(|index| matches!(entry.origin(*index), Origin::Request { .. }));
    requests.map(|index| entry.operation(index))
}

fn changed(why: &str) -> StorageError {
    StorageError::new(format!(
        "the types of the state machine have changed, and stored data would be misread: {why}. Run a \
         binary with the previous types. Without names, every field and variant must keep its position and \
         type; see `StateMachine::NAMED_SINCE` for types that change. If no such value was ever stored, \
         stop all replicas and remove the file `types` from their directories"
    ))
    .for_a_person()
}

/// Returns why the operations or the state of `M` could not be decoded again. Replies reach their callers
/// without being decoded.
pub(crate) fn unfit<M: StateMachine>() -> Option<String> {
    if const { M::NAMED_SINCE.is_some() } {
        M::Operation::unfit::<true>().or_else(M::unfit_state::<true>)
    } else {
        M::Operation::unfit::<false>().or_else(M::unfit_state::<false>)
    }
}
