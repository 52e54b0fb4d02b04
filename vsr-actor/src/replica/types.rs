//! Types that are written without names, and changed so that a later program would read them as something else, are found before it reads anything.

use crate::{
    Payload, StateMachine, StorageError,
    codec::{MARK_BYTES, difference, is_named},
    replica::background::Job,
};
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
};
use vsr_core::{Entry, Origin, Restored, Snapshot};

/// Compares how operations and the state lie in their bytes with what an earlier program has noted, and notes it. Where all that is stored has names there is
/// nothing to compare. What an operator should know: it could not be noted.
///
/// # Errors
/// Something has another place now.
pub(crate) async fn check<M: StateMachine>(
    file: PathBuf,
    restored: &Restored,
) -> Result<Option<String>, StorageError> {
    let is_new = restored.record.is_none();
    let stored = M::NAMED_SINCE.map(|_| (restored.snapshot.clone(), restored.entries.clone()));
    // There may be many types and a long log, and the disk may be slow.
    let mut compared = Job::start(move || {
        if stored.is_some_and(|(snapshot, entries)| all_have_names(snapshot.as_deref(), &entries)) {
            let removed = fs::remove_file(&file).or_else(missing);
            return Ok(removed.err().map(|error| format!("cannot remove {}: {error}", file.display())));
        }
        // Replies may change: one that was kept is read by a client that asks again, and by nobody later.
        let now = M::Operation::layout("Operation") + &M::layout("State");
        let then = match fs::read_to_string(&file).or_else(missing) {
            Err(error) => return Ok(Some(format!("cannot read {}: {error}", file.display()))),
            Ok(then) => then,
        };
        if let Some(moved) = difference(&then, &now).filter(|_| !is_new) {
            return Err(StorageError::new(moved_error(&moved, &file)).for_a_person());
        }
        let noted = if then == now { Ok(()) } else { write(&file, &now) };
        Ok(noted.err().map(|error| format!("cannot write {}: {error}", file.display())))
    });
    compared.done().await;
    let given_up = || Err(StorageError::new("comparing types was given up"));
    compared.take().flatten().unwrap_or_else(given_up)
}

/// Why a state machine would lose what it is given: its operations or its state cannot be read back from their bytes. Replies reach who waits for them without
/// that.
pub(crate) fn unfit<M: StateMachine>() -> Option<String> {
    if const { M::NAMED_SINCE.is_some() } {
        M::Operation::unfit::<true>().or_else(M::unfit_state::<true>)
    } else {
        M::Operation::unfit::<false>().or_else(M::unfit_state::<false>)
    }
}

/// Whether a storage holds nothing of a state machine that was written without names.
fn all_have_names(snapshot: Option<&Snapshot>, entries: &[Entry]) -> bool {
    let has_names = |entry: &Entry| {
        let run = entry.run();
        let mut requests =
            (0..run.len()).filter(|index| matches!(run.origin(*index), Origin::Request { .. }));
        requests.all(|index| is_named(&run.body()[run.part(index)]))
    };
    let state = snapshot.map(|snapshot| snapshot.state().read(0, MARK_BYTES));
    // What cannot be read is told by whoever needs it.
    state.is_none_or(|state| state.is_ok_and(|first| is_named(&first))) && entries.iter().all(has_names)
}

/// A file that is not there is an empty one.
fn missing<T: Default>(error: io::Error) -> io::Result<T> {
    if error.kind() == io::ErrorKind::NotFound { Ok(T::default()) } else { Err(error) }
}

fn moved_error(moved: &str, file: &Path) -> String {
    format!(
        "the types of the state machine have changed, and what is stored would be read as something else: {moved}. Without names every field and variant \
         keeps its place: put new variants at the end, and see `StateMachine::NAMED_SINCE` for types that change. If nothing of it was ever stored, remove {}",
        file.display()
    )
}

/// Whole or not at all.
fn write(file: &Path, text: &str) -> io::Result<()> {
    let unfinished = file.with_extension("new");
    let mut new = fs::File::create(&unfinished)?;
    new.write_all(text.as_bytes())?;
    new.sync_all()?;
    fs::rename(unfinished, file)
}
