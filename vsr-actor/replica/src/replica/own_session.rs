//! The session of a replica's callbacks and of `try_submit_to`, as the replica's task sees it. A server's role as the
//! primary has a second one, which counts as a part of it until the role ends.

use super::control::Control;
use crate::client::{SessionRef, source::FailedRequests};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

pub(crate) trait OwnSession: Send + Sync {
    /// Returns whether `session` is this session.
    fn is(&self, session: &SessionRef) -> bool;

    /// Returns whether all its requests are answered.
    fn is_idle(&self) -> bool;

    /// Makes `try_submit_to` fail. Callbacks can still submit, to finish the messages that were accepted.
    fn stop_accepting(&self);

    /// Fails its requests. The token is cancelled once the session has sent all earlier errors.
    fn close(&self) -> Option<(Option<FailedRequests>, CancellationToken)>;
}

/// Ends the session, and returns an error for each unanswered request.
pub(super) async fn close(
    session: &dyn OwnSession,
    commands: &mut mpsc::Receiver<Control>,
) -> Vec<FailedRequests> {
    session.stop_accepting();
    let Some((unanswered, has_reported)) = session.close() else { return Vec::new() };

    // The errors of requests that have just expired are still on their way.
    let mut errors = Vec::new();
    loop {
        let command = tokio::select! {
            biased;
            () = has_reported.cancelled() => commands.try_recv().ok(),
            command = commands.recv() => command,
        };
        match command {
            Some(Control::Fail(failed)) => errors.push(failed),
            // Dropping any other command tells its sender that the replica has stopped.
            Some(_) => {}
            None => break,
        }
    }

    errors.extend(unanswered);
    errors
}
