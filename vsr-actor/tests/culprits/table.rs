//! Runs cells in parallel, and reports each on one line.

use crate::{fault::Bug, group::SupervisedGroup, scenario};
use std::{
    any::Any,
    env,
    io::{self, Write},
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::Mutex,
    thread,
    time::Instant,
};
use vsr_test_support::PATIENCE;

pub(crate) const ENDED_PER_CULPRIT_MAX: usize = 5;

/// A cell mostly waits for timeouts, so this may exceed the number of cores.
const PARALLEL_CELLS: usize = 3;

#[derive(Clone, Copy)]
pub(crate) struct Cell {
    pub(crate) bug: Bug,
    pub(crate) culprits: usize,
}

/// Runs the cells that `CELLS` selects, and returns their number. Panics at the end if any has failed.
pub(crate) fn run(cells: impl IntoIterator<Item = Cell>) -> usize {
    let filter = env::var("CELLS").unwrap_or_default();
    let cells: Vec<_> = cells.into_iter().filter(|cell| cell.name().contains(&filter)).collect();
    let queue = Mutex::new(cells.iter());
    let next_cell = || queue.lock().unwrap().next();

    let failed: Vec<_> = thread::scope(|scope| {
        let workers =
            [(); PARALLEL_CELLS].map(|()| scope.spawn(|| failures(std::iter::from_fn(next_cell))));
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });

    assert!(failed.is_empty(), "{} of {} cells have failed: {failed:?}", failed.len(), cells.len());
    cells.len()
}

fn failures<'a>(cells: impl Iterator<Item = &'a Cell>) -> Vec<String> {
    cells.filter(|cell| catch_unwind(|| cell.run_and_report()).is_err()).map(Cell::name).collect()
}

impl Cell {
    fn name(&self) -> String {
        format!("{}/{}", self.bug.name(), self.culprits)
    }

    fn run_and_report(self) {
        let began = Instant::now();
        let group = SupervisedGroup::start(Some(self.bug));
        let result = catch_unwind(AssertUnwindSafe(|| self.run(&group)));

        let seconds = began.elapsed().as_secs_f64();
        let verdict = match &result {
            Ok(()) => "ok".into(),
            Err(panic) => {
                format!("FAILED: {} (logs in {})", text_of(&**panic), group.directory().display())
            }
        };

        // Unlike `eprintln!`, this is not captured, so a long run shows its progress.
        let mut output = io::stderr();
        writeln!(output, "{:30} {:3} ended {seconds:5.1} s  {verdict}", self.name(), group.ended())
            .unwrap();

        // The directory is kept only if it is dropped during a panic.
        result.unwrap_or_else(|panic| resume_unwind(panic));
    }

    #[tokio::main(flavor = "current_thread")]
    async fn run(self, group: &SupervisedGroup) {
        let patience = if self.culprits == 1 { PATIENCE } else { 5 * PATIENCE };

        group
            .supervise(scenario::run(group, self), patience, ENDED_PER_CULPRIT_MAX * self.culprits)
            .await;
    }
}

fn text_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref().copied());
    text.and_then(|text| text.lines().next()).unwrap_or_default()
}
