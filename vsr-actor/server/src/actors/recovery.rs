//! The command `recovery`: says what a restore or a force has lost, and ends its holds.

use super::{
    client::{ask, write},
    json,
    protocol::{Answer, Outcome, Request},
    table::count,
};
use crate::{
    AdminClient, Program,
    archive::{moment::exact, quoted},
    process::{self, Level},
};
use clap::{Args, Subcommand};
use std::process::ExitCode;
use vsr_actor::actors::{ActorSystem, Archived, LastRestore, Stats};

/// After a restore or a force, says where the data ends, what is held, what is known about the time since, and what to do.
///
/// If the replica requires an admin token, set VSR_ADMIN_TOKEN.
#[derive(Args)]
pub(super) struct RecoveryCommand {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    client: AdminClient,
}

#[derive(Subcommand)]
enum Action {
    /// Ends the holds of effects and sagas that the restore or the force has begun. Holds of single effects stay.
    ///
    /// Sagas that ask keep waiting for their answers. Never run it on a copy that can reach your real providers.
    Continue {
        /// Confirms that you have taken the earlier steps of the summary, if it lists any.
        #[arg(long)]
        yes: bool,
    },
}

pub(super) fn command(
    program: &Program,
    RecoveryCommand { action, client }: RecoveryCommand,
) -> ExitCode {
    let request = match action {
        None => Request::Recovery,
        Some(Action::Continue { yes }) => Request::Continue { is_confirmed: yes },
    };

    process::run(program, Level::WARN, async {
        let Answer { output, .. } = ask(program, &client, &request).await?;
        write(&program.message(&output))?;
        Ok(())
    })
}

pub(super) fn summary(stats: &Stats) -> String {
    let Some(restore) = &stats.last_restore else {
        return format!("This group knows of no restore or force.\n{}\n", holds(stats));
    };

    let mut lines = vec![data_end(restore), holds(stats)];
    lines.extend(restore.archived.iter().flat_map(recorded));
    lines.push(knowledge(restore));

    let steps = if is_held(stats) { steps_during_hold(restore) } else { Vec::new() };
    let steps: Vec<_> = steps.into_iter().chain(answers(stats, restore)).collect();
    lines.push(if steps.is_empty() { "\nNothing is left to do.".into() } else { numbered(&steps) });
    lines.join("\n") + "\n"
}

pub(super) async fn end_holds(system: &ActorSystem, stats: &Stats, is_confirmed: bool) -> Outcome {
    if !is_held(stats) {
        return Ok("nothing is held after a restore or a force\n".to_owned().into());
    }

    let is_prepared =
        stats.last_restore.as_ref().is_some_and(|restore| restore.unknown_since().is_none());
    if !is_prepared && !is_confirmed {
        return Err("nothing was changed, because the group could repeat or contradict work that it has lost. Take the \
            steps that `recovery` lists first, and then add --yes"
            .into());
    }

    system.end_restore_holds().await?;
    let stats = &system.stats().await?;

    let steps =
        stats.last_restore.as_ref().map(|restore| answers(stats, restore)).unwrap_or_default();
    let next = if steps.is_empty() { String::new() } else { numbered(&steps) + "\n" };
    let outcome = if stats.effects_held {
        "ended the holds of the restore"
    } else {
        "effects and sagas continue"
    };
    Ok(format!("{outcome}\n{next}").into())
}

fn is_held(stats: &Stats) -> bool {
    stats.effects_held_after_restore || stats.sagas_held
}

fn data_end(LastRestore { data_end, archived, .. }: &LastRestore) -> String {
    let place = archived.as_ref().map(|Archived { cut_op, line, archive, .. }| {
        format!(", with operation {cut_op} of line {line} in {}", json::harmless(archive))
    });
    format!("The restored data ends at {}{}.", exact(*data_end), place.unwrap_or_default())
}

fn holds(stats: &Stats) -> String {
    let effects = format!(
        "all effects and workflows, with {} pending",
        count(stats.pending_effects, "effect")
    );
    match (stats.effects_held_after_restore, stats.sagas_held) {
        (true, _) => format!("Held: {effects}."),
        (false, true) => "Held: all sagas.".into(),
        (false, false) => "No restore or force holds all effects or all sagas.".into(),
    }
}

fn knowledge(restore: &LastRestore) -> String {
    let archive_end =
        restore.archived.as_ref().map_or(restore.data_end, |archived| archived.end_time);
    match restore.unknown_since() {
        Some(time) => format!(
            "Only your providers know what the lost group has sent them after {}.",
            exact(time)
        ),
        None => format!(
            "Effects and steps have waited for the archive, so it knows every request that a provider has received. That \
             does not hold if any group has run on this data after {} without --archive-before-effects, or with another \
             archive. In that case, ask your providers, and run `workflows question` first.",
            exact(archive_end)
        ),
    }
}

