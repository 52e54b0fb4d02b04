//! `workflows check`: replays the workflows of a backup.

use crate::{
    Settings,
    actors::json,
    backup::input_path,
    command_line::{MakeEffects, with_effects},
    machine::App,
    process::{self, Level},
    program::print,
    settings::Layer,
};
use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};
use vsr_actor::actors::{ActorId, ActorTypes};

/// The most warnings that are printed for one type. Those about calls name their actors, so each workflow may have its own.
const WARNINGS_MAX: usize = 100;

pub(super) fn check<T: ActorTypes, const VERSION: u32, S: Layer>(
    app: &App,
    make: Option<&MakeEffects<S>>,
    own: S,
    file: PathBuf,
) -> ExitCode {
    let loaded = Settings::default().load_with(own, &app.program);
    let effects = match loaded.and_then(|(_, own)| with_effects(app.clone(), make, own)) {
        Ok(app) => app.effects.map(|task| task.effects).unwrap_or_default(),
        Err(error) => return process::fail(&app.program, &error),
    };

    process::run(&app.program, Level::WARN, async {
        let check =
            effects.check_backup::<T, VERSION>(input_path(&file), crate::progress::reporter())?;
        for (workflow, reason) in &check.stuck {
            print(&format!(
                "{} {}: {}\n",
                json::word(workflow.type_name()),
                json::word(workflow.key()),
                json::harmless(reason)
            ));
        }
        print_warnings(&check.warnings);
        if check.still_stuck > 0 {
            print(&format!(
                "stuck already, and not resumed by this binary: {}\n",
                check.still_stuck
            ));
        }

        let stuck = check.stuck.len();
        let all = check.replayed - check.still_stuck;
        if stuck > 0 {
            let verdict = format!(
                "{stuck} of {all} unfinished workflows would be stuck: do not deploy this binary"
            );
            return Err(verdict.into());
        }

        let share = match check.still_stuck {
            0 => "all".to_owned(),
            _ => format!("{all} of"),
        };
        print(&format!("this binary continues {share} {} unfinished workflows\n", check.replayed));
        Ok(())
    })
}

/// Prints each warning once, because the workflows of one type often share theirs.
fn print_warnings(warnings: &[(ActorId, String)]) {
    let mut types = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
    for (workflow, warning) in warnings {
        let keys = types.entry(workflow.type_name()).or_default();
        keys.entry(warning).or_default().push(workflow.key());
    }

    for (name, warnings) in types {
        let name = json::word(name);
        for (warning, keys) in warnings.iter().take(WARNINGS_MAX) {
            let others = if keys.len() > 1 {
                format!(" and {} more", keys.len() - 1)
            } else {
                String::new()
            };
            eprintln!(
                "warning: {name} {}{others}: {}",
                json::word(keys[0]),
                json::harmless(warning)
            );
        }
        if let Some(omitted @ 1..) = warnings.len().checked_sub(WARNINGS_MAX) {
            eprintln!("warning: {name} has {omitted} more warnings");
        }
    }
}
