//! Runs the application's background tasks beside a replica.

use crate::{machine::App, replica::AnyReplica};
use tokio::task::JoinSet;

/// Runs the tasks until the replica stops, which aborts them.
///
/// # Errors
/// Returns the message of a task that panicked.
pub(crate) async fn run_tasks(app: &App, replica: &AnyReplica) -> Result<(), String> {
    let mut tasks: JoinSet<()> = app.tasks.iter().map(|task| task(replica)).collect();
    loop {
        tokio::select! {
            biased;
            // The owner of the replica reports why it stopped.
            _ = replica.join() => return Ok(()),
            Some(ended) = tasks.join_next() => ended.map_err(|error| error.to_string())?,
        }
    }
}
