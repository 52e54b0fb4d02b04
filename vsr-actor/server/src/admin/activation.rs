//! Activates a version at an operator's command.
//!
//! This is not a [`MemberChange`](crate::members::MemberChange), because applications flatten that into their
//! own commands, where a new name could clash with one of theirs.

use crate::{
    members::{MembersError, Roster},
    versions::Versions,
};
use vsr_actor::ChangeError;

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
            "version {version} is already active: nothing changed"
        )));
    }
    if version < now.version {
        return Err(MembersError::Refused(format!(
            "version {version} is lower than the active version {}, and a group cannot go back: deploy a \
             fixed binary, or restore a backup from before the upgrade",
            now.version
        )));
    }
    let Err(error) = roster.replica.change(now.change().version(version)).await else {
        return Ok("done\n".to_owned());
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
