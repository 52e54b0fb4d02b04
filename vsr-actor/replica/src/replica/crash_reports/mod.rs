//! Shares what the [guard](crate::guard) knows of crashes. Each replica would otherwise have to find a culprit by
//! crashing several times itself.

mod on_task;

use super::{background::Job, replay::program_id};
use crate::{
    Config,
    guard::{Culprits, Guard},
    storage::{RUNNING_FILE, types_file},
    util::clock::is_paused,
};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};
use vsr_core::{Message, ReplicaId, Time};

/// A report is repeated, because messages can be lost.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct CrashReports {
    culprits: Arc<Culprits>,
    /// When each replica gets the next report.
    due: BTreeMap<ReplicaId, Time>,
}

impl CrashReports {
    /// Keeps the guard's file beside `types_file`, until this is dropped.
    pub(super) async fn open(
        guard: &Guard,
        types_file: Option<PathBuf>,
        machine: &'static str,
    ) -> Self {
        let reports = Self { culprits: guard.culprits.clone(), due: BTreeMap::new() };
        let Some(types_file) = types_file.filter(|_| !is_paused()) else { return reports };

        let culprits = guard.culprits.clone();
        let path = types_file::beside(&types_file, RUNNING_FILE);
        let mut opening = Job::start(move || culprits.open(&path, program_id(machine)));
        opening.done().await;
        if let Some(Some(Err(error))) = opening.take() {
            tracing::warn!(
                target: "vsr::actors", %error,
                "cannot create the file `{RUNNING_FILE}`, so this replica cannot tell which code ends its process"
            );
        }
        reports
    }

    /// Takes the reports out of `messages`.
    pub(super) fn receive(&self, messages: &mut Vec<Message>, config: &Config) {
        messages.retain(|message| {
            let is_own_group = (message.cluster, message.group) == (config.cluster, config.group);
            let report = message.as_crash_report().filter(|_| is_own_group);
            report.inspect(|report| self.culprits.take_report(report)).is_none()
        });
    }
}

impl Drop for CrashReports {
    fn drop(&mut self) {
        self.culprits.close();
    }
}
