//! What a cluster's builder does with the closures that it is given.

use crate::common::Journal;
use std::sync::mpsc;
use vsr_replica::Cluster;

/// Reports its name when it is dropped.
struct Captured(&'static str, mpsc::Sender<&'static str>);

impl Drop for Captured {
    fn drop(&mut self) {
        self.1.send(self.0).expect("the test is listening");
    }
}

#[test]
fn an_unused_builder_drops_its_factory_before_its_transport() {
    let (report, dropped) = mpsc::channel();
    let in_factory = Captured("factory", report.clone());
    let in_transport = Captured("transport", report);

    let builder = Cluster::builder(3, move || {
        let _keep = &in_factory;
        Journal::default()
    });
    drop(builder.transport(move |_, transport| {
        let _keep = &in_transport;
        transport
    }));

    assert_eq!(dropped.try_iter().collect::<Vec<_>>(), ["factory", "transport"]);
}
