//! Converts failed requests into Redis error replies.
//!
//! Clients retry after CLUSTERDOWN, LOADING and TRYAGAIN, so these codes are used only for requests that were
//! not executed (rule P8). An unknown outcome is reported as such, and the connection stays open, because
//! clients also retry after a disconnect.

use vsr_actor::{Outcome, RequestError};

/// Returns the error code and the whole reply. `loading` means that the local replica is not ready yet.
pub(super) fn text(error: &RequestError, loading: bool) -> (&'static str, String) {
    match (error.outcome(), error) {
        (Outcome::NotExecuted, RequestError::Overloaded { .. } | RequestError::Behind { .. }) => {
            ("TRYAGAIN", format!("TRYAGAIN {error}"))
        }
        (Outcome::NotExecuted, RequestError::NoPrimary { .. }) if loading => {
            ("LOADING", format!("LOADING this replica is not ready yet: {error}"))
        }
        (Outcome::NotExecuted, RequestError::NoPrimary { .. } | RequestError::Stopped { .. }) => {
            ("CLUSTERDOWN", format!("CLUSTERDOWN {error}"))
        }
        (Outcome::NotExecuted, _) => ("ERR", format!("ERR {error}; it was not executed")),
        (Outcome::Unknown, _) => ("UNKNOWNOUTCOME", format!("ERR UNKNOWNOUTCOME {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use vsr_actor::RequestId;

    #[test]
    fn error_replies_advise_a_retry_only_if_the_request_was_not_executed() {
        let waited = Duration::from_secs(1);
        let cases = [
            (RequestError::NoPrimary { waited, hint: None }, "CLUSTERDOWN "),
            (RequestError::Overloaded { waited }, "TRYAGAIN "),
            (RequestError::Behind { waited, hint: None }, "TRYAGAIN "),
            (RequestError::Stopped { outcome: Outcome::NotExecuted }, "CLUSTERDOWN "),
            (RequestError::Stopped { outcome: Outcome::Unknown }, "ERR UNKNOWNOUTCOME "),
            (
                RequestError::Deadline { waited, request: RequestId::default() },
                "ERR UNKNOWNOUTCOME ",
            ),
            (RequestError::SessionEvicted, "ERR UNKNOWNOUTCOME "),
            (RequestError::ReplyGone, "ERR UNKNOWNOUTCOME "),
            (RequestError::TooLarge { bytes: 2, bytes_max: 1 }, "ERR the operation has 2 bytes"),
        ];
        for (error, start) in cases {
            let (word, message) = text(&error, false);
            assert!(message.starts_with(start), "{message}");
            assert!(message.split(' ').take(2).any(|it| it == word), "{word}: {message}");
            // What may have been executed stays unknown, whatever the replica is doing.
            let start =
                if matches!(error, RequestError::NoPrimary { .. }) { "LOADING " } else { start };
            let (_, message) = text(&error, true);
            assert!(message.starts_with(start), "{message}");
        }
    }
}
