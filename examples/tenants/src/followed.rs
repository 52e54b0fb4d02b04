//! Values that follow their files while the process runs.
//!
//! It polls and compares contents, because Kubernetes updates a mount by swapping a symbolic link.

use std::{sync::Arc, thread, time::Duration};
use tokio::sync::watch;

/// The time between two reads. A change takes effect within two of these.
const INTERVAL: Duration = Duration::from_millis(500);

/// The files that one value is made from.
pub(crate) trait Source: Send + 'static {
    type Contents: PartialEq + Send;
    type Value: Send + Sync;

    /// What the log calls the value.
    const NAME: &str;

    fn read(&self) -> Result<Self::Contents, String>;

    fn parse(&self, contents: &Self::Contents) -> Result<Self::Value, String>;

    /// Describes a new value for the log.
    fn describe(&self, value: &Self::Value) -> String;
}

/// The latest valid value of a [`Source`]. Clones share it.
pub(crate) struct Followed<T>(watch::Receiver<Arc<T>>);

impl<T> Followed<T> {
    /// Returns a value that never changes.
    pub(crate) fn fixed(value: T) -> Self {
        Self(watch::channel(Arc::new(value)).1)
    }

    pub(crate) fn current(&self) -> Arc<T> {
        self.0.borrow().clone()
    }
}

impl<T> Clone for Followed<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// Reads the value once. It blocks for at least one interval.
pub(crate) fn load<S: Source>(source: &S) -> Result<S::Value, String> {
    source.parse(&read_settled(source)?)
}

/// Reads the value as [`load`] does, and keeps it up to date until its last clone is dropped.
pub(crate) fn follow<S: Source>(source: S) -> Result<Followed<S::Value>, String> {
    let contents = read_settled(&source)?;
    let (sender, receiver) = watch::channel(Arc::new(source.parse(&contents)?));
    let follower = Follower { source, sender, handled: Ok(contents), fault: None };

    // It has its own thread, because reads block, and `serve` has no runtime yet.
    let started = thread::Builder::new().name(S::NAME.into()).spawn(|| follower.run());
    started.map_err(|error| format!("cannot start a thread for the {}: {error}", S::NAME))?;
    Ok(Followed(receiver))
}

/// Reads until two consecutive reads agree.
///
/// A file that is being rewritten in place can be incomplete and still parse. A table would then lack
/// some tenants, and the transfers to them would be refunded.
fn read_settled<S: Source>(source: &S) -> Result<S::Contents, String> {
    let mut previous = source.read();
    loop {
        thread::sleep(INTERVAL);

        let latest = source.read();
        if latest == previous {
            return latest;
        }
        previous = latest;
    }
}

struct Follower<S: Source> {
    source: S,
    sender: watch::Sender<Arc<S::Value>>,
    /// The last settled read, whether it was accepted or not.
    handled: Result<S::Contents, String>,
    /// Why that read was refused.
    fault: Option<String>,
}

impl<S: Source> Follower<S> {
    fn run(mut self) {
        while !self.sender.is_closed() {
            let settled = read_settled(&self.source);
            if settled != self.handled {
                self.handled = settled;
                self.reload();
            }
        }
    }

    fn reload(&mut self) {
        let contents = self.handled.as_ref().map_err(String::clone);

        match contents.and_then(|contents| self.source.parse(contents)) {
            Ok(value) => self.accept(value),
            Err(fault) => self.refuse(fault),
        }
    }

    fn accept(&mut self, value: S::Value) {
        let description = self.source.describe(&value);
        self.sender.send_replace(Arc::new(value));
        self.fault = None;

        // This comes last, because an operator who sees it relies on the new value.
        tracing::info!("the {} has changed: {description}", S::NAME);
    }

    fn refuse(&mut self, fault: String) {
        if self.fault.as_ref() != Some(&fault) {
            tracing::warn!("the previous {} stays in use until you correct this: {fault}", S::NAME);
        }
        self.fault = Some(fault);
    }
}