/// Describes the part of the archive that the restore has left out.
fn recorded(archived: &Archived) -> Vec<String> {
    if archived.end_op <= archived.cut_op {
        return vec!["The archive has nothing later.".into()];
    }

    let findings = [
        (
            archived.continued_sagas,
            "saga",
            "of the restored data went on. Each asks before it acts.",
        ),
        (archived.later_sagas, "saga", "began, and may have dealt with a provider. Each asks too."),
        (
            archived.harmless_sagas,
            "saga",
            "began, and had no step and no signal. They are lost, and a new start under such a key asks.",
        ),
    ];
    let findings = findings.into_iter().filter(|(number, ..)| *number > 0);
    let sagas = findings.map(|(number, noun, rest)| format!("- {} {rest}", count(number, noun)));
    let effects = archived.other_effects.iter().map(|(name, number)| {
        format!(
            "- {} named {} may have reached a provider. No question shows these, so the restore has held that name.",
            count(*number, "request"),
            json::word(name)
        )
    });

    let heading = format!(
        "The archive ends at {}. The changes of actors between those two times are lost.",
        exact(archived.end_time)
    );
    [heading].into_iter().chain(sagas).chain(effects).collect()
}

fn steps_during_hold(restore: &LastRestore) -> Vec<String> {
    let is_last = restore.archived.as_ref().is_some_and(|archived| archived.is_last);
    let condition = if is_last {
        "Unless SIGTERM has stopped all lost servers, and none has logged that the archive lacks entries"
    } else {
        "First"
    };
    let questions = restore.unknown_since().map(|time| {
        format!(
            "{condition}, ask your providers for their requests since a little before {}. Run `workflows question TYPE KEY` for \
             each saga among them. For a child, question its parent. If a saga does not exist, start it again first, or \
             settle its payments by hand.",
            exact(time)
        )
    });

    let lost_calls = "Repeat the lost calls that the sagas rely on, such as deposits. The archive has their signals.";
    let lost_calls = has_records(restore).then(|| lost_calls.into());

    let (flag, assumption) = match questions {
        Some(_) => (" --yes", ""),
        None => ("", " that it has had --archive-before-effects until its end,"),
    };
    let end = format!(
        "`recovery continue{flag}` ends the holds. Make sure that the lost group is off,{assumption} and that this is no rehearsal."
    );
    questions.into_iter().chain(lost_calls).chain([end]).collect()
}

fn has_records(restore: &LastRestore) -> bool {
    restore
        .archived
        .as_ref()
        .is_some_and(|archived| archived.continued_sagas + archived.later_sagas > 0)
}

/// Returns what an operator must do about the sagas that ask.
fn answers(stats: &Stats, restore: &LastRestore) -> Vec<String> {
    let stuck: u64 = stats.workflows.values().map(|counts| counts.stuck).sum();

    let catch_up = "`workflows answer catch-up --status stuck --yes` lets each saga repeat what the archive has recorded. \
        Its steps are not sent again, but its calls are. Run the command again while it finds sagas that can catch up.";
    let attention = "`workflows attention` lists the workflows that still need an answer, once the others have caught up.";

    let steps = [(restore.archived.is_some() && stuck > 0, catch_up), (stuck > 0, attention)];
    let steps = steps.into_iter().filter(|(applies, _)| *applies).map(|(_, step)| step.into());
    let is_held_by_operator = stats.effects_held && !stats.effects_held_after_restore;
    let held = is_held_by_operator.then(|| {
        "An operator has held all effects and workflows. Nothing runs before `effects resume`, which also ends the holds \
         of single names.".into()
    });
    held.into_iter().chain(steps).chain(held_names(stats, restore)).collect()
}

/// Returns what an operator must do about the effects that are held by their names.
fn held_names(stats: &Stats, restore: &LastRestore) -> Option<String> {
    let names: Vec<_> = stats.held_effect_types.iter().map(|name| json::word(name)).collect();
    let names = (!names.is_empty()).then(|| names.join(", "))?;

    Some(match restore.archived.as_ref().filter(|archived| !archived.other_effects.is_empty()) {
        Some(Archived { archive, line, cut_op, .. }) => format!(
            "These effects stay held, because a timer or a repeated call may request a lost one again, with a new key: \
             {names}. Compare `effects list` with `archive effects --from {} --line {line} --after {cut_op}`, remove the \
             repeats with `effects delete ID`, and then run `effects resume`.",
            json::harmless(&quoted(archive))
        ),
        None if stats.has_format_8 || !stats.effects_held_after_restore => {
            format!(
                "An operator or an earlier restore has held these effects: {names}. Look for repeats in `effects list` \
                 before `effects resume`."
            )
        }
        None => format!(
            "An operator has also held these effects, and `recovery continue` ends that hold too: {names}."
        ),
    })
}

fn numbered(steps: &[String]) -> String {
    let lines = steps.iter().zip(1..).map(|(step, number)| format!("\n{number}. {step}"));
    format!("\nNext:{}", lines.collect::<String>())
}
