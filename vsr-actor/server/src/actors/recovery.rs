//! The command `recovery`: says what a restore or a force has lost, and ends its holds.

use super::{
    client::{ask, write},
    json,
    protocol::{Answer, Outcome, Request},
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
    /// Ends the holds of effects and sagas, as `effects resume` and `workflows release` do together.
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
    lines.extend(held_types(stats));
    lines.extend(restore.archived.iter().flat_map(recorded));
    lines.push(match restore.unknown_since() {
        Some(time) => format!("Only your providers know what the lost group has sent them after {}.", exact(time)),
        None => "Effects and steps have waited for the archive, so it knows every request that a provider has received.".into(),
    });

    let steps = if is_held(stats) {
        [preparations(restore), vec![continuation(restore)]].concat()
    } else {
        Vec::new()
    };
    let steps: Vec<_> = steps.into_iter().chain(answers(stats, restore)).collect();
    lines.push(if steps.is_empty() { "\nNothing is left to do.".into() } else { numbered(&steps) });
    lines.join("\n") + "\n"
}

pub(super) async fn end_holds(system: &ActorSystem, stats: &Stats, is_confirmed: bool) -> Outcome {
    if !is_held(stats) {
        return Ok("nothing is held after a restore or a force\n".to_owned().into());
    }

    let is_prepared =
        stats.last_restore.as_ref().is_some_and(|restore| preparations(restore).is_empty());
    if !is_prepared && !is_confirmed {
        return Err("nothing was changed, because the group could repeat or contradict work that it has lost. Take the \
            steps that `recovery` lists first, and then add --yes"
            .into());
    }

    // A repeat after a failure between the two finds one of them still held.
    system.release_sagas().await?;
    if stats.effects_held_after_restore {
        system.resume_effects().await?;
    }

    let steps =
        stats.last_restore.as_ref().map(|restore| answers(stats, restore)).unwrap_or_default();
    let next = if steps.is_empty() { String::new() } else { numbered(&steps) + "\n" };
    Ok(format!("effects and sagas continue\n{next}").into())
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
        (false, false) => "Nothing is held because of a restore.".into(),
    }
}

/// An operator may have held these for another reason, and must not lose that hold without notice.
fn held_types(stats: &Stats) -> Option<String> {
    let names: Vec<_> = stats.held_effect_types.iter().map(|name| json::word(name)).collect();
    (stats.effects_held_after_restore && !names.is_empty()).then(|| {
        format!("An operator has also held the effects of type {}. `recovery continue` ends that hold too.", names.join(", "))
    })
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
        (archived.later_sagas, "saga", "began, and may have reached a provider. Each asks too."),
        (
            archived.harmless_sagas,
            "saga",
            "began, and reached no provider. A new start under such a key asks.",
        ),
    ];
    let findings = findings.into_iter().filter(|(number, ..)| *number > 0);
    let sagas = findings.map(|(number, noun, rest)| format!("- {} {rest}", count(number, noun)));
    let effects = archived.other_effects.iter().map(|(name, number)| {
        format!(
            "- {} of the type {} may have reached a provider. No question shows these.",
            count(*number, "request"),
            json::word(name)
        )
    });

    let heading = format!(
        "The archive goes on until {}. The changes of actors in that time are lost.",
        exact(archived.end_time)
    );
    [heading].into_iter().chain(sagas).chain(effects).collect()
}

/// Returns what an operator must do before the holds may end.
fn preparations(restore: &LastRestore) -> Vec<String> {
    let is_last = restore.archived.as_ref().is_some_and(|archived| archived.is_last);
    let exception = if is_last {
        " Skip this if the lost servers have stopped gracefully, with their whole log archived."
    } else {
        ""
    };
    let unknown = restore.unknown_since().map(|time| {
        format!(
            "Ask your providers for their requests since a little before {}. Run `workflows question TYPE KEY` for each \
             saga among them. For a child, question its parent. If a saga does not exist, start it again first, or settle its payments by hand.{exception}",
            exact(time)
        )
    });
    let with_effects =
        restore.archived.as_ref().filter(|archived| !archived.other_effects.is_empty());
    let unshown = with_effects.map(|Archived { archive, line, cut_op, .. }| {
        format!(
            "`archive effects --from {} --line {line} --after {cut_op}` lists the lost requests. A timer or a message may \
             request one of them again, with a new key. Look for those in `effects list`, and end them with `effects delete ID`.",
            json::harmless(&quoted(archive))
        )
    });
    unknown.into_iter().chain(unshown).collect()
}

fn continuation(restore: &LastRestore) -> String {
    let flag = if preparations(restore).is_empty() { "" } else { " --yes" };
    format!(
        "`recovery continue{flag}` ends the holds. Make sure that the lost group is off, and that this is no rehearsal."
    )
}

/// Returns what an operator must do about the sagas that ask.
fn answers(stats: &Stats, restore: &LastRestore) -> Vec<String> {
    let stuck: u64 = stats.workflows.values().map(|counts| counts.stuck).sum();
    let has_records = restore
        .archived
        .as_ref()
        .is_some_and(|archived| archived.continued_sagas + archived.later_sagas > 0);

    let catch_up = "Repeat the lost calls that the sagas rely on, such as deposits, but not their signals. Then \
        `workflows answer catch-up --status stuck --yes` lets each saga repeat what the archive has recorded, without its providers.";
    let attention = "`workflows attention` lists the workflows that still need an answer.";
    let steps = [(has_records && stuck > 0, catch_up), (stuck > 0, attention)];
    steps.into_iter().filter(|(applies, _)| *applies).map(|(_, step)| step.into()).collect()
}

fn numbered(steps: &[String]) -> String {
    let lines = steps.iter().zip(1..).map(|(step, number)| format!("\n{number}. {step}"));
    format!("\nNext:{}", lines.collect::<String>())
}

fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
