//! Shows that a command is still working.

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use std::{
    io::{self, Write},
    time::Duration,
};

/// Shows a spinner with the elapsed time until it is dropped, for work whose size is not known in advance.
pub(crate) fn spinner(activity: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {msg} ({elapsed})").expect("a template");
    let bar = ProgressBar::new_spinner().with_style(style).with_message(activity);
    let bar = bar.with_finish(ProgressFinish::AndClear);
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}

/// Shows a bar for a transfer of `total` bytes.
pub(crate) fn bytes(total: u64) -> ProgressBar {
    let template = "{wide_bar} {bytes} of {total_bytes}, {bytes_per_sec}";
    ProgressBar::new(total).with_style(ProgressStyle::with_template(template).expect("a template"))
}

/// Returns a function that takes the bytes that are done and their total, and shows a bar until it is dropped.
pub(crate) fn reporter() -> impl FnMut(u64, u64) {
    let bar = bytes(0).with_finish(ProgressFinish::AndClear);
    move |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    }
}

/// Returns a function that takes the number of further items that are done. Without a terminal it prints lines, so that
/// the log of an interrupted script says how far it has got.
pub(crate) fn items(total: usize) -> impl Fn(usize) {
    let style = ProgressStyle::with_template("{wide_bar} {pos} of {len}").expect("a template");
    let bar =
        ProgressBar::new(total as u64).with_style(style).with_finish(ProgressFinish::AndClear);
    move |count| {
        bar.inc(count as u64);
        if bar.is_hidden() {
            _ = writeln!(io::stderr(), "{} of {total}", bar.position());
        }
    }
}
