//! Lets a test decide the outcome of each file operation in its own directory.

mod calls;

use std::{
    cell::Cell,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Open,
    Create,
    Read,
    ReadAt,
    Write,
    Fsync,
    Rename,
    Remove,
}

impl Kind {
    pub(crate) const CHANGES: [Self; 4] = [Self::Create, Self::Write, Self::Rename, Self::Remove];

    pub(crate) fn is_read(self) -> bool {
        matches!(self, Self::Read | Self::ReadAt)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) kind: Kind,
    pub(crate) path: PathBuf,
    pub(crate) bytes: usize,
}

impl Operation {
    pub(crate) fn is_on_records(&self) -> bool {
        self.path.iter().any(|name| name == "actor-records")
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Verdict {
    Pass,
    Fail(i32),
    /// Transfers only half of the bytes.
    Shorten,
    /// Waits in real time, while other operations continue.
    Delay(Duration),
}

type Decide = Arc<Mutex<dyn FnMut(&Operation) -> Verdict + Send>>;

static RULES: Mutex<Vec<(PathBuf, Decide)>> = Mutex::new(Vec::new());

thread_local! {
    static IS_EXEMPT: Cell<bool> = const { Cell::new(false) };
}

/// Applies until it is dropped.
pub(crate) struct Rule(PathBuf);

impl Rule {
    /// Other operations in the directory wait while `decide` runs, so it can take a consistent copy.
    pub(crate) fn new(
        directory: &Path,
        decide: impl FnMut(&Operation) -> Verdict + Send + 'static,
    ) -> Self {
        let directory = directory.canonicalize().unwrap();
        RULES.lock().unwrap().push((directory.clone(), Arc::new(Mutex::new(decide))));
        Self(directory)
    }
}

impl Drop for Rule {
    fn drop(&mut self) {
        let removed =
            RULES.lock().unwrap().extract_if(.., |(directory, _)| *directory == self.0).next();
        // Outside the lock, because the closure may own files.
        drop(removed);
    }
}

/// Hides the test's own file operations from the rules.
pub(crate) fn exempt<T>(work: impl FnOnce() -> T) -> T {
    let was_exempt = IS_EXEMPT.replace(true);
    let result = work();
    IS_EXEMPT.set(was_exempt);
    result
}

fn rule_for(path: &Path) -> Option<Decide> {
    let rules = RULES.lock().unwrap();
    rules
        .iter()
        .find(|(directory, _)| path.starts_with(directory))
        .map(|(_, decide)| decide.clone())
}

/// Calls `perform` with the number of bytes to transfer, or returns the error code that the rule has chosen.
fn intercept<T>(
    kind: Kind,
    path: impl FnOnce() -> PathBuf,
    bytes: usize,
    perform: impl FnOnce(usize) -> T,
) -> Result<T, i32> {
    if IS_EXEMPT.get() {
        return Ok(perform(bytes));
    }
    let operation = Operation { kind, path: path(), bytes };
    let Some(rule) = rule_for(&operation.path) else { return Ok(perform(bytes)) };

    let mut decide = rule.lock().unwrap();
    match exempt(|| decide(&operation)) {
        Verdict::Pass => Ok(perform(bytes)),
        Verdict::Fail(code) => Err(code),
        Verdict::Shorten => Ok(perform(bytes.div_ceil(2))),
        Verdict::Delay(time) => {
            drop(decide);
            thread::sleep(time);
            Ok(perform(bytes))
        }
    }
}
