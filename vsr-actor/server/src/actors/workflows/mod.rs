//! The command `workflows`.

pub(super) mod discards;
pub(super) mod route;

use super::{
    commands::{Format, send, unquoted},
    json,
    route::Request as ActorRequest,
};
use crate::{
    AdminClient, Settings,
    backup::input_path,
    command_line::{Command, MakeEffects, with_effects},
    machine::App,
    process::{self, Level},
    program::print,
    settings::Layer,
};
use clap::{Args, Subcommand};
use route::{Change, Filter, Request};
use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};
use vsr_actor::actors::{Actor, ActorId, ActorTypes, VisitActor};

/// Lists, shows, cancels or retries workflows, or checks new code against a backup.
///
/// If the replica requires an admin token, set VSR_ADMIN_TOKEN.
#[derive(Args)]
struct WorkflowsCommand<S: Args> {
    #[command(subcommand)]
    action: Action<S>,
    #[command(flatten)]
    client: AdminClient,
}

#[derive(Subcommand)]
enum Action<S: Args> {
    /// Counts the workflows of each type by status, or lists those of one type.
    List {
        /// The name of a type of workflow.
        #[arg(value_name = "TYPE")]
        name: Option<String>,
        /// Lists only the workflows with this status.
        #[arg(long, requires = "name", value_parser = route::STATUSES)]
        status: Vec<String>,
        /// Lists only the unfinished workflows that started under this version or an earlier one.
        #[arg(long, requires = "name")]
        version: Option<u32>,
        /// Lists only the workflows that have passed their point of no return.
        #[arg(long, requires = "name")]
        committed: bool,
        /// Lists only the workflows that have ended without reading all their signals.
        #[arg(long, requires = "name")]
        unread: bool,
        #[command(flatten)]
        format: Format,
    },
    /// Prints the operations of one workflow, with their attempts and errors.
    Show {
        #[command(flatten)]
        workflow: One,
        #[command(flatten)]
        format: Format,
    },
    /// Asks a workflow to stop and to undo its work. Steps that have begun finish first, unless they make it stuck.
    Cancel(One),
    /// Continues a stuck workflow now, or runs its failed undo actions again.
    Retry {
        /// The name of the workflow's type.
        #[arg(value_name = "TYPE")]
        name: String,
        /// The workflow's key. Put -- before a key that starts with a hyphen.
        #[arg(required_unless_present = "all")]
        key: Option<String>,
        /// Reads KEY as a JSON string, such as '"line\nbreak"'.
        #[arg(long)]
        quoted: bool,
        /// Selects all workflows of the type that are stuck, or whose undo action has failed, unless they need a decision.
        #[arg(long, conflicts_with = "key")]
        all: bool,
    },
    /// Removes a workflow permanently, without running its undo actions.
    Delete(One),
    /// Replays the unfinished workflows of a backup with this binary's code, and fails if any would become stuck.
    ///
    /// It runs no step and needs no server.
    Check {
        /// The backup; `-` reads it from standard input.
        file: PathBuf,
        #[command(flatten)]
        own: S,
    },
}

#[derive(Args)]
#[command(about = None, long_about = None)]
struct One {
    /// The name of the workflow's type.
    #[arg(value_name = "TYPE")]
    name: String,
    /// The workflow's key. Put -- before a key that starts with a hyphen.
    key: String,
    /// Reads KEY as a JSON string, such as '"line\nbreak"'.
    #[arg(long)]
    quoted: bool,
}

/// Returns the command, unless no type in `T` is a workflow.
pub(super) fn command<T: ActorTypes, const VERSION: u32, S: Layer + 'static>(
    make: Option<MakeEffects<S>>,
) -> Option<Command> {
    struct HasWorkflow(bool);

    impl VisitActor for HasWorkflow {
        fn visit<A: Actor>(&mut self) {
            self.0 |= A::IS_WORKFLOW;
        }
    }

    let mut found = HasWorkflow(false);
    T::visit(&mut found);
    let command = Command::new("workflows", move |app, WorkflowsCommand::<S> { action, client }| {
        let change = |One { name, key, quoted }, change| {
            unquoted(key, quoted).map(|key| Request::Change { name, key, change })
        };
        let request = match action {
            Action::Check { file, own } => return check::<T, VERSION, S>(app, make.as_ref(), own, file),
            Action::List { name: None, format: Format { json }, .. } => Some(Request::Counts { json }),
            Action::List {
                name: Some(name),
                status,
                version,
                committed,
                unread,
                format: Format { json },
            } => Some(Request::List {
                name,
                after: None,
                filter: Filter { status, version, committed, unread },
                json,
            }),
            Action::Show { workflow: One { name, key, quoted }, format: Format { json } } => {
                unquoted(key, quoted).map(|key| Request::Show { name, key, json })
            }
            Action::Cancel(workflow) => change(workflow, Change::Cancel),
            Action::Delete(workflow) => change(workflow, Change::Delete),
            Action::Retry { name, key: Some(key), quoted, .. } => {
                change(One { name, key, quoted }, Change::Retry)
            }
            Action::Retry { name, key: None, .. } => Some(Request::RetryAll { name, after: None, count: 0 }),
        };
        request.map_or(ExitCode::from(2), |it| send(&app.program, &client, vec![ActorRequest::Workflows(it)]))
    });
    found.0.then_some(command)
}

fn check<T: ActorTypes, const VERSION: u32, S: Layer>(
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
        let check = effects.check_backup::<T, VERSION>(input_path(&file), crate::progress::reporter())?;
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
            print(&format!("stuck already, and not resumed by this binary: {}\n", check.still_stuck));
        }
        match (check.stuck.len(), check.replayed - check.still_stuck) {
            (0, all) => {
                print(&format!("this binary continues all {all} unfinished workflows\n"));
                Ok(())
            }
            (stuck, all) => Err(format!(
                "{stuck} of {all} unfinished workflows would be stuck: do not deploy this binary"
            )
            .into()),
        }
    })
}

/// Prints each warning once, because the workflows of one type often share theirs.
fn print_warnings(warnings: &[(ActorId, String)]) {
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    for (workflow, warning) in warnings {
        keys.entry((workflow.type_name(), warning)).or_default().push(workflow.key());
    }

    for ((name, warning), keys) in keys {
        let others = if keys.len() > 1 { format!(" and {} more", keys.len() - 1) } else { String::new() };
        eprintln!(
            "warning: {} {}{others}: {}",
            json::word(name),
            json::word(keys[0]),
            json::harmless(warning)
        );
    }
}
