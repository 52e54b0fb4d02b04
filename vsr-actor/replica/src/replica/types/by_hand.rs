//! Checks the state of a `VsrServer` whose hand-written `Snapshot` forwards to a serde value.
//!
//! Its type is only known from what `snapshot` returns and `restore` reads. It is checked while that is
//! always one and the same type. Anything else is a custom encoding, which may migrate between types on its
//! own.

use super::{Checked, TypeCheck};
use crate::{
    StorageError,
    codec::{Layout, StoredType},
};
use vsr_core::State;

impl TypeCheck {
    /// Stores the layout of a snapshot that this binary has written. `written` is the type that its `Frozen`
    /// named.
    pub(super) fn written_by_hand(
        &self,
        state: &State,
        written: Option<StoredType>,
    ) -> Result<(), StorageError> {
        let is_checked = {
            let checked = &mut *self.lock();
            if let Some(written) = written {
                checked.state.own.get_or_insert_with(|| (written, written.layout()));
            }
            let own = checked.state.own.as_ref().map(|(own, _)| *own);
            if written.is_none() && checked.state.stored.is_none() {
                return Ok(());
            }
            written.is_some() && own == written && !checked.has_custom_state
        };

        if is_checked {
            self.examine_state(state)?;
        }

        let mut checked = self.lock();
        if !is_checked || checked.state.conflict.is_some() {
            checked.give_up_state();
        }
        Ok(())
    }

    /// Checks a state after `restore` has read it as one value of the type `read`, and before the state
    /// machine is used.
    pub(crate) fn check_restored(
        &self,
        state: &State,
        read: StoredType,
    ) -> Result<(), StorageError> {
        {
            let checked = &mut *self.lock();
            if !checked.is_by_hand || checked.state.stored.as_ref().is_some_and(Layout::is_dynamic)
            {
                return Ok(());
            }
            if checked.state.stored.is_none() {
                checked.warn_of(Some(checked.state.name.to_owned()));
                return Ok(());
            }
            checked.state.own = Some((read, read.layout()));
        }
        self.check_own_state(state, true).map(|()| self.store_soon())
    }
}

impl Checked {
    /// Treats the state as a custom encoding from now on.
    pub(super) fn give_up_state(&mut self) {
        self.has_custom_state = true;
        (self.state.own, self.state.stored, self.state.conflict) =
            (None, Some(Layout::dynamic()), None);
    }
}
