//! Tells the operator how far a group of actors has got from format 1 to format 2.
//!
//! In format 1 the log holds requests, which every replica executes again at each start. In format 2 it holds
//! the results of the handlers.

use super::Versions;

/// Returns nothing unless format 1 is known to be in use.
pub(super) fn next_steps(versions: &Versions) -> Vec<String> {
    if versions.logs_results {
        let Some(replaying) = versions.names(|it| it.replays) else { return Vec::new() };
        return vec![
            format!(
                "The group has format 2, but {replaying} would still replay format 1 after a restart."
            ),
            "Keep the handlers unchanged until `members list` calls the upgrade done.".to_owned(),
        ];
    }
    let state =
        "The group still has format 1, in which replicas replay the handlers: keep them unchanged.";
    let steps: &[&str] = if versions.newest() > versions.active {
        &[
            state,
            "It switches to format 2 with the new version, if every replica runs this library by then.",
        ]
    } else {
        &[
            state,
            "Once every replica runs this library, raise the version in `Actors<_, N>` and deploy again.",
            "The group switches to format 2 when that version becomes active.",
        ]
    };
    // Before the switch, every member with this library reports that it replays.
    let old = versions.names(|it| it.version.is_some() && !it.replays);
    let old = old.map(|old| format!("An older library still runs on {old}."));
    steps.iter().map(ToString::to_string).chain(old).collect()
}

/// Says whether the upgrade is done. Returns `None` while [`next_steps`] has a step.
pub(super) fn verdict(versions: &Versions) -> Option<String> {
    if !next_steps(versions).is_empty() {
        return None;
    }
    if !versions.is_complete {
        return Some(
            "The group has format 2. Only the primary knows whether a member still replays.".into(),
        );
    }
    // A member that was down at the switch is not listed as replaying, although it would.
    Some(match versions.names(|it| !it.heard || it.version < Some(versions.active)) {
        Some(unknown) => {
            format!("The group has format 2, but no report from {unknown} confirms it.")
        }
        None => "The actors have format 2 on all members, so handlers may change.".into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(versions: &Versions) -> String {
        next_steps(versions).into_iter().chain(verdict(versions)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_report_for_a_group_with_format_1_names_the_next_step() {
        let old =
            |members| text(&Versions { logs_results: false, ..Versions::example(1, members) });
        assert!(old("1r 1r 1r").ends_with("when that version becomes active."));
        assert!(!old("2r 2r 1r").contains("raise"), "the version has been raised");
        assert!(old("1r 1 -").ends_with("An older library still runs on R1."));
    }

    #[test]
    fn the_upgrade_is_done_only_if_the_primary_knows_that_no_member_replays() {
        for (members, expected) in [
            ("2 2 2", "The actors have format 2 on all members"),
            ("2 2r 2", "The group has format 2, but R1 would still replay format 1"),
            ("2 2 2s", "The group has format 2, but no report from R2"),
            ("2 - 1", "The group has format 2, but no report from R1, R2"),
        ] {
            let text = text(&Versions::example(2, members));
            assert!(text.starts_with(expected), "{members}: {text}");
        }
        assert!(
            !text(&Versions { is_complete: false, ..Versions::example(2, "2 2 2") })
                .contains("on all members")
        );
    }
}
