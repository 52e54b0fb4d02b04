//! Runs the application's background tasks beside a replica.

use crate::{actors::effects::Stop, machine::App, replica::AnyReplica};
use tokio::task::JoinSet;

/// Runs the tasks and the effects until the replica stops, which aborts them.
///
/// # Errors
/// Returns the message of a task that panicked.
pub(crate) async fn run_tasks(
    app: &App,
    replica: &AnyReplica,
    stop_effects: Stop,
) -> Result<(), String> {
    let mut tasks: JoinSet<()> = app.tasks.iter().map(|task| task(replica)).collect();
    // Without effects, this drops the receiver, for which a shutdown waits.
    tasks.extend(app.effects.as_ref().map(move |effects| effects.start(replica, stop_effects)));
    loop {
        tokio::select! {
            biased;
            // The owner of the replica reports why it stopped.
            _ = replica.join() => return Ok(()),
            Some(ended) = tasks.join_next() => ended.map_err(|error| error.to_string())?,
        }
    }
}
