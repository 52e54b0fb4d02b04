//! Activates a version at an operator's command.
//!
//! This is not a [`MemberChange`](crate::members::MemberChange), because applications flatten that into their
//! own commands, where a new name could clash with one of theirs.

use super::WORK_SECONDS_MAX;
use crate::{
    AdminError,
    members::{MembersError, Roster},
    versions::Versions,
};
use std::time::Duration;
use tokio::time::timeout;
use vsr_actor::ChangeError;

/// A trial can take longer than the admin port works on one request.
const WAIT_MAX: Duration = Duration::from_secs(WORK_SECONDS_MAX as u64 - 5);

const DONE: &str = "done\n";
const ALREADY_ACTIVE: &str = "is already active";
const STILL_WAITING: &str = "is not active yet";

/// Parses a request such as `activate 2`. Returns `None` if it is another kind of request.
pub(crate) fn parse_activation(text: &str) -> Option<Result<u32, String>> {
    let invalid =
        || "the version is missing or not a number: send, for example, activate 2".to_owned();
    match text.split_whitespace().collect::<Vec<_>>()[..] {
        ["activate", version] => Some(version.parse().map_err(|_| invalid())),
        ["activate", ..] => Some(Err(invalid())),
        _ => None,
    }
}

/// Activates `version`, if the replica is the primary. Returns the line to print.
pub(crate) async fn activate(roster: &Roster, version: u32) -> Result<String, MembersError> {
    roster.check_primary()?;
    let now = roster.replica.members().now;
    // The library would report success in both cases, which an operator could mistake for a rollback.
    if version == now.version {
        return Err(MembersError::Refused(format!(
            "version {version} {ALREADY_ACTIVE}: nothing changed"
        )));
    }
    if version < now.version {
        return Err(MembersError::Refused(format!(
            "version {version} is lower than the active version {}, and a group cannot go back: deploy a \
             fixed binary, or restore a backup from before the upgrade",
            now.version
        )));
    }

    let error = match timeout(WAIT_MAX, roster.replica.change(now.change().version(version))).await
    {
        Ok(Ok(_)) => return Ok(DONE.to_owned()),
        Ok(Err(error)) => error,
        Err(_) => {
            return Err(MembersError::Refused(format!(
                "version {version} {STILL_WAITING}, and the trial of its migration may still be running: repeat the \
                 request to keep waiting"
            )));
        }
    };

    // The offers are read only now, because the attempt has made the primary ask for them.
    let newest = Versions::of(&roster.replica).newest();
    if matches!(error, ChangeError::OldBuild { .. }) && newest < version {
        return Err(MembersError::Refused(format!(
            "no member's binary offers version {version}, and the newest is {newest}: check the number, or \
             deploy the new binary first"
        )));
    }
    Err(error.into())
}

/// Repeats the `request` to activate `version` for as long as the primary waits for its trial.
pub(crate) async fn await_activation(
    version: u32,
    mut request: impl AsyncFnMut() -> Result<String, AdminError>,
) -> Result<String, AdminError> {
    let says = |answer: &Result<String, AdminError>, words: &str| {
        let Err(AdminError::Refused { reason, .. }) = answer else { return false };
        reason.starts_with(&format!("version {version} {words}"))
    };

    let mut answer = request().await;
    while says(&answer, STILL_WAITING) {
        answer = request().await;
        // The version has become active between two requests.
        if says(&answer, ALREADY_ACTIVE) {
            return Ok(DONE.to_owned());
        }
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn succeeds_after(refusals: &[&str]) -> bool {
        let mut refusals = refusals.iter();
        let request = async || {
            let Some(words) = refusals.next() else { return Ok(DONE.to_owned()) };
            let reason = format!("version 2 {words}");
            Err(AdminError::Refused { address: String::new(), reason, is_final: true })
        };
        await_activation(2, request).await.is_ok()
    }

    #[tokio::test]
    async fn the_command_outlasts_a_long_trial() {
        assert!(succeeds_after(&[STILL_WAITING, STILL_WAITING]).await);
        assert!(succeeds_after(&[STILL_WAITING, ALREADY_ACTIVE]).await);
        assert!(!succeeds_after(&[STILL_WAITING, "has failed its trial"]).await);
        assert!(!succeeds_after(&[ALREADY_ACTIVE]).await);
    }
}
