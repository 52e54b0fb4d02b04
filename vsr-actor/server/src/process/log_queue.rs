//! Passes log lines to a thread of their own, so that a reader that stalls holds up no replica.

use parking_lot::{Condvar, Mutex, MutexGuard};
use std::{
    io::{self, Write},
    mem,
    sync::Arc,
    thread,
    time::Duration,
};

/// Further lines are dropped while this much waits.
const BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct LogQueue {
    state: Mutex<State>,
    has_changed: Condvar,
}

#[derive(Default)]
struct State {
    waiting: Vec<u8>,
    /// The lines that the log has not been told of yet.
    dropped: u64,
    is_writing: bool,
}

impl State {
    fn report_dropped(&mut self) {
        if let count @ 1.. = mem::take(&mut self.dropped) {
            _ = writeln!(
                self.waiting,
                "warning: {count} log lines were dropped, because standard error was read too slowly"
            );
        }
    }
}

impl LogQueue {
    pub(super) fn start(mut output: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let source = queue.clone();
        thread::Builder::new().name("vsr-log".into()).spawn(move || {
            loop {
                // There is no other place to report an error.
                _ = output.write_all(&source.next_lines());
            }
        })?;
        Ok(queue)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn next_lines(&self) -> Vec<u8> {
        let mut state = self.lock();
        state.is_writing = false;
        self.has_changed.notify_all();

        self.has_changed.wait_while(&mut state, |state| state.waiting.is_empty());
        state.is_writing = true;
        state.report_dropped();
        mem::take(&mut state.waiting)
    }

    /// Adds a text even if the queue is full, and waits up to `patience` until all is written.
    pub(super) fn finish_with(&self, text: &str, patience: Duration) {
        let mut state = self.lock();
        state.report_dropped();
        state.waiting.extend_from_slice(text.as_bytes());
        self.has_changed.notify_all();

        let is_busy = |state: &mut State| state.is_writing || !state.waiting.is_empty();
        self.has_changed.wait_while_for(&mut state, is_busy, patience);
    }
}

/// The subscriber passes each line in one call.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.lock();
        if state.waiting.len() < BYTES_MAX {
            state.waiting.extend_from_slice(line);
            self.has_changed.notify_all();
        } else {
            state.dropped += 1;
            drop(state);
            metrics::counter!("vsr_log_lines_dropped_total").increment(1);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader};

    #[test]
    fn each_line_is_written_or_counted_and_the_last_error_is_kept() {
        const LINES: usize = 5000;

        let (reader, writer) = io::pipe().unwrap();
        let queue = LogQueue::start(writer).unwrap();
        for number in 0..LINES {
            (&*queue).write_all(format!("{number:1000}\n").as_bytes()).unwrap();
        }
        queue.finish_with("error: the end\n", Duration::ZERO);

        let lines = BufReader::new(reader).lines().map(Result::unwrap);
        let (warnings, written): (Vec<_>, Vec<_>) = lines
            .take_while(|line| line != "error: the end")
            .partition(|line| line.starts_with("warning"));
        let count_in =
            |warning: &String| warning.split(' ').nth(1).unwrap().parse::<usize>().unwrap();
        let dropped: usize = warnings.iter().map(count_in).sum();

        assert!(dropped > 0 && written.is_sorted());
        assert_eq!(written.len() + dropped, LINES);
    }
}
