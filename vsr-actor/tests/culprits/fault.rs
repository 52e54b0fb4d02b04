//! The bugs that a replica process can have.

use std::{fs::File, hint::black_box, io::Write, path::Path, sync::OnceLock, thread};

/// The bug strikes only while this file exists in the group's directory.
pub(crate) const CAUSE_FILE: &str = "cause";

/// Has a line with the culprit's key for each time that the bug has struck.
pub(crate) const STRIKES_FILE: &str = "strikes";

/// The prefix of every culprit's key.
pub(crate) const CULPRIT: &str = "culprit";

/// Set only in replica processes, so that callers can use the same types safely.
pub(crate) static BUG: OnceLock<Bug> = OnceLock::new();

/// A place that runs application code.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Place {
    Call,
    Timer,
    Message,
    Query,
    IndexInCall,
    IndexPass,
    UpgradeInCall,
    UpgradeInRead,
    Default,
    Drop,
    SerializeState,
    DeserializeState,
    DeserializeMessage,
    Effect,
    IntoMessage,
    WorkflowCode,
    WorkflowStep,
}

impl Place {
    const ALL: &[Self] = &[
        Self::Call,
        Self::Timer,
        Self::Message,
        Self::Query,
        Self::IndexInCall,
        Self::IndexPass,
        Self::UpgradeInCall,
        Self::UpgradeInRead,
        Self::Default,
        Self::Drop,
        Self::SerializeState,
        Self::DeserializeState,
        Self::DeserializeMessage,
        Self::Effect,
        Self::IntoMessage,
        Self::WorkflowCode,
        Self::WorkflowStep,
    ];

    pub(crate) fn has_bug(self) -> bool {
        BUG.get().is_some_and(|bug| bug.place == self)
    }

    /// Misbehaves if the bug is in this place, `key` is a culprit's, and the cause is present.
    pub(crate) fn run(self, key: &str) {
        if !self.has_bug() || !key.starts_with(CULPRIT) || !Path::new(CAUSE_FILE).exists() {
            return;
        }

        // The key stays out of the log and the panic, where only the library may name the culprit.
        let mut strikes = File::options().create(true).append(true).open(STRIKES_FILE).unwrap();
        strikes.write_all(format!("{key}\n").as_bytes()).unwrap();
        drop(strikes);

        BUG.get().unwrap().fault.strike();
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Panic,
    Hang,
    Overflow,
}

impl Fault {
    pub(crate) fn strike(self) {
        match self {
            Self::Panic => panic!("a planted bug"),
            Self::Hang => loop {
                thread::park();
            },
            Self::Overflow => recurse(),
        }
    }
}

fn recurse() {
    let frame = [0_u8; 1024];
    if black_box(true) {
        recurse();
    }

    // Using the frame after the call keeps the optimiser from turning the recursion into a loop.
    black_box(&frame);
}

#[derive(Clone, Copy)]
pub(crate) struct Bug {
    pub(crate) place: Place,
    pub(crate) fault: Fault,
}

impl Bug {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let faults = [Fault::Panic, Fault::Hang, Fault::Overflow];
        Place::ALL.iter().flat_map(move |&place| faults.map(|fault| Self { place, fault }))
    }

    pub(crate) fn name(self) -> String {
        format!("{:?}/{:?}", self.place, self.fault)
    }
}

/// Returns the key of a culprit.
pub(crate) fn culprit(number: usize) -> String {
    format!("{CULPRIT}-{number:02}")
}

pub(crate) fn is_thread_of_handlers() -> bool {
    std::thread::current().name() == Some("vsr-handlers")
}

/// Whether a primary has called `upgrade`. A bug that struck before that would only keep its version from becoming active.
pub(crate) fn has_passed_trial() -> bool {
    let mark = std::path::Path::new("upgraded");
    if is_thread_of_handlers() {
        std::fs::write(mark, "").unwrap();
    }
    mark.exists()
}
