//! Repeats a phase with each fault at each of its operations.

use super::store::{Image, KEYS, Store};
use crate::{
    disk::{Kind, Rule, Verdict},
    faults::{Fault, Point, Trace},
};
use std::sync::mpsc;

pub(super) struct Phase {
    /// Runs once, without faults.
    pub(super) prepare: fn(&mut Store),
    /// Whether the records are opened before the faults begin.
    pub(super) is_started: bool,
    pub(super) work: fn(&mut Store),
    pub(super) kinds: &'static [Kind],
}

impl Phase {
    pub(super) fn sweep(&self, sample: usize) {
        let empty = Image::default();
        let mut original = Store::new(&empty);
        (self.prepare)(&mut original);

        let (image, mut store) = self.fork(&original);
        let trace = Trace::start(&image.directory, |_| true);
        (self.work)(&mut store);

        for point in trace.points(self.kinds, sample) {
            Fault::all_at(point).for_each(|fault| self.fail_at(&original, point, fault));

            // A crash at any other operation leaves the same files as one at the next change.
            if Kind::CHANGES.contains(&point.kind) {
                self.crash_at(&original, point);
            }
        }
    }

    fn fork(&self, original: &Store) -> (Image, Store) {
        let image = original.image();
        let mut store = Store::new(&image);
        if self.is_started {
            store.start();
        }
        (image, store)
    }

    fn fail_at(&self, original: &Store, point: Point, fault: Fault) {
        let (image, mut store) = self.fork(original);
        let mut injection = fault.inject(&image.directory, |_| true, point);
        (self.work)(&mut store);
        assert!(injection.end(), "the operation was not reached");

        check_work_continues(&mut store);
        if let Some(crashed) = store.after_error.get() {
            restart(crashed).check_all();
        }
    }

    fn crash_at(&self, original: &Store, mut point: Point) {
        let (image, mut store) = self.fork(original);
        let (sender, crashes) = mpsc::channel();
        let directory = image.directory.to_path_buf();
        let log = store.log.clone();

        let _rule = Rule::new(&image.directory, move |operation| {
            if point.is_reached_by(operation) {
                println!("crashing at {operation:?}");
                _ = sender.send(Image::take(&directory, &log));
            }
            Verdict::Pass
        });
        (self.work)(&mut store);

        let crashed = crashes.try_recv().expect("the operation was reached");
        check_work_continues(&mut restart(&crashed));
    }
}

fn restart(image: &Image) -> Store {
    let mut store = Store::new(image);
    store.start();
    store
}

fn check_work_continues(store: &mut Store) {
    store.check_all();

    store.commit([0, KEYS - 1].into_iter());
    store.finish_rewrite();
    store.merge();

    store.start();
    store.check_all();
}
