//! The command line: a table of commands, of which the application can add or replace any.

mod run_replicas;
mod serving;
mod version;

pub(crate) use serving::{MakeEffects, Serving, with_effects, with_gateway_flags};

use crate::{
    AdminClient, AdminError, Program,
    admin::await_activation,
    archive::archive,
    backup,
    machine::App,
    members::{MemberChange, UNKNOWN_CHANGE},
    offline::{self, ArchiveRestore, ForceFlags, Restore},
    process::{self, Level, StopSignal},
    program::print,
    progress,
    serve::WRONG_SETTINGS,
    settings::{ArchiveSettings, NoSettings},
    top,
};
use clap::{ArgMatches, Args, Subcommand};
use std::{env, error::Error, ffi::OsString, path::PathBuf, process::ExitCode, sync::Arc};

type Handler = Arc<dyn Fn(&Arc<App>, &ArgMatches) -> ExitCode + Send + Sync>;
type Outcome = Result<(), Box<dyn Error>>;

/// A subcommand.
#[derive(Clone)]
pub(crate) struct Command {
    name: &'static str,
    flags: fn(clap::Command) -> clap::Command,
    run: Handler,
}

impl Command {
    pub(crate) fn new<A: Args>(
        name: &'static str,
        run: impl Fn(&Arc<App>, A) -> ExitCode + Send + Sync + 'static,
    ) -> Self {
        let run = move |app: &Arc<App>, matches: &ArgMatches| match A::from_arg_matches(matches) {
            Ok(flags) => run(app, flags),
            Err(error) => error.exit(),
        };
        Self { name, flags: A::augment_args, run: Arc::new(run) }
    }

    pub(crate) fn runs_replicas(&self) -> bool {
        ["dev", "serve"].contains(&self.name)
    }

    fn parser(&self) -> clap::Command {
        (self.flags)(clap::Command::new(self.name))
    }

    /// A command that logs only warnings.
    fn quiet<A: Args + 'static, F: Future<Output = Outcome> + 'static>(
        name: &'static str,
        run: fn(Arc<App>, A) -> F,
    ) -> Self {
        Self::new(name, move |app, flags| {
            let work: std::pin::Pin<Box<dyn Future<Output = Outcome>>> =
                Box::pin(run(app.clone(), flags));
            process::run(&app.program, Level::WARN, work)
        })
    }
}

/// Parses the arguments of this process, runs the command, and returns the exit code.
pub(crate) fn run(app: &Arc<App>, commands: &[Command]) -> ExitCode {
    let mut words: Vec<_> = env::args_os().collect();
    if app.demo.is_some() && words.len() == 1 {
        words.push("dev".into());
    }

    let matches = parser(app, commands).get_matches_from(words);
    let (command, flags) = chosen(commands, &matches);
    (command.run)(app, flags)
}

/// Runs an operator's command for an application with its own command line.
pub(crate) fn run_embedded(mut app: App, commands: &[Command], words: Vec<OsString>) -> ExitCode {
    let line = parser(&app, commands).no_binary_name(true).bin_name(app.program.before_commands());
    let matches = match line.try_get_matches_from(words) {
        Ok(matches) => matches,
        Err(error) => {
            _ = error.print();
            return if error.use_stderr() { WRONG_SETTINGS.into() } else { ExitCode::SUCCESS };
        }
    };

    let (command, flags) = chosen(commands, &matches);
    if let Some(embedded) = &mut app.program.embedded {
        embedded.unprefixed = long_names(&command.parser());
    }
    (command.run)(&Arc::new(app), flags)
}

/// Lists the commands as `--help` does.
pub(crate) fn summary(commands: &[Command]) -> String {
    let line = clap::Command::new("commands").subcommands(commands.iter().map(Command::parser));
    let mut line =
        line.disable_help_subcommand(true).help_template("Commands for operators:\n{subcommands}");
    line.render_help().to_string()
}

pub(crate) fn long_names(command: &clap::Command) -> Vec<String> {
    command.get_arguments().filter_map(|flag| flag.get_long().map(str::to_owned)).collect()
}

fn chosen<'a>(commands: &'a [Command], matches: &'a ArgMatches) -> (&'a Command, &'a ArgMatches) {
    let with_flags =
        |command: &'a Command| Some((command, matches.subcommand_matches(command.name)?));
    commands.iter().find_map(with_flags).expect("clap requires a subcommand")
}

/// Returns the built-in commands and the application's own, which replace those of the same name.
pub(crate) fn commands(serving: &Serving, own: &[Command]) -> Vec<Command> {
    let serve = Command::serve(serving.clone());
    let actual_serve = own.iter().rfind(|command| command.name == serve.name).unwrap_or(&serve);
    let restoring = if ArchiveSettings::are_in(&actual_serve.parser()) {
        vec![Command::quiet("restore", restore), Command::quiet("archive", archive)]
    } else {
        vec![Command::quiet("restore", restore_backup)]
    };

    let mut commands = vec![
        Command::dev::<NoSettings>(None),
        serve,
        Command::new("members", members),
        Command::quiet("top", top),
        Command::quiet("backup", backup),
        Command::quiet("verify", verify),
    ];
    commands.extend(restoring);
    commands.extend([Command::quiet("inspect", inspect), Command::quiet("force", force)]);

    for command in own.iter().cloned() {
        match commands.iter_mut().find(|known| known.name == command.name) {
            Some(known) => *known = command,
            None => commands.push(command),
        }
    }
    commands
}

fn parser(app: &App, commands: &[Command]) -> clap::Command {
    let subcommands = commands.iter().map(|command| {
        let mut parser = command.parser();
        if command.runs_replicas() {
            parser = with_gateway_flags(parser, app);
        }
        match &app.demo {
            Some(demo) if command.name == "dev" => demo.flags(parser),
            _ => parser,
        }
    });

    let Program { name, about, .. } = app.program;
    let line = clap::Command::new(name).subcommand_required(true).arg_required_else_help(true);
    let line = line.subcommands(subcommands).about(about.unwrap_or("A replicated service"));
    version::with_flags(line, app)
}

/// Lists or changes the members of a running group, or activates a version.
///
/// Changes go to the primary. --admin may list several admin ports, separated by commas, and the
/// command finds the primary among them. They must be on this machine, unless they have TLS and a
/// token. If the replicas require an admin token, set VSR_ADMIN_TOKEN.
///
/// A change prints `done` once a majority of the new members has adopted it. It is refused if the
/// group could not continue after it. If a failover interrupts it, check `members list` and repeat
/// it.
#[derive(Args)]
struct MembersCommand {
    #[command(subcommand)]
    action: MembersAction,
    #[command(flatten)]
    client: AdminClient,
}

#[derive(Subcommand)]
enum MembersAction {
    /// Lists the members with their versions, and the replicas that wait to join.
    ///
    /// It also shows each member's address and lag. Only the primary knows the lag of the others.
    List,
    #[command(flatten)]
    Change(MemberChange),
    /// Activates a version of the state machine. Older binaries cannot run in the group afterwards.
    Activate {
        /// A version that the binaries of all reachable members offer.
        version: u32,
    },
}

fn members(app: &Arc<App>, MembersCommand { action, client }: MembersCommand) -> ExitCode {
    // Advice names the command that the operator is using, even if the application has another way.
    let program = app.program.without_renaming();
    process::run(&program, Level::WARN, async {
        let spinner = progress::spinner("waiting for the group");
        let (mut failures, mut of_a_backup) = (Vec::new(), None);
        for address in client.addresses(&program)? {
            let client = client.at(address);
            let answer = match &action {
                MembersAction::List => client.read(&program, "/members").await,
                MembersAction::Change(change) => {
                    client.call(&program, "/members", change.to_string()).await
                }
                MembersAction::Activate { version } => {
                    let request = async || {
                        client.call(&program, "/members", format!("activate {version}")).await
                    };
                    await_activation(*version, request).await
                }
            };
            match answer {
                Ok(text) if text.contains(crate::versions::ASK_THE_PRIMARY) => {
                    _ = of_a_backup.get_or_insert(text)
                }
                Ok(text) => {
                    drop(spinner);
                    print(&text);
                    return Ok(());
                }
                Err(_) if of_a_backup.is_some() => {}
                // The change may have been made, and only the operator knows whether to repeat it.
                Err(error @ AdminError::NoAnswer { .. }) => return Err(error.into()),
                Err(error @ AdminError::Refused { is_final: true, .. }) => return Err(error.into()),
                Err(AdminError::Refused { address, reason, .. })
                    if reason.starts_with(UNKNOWN_CHANGE) =>
                {
                    failures.push(format!(
                        "{address}: its binary is too old for this command: upgrade it first"
                    ));
                }
                Err(error) => failures.push(error.to_string()),
            }
        }
        drop(spinner);
        of_a_backup.map(|text| print(&text)).ok_or_else(|| failures.join("\n       ").into())
    })
}

/// Shows the replicas, throughput, latency and recent events of a running group.
///
/// The primary has the most information about the other replicas.
#[derive(Args)]
struct TopCommand {
    #[command(flatten)]
    client: AdminClient,
    /// Prints the current state once and exits.
    #[arg(long)]
    once: bool,
}

async fn top(app: Arc<App>, TopCommand { client, once }: TopCommand) -> Outcome {
    let address = client.address(&app.program).await?;
    let mut stop = StopSignal::new()?;
    tokio::select! {
        ended = top::run(&address, &client.tls, once) => Ok(ended?),
        stopped = stop.received() => Ok(stopped?),
    }
}

/// Saves the state of a running group to a new file.
///
/// The group keeps serving clients. The replica must be on this machine, unless its admin port has TLS and a
/// token. If it requires an admin token, set VSR_ADMIN_TOKEN.
#[derive(Args)]
struct BackupCommand {
    /// The file to create; `-` streams the backup to standard output.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    #[command(flatten)]
    client: AdminClient,
}

async fn backup(app: Arc<App>, BackupCommand { to, client }: BackupCommand) -> Outcome {
    let address = client.address(&app.program).await?;
    let secret = app.program.admin_secret();
    let mut stop = StopSignal::new()?;
    let mut others = client.addresses(&app.program)?;
    others.retain(|other| *other != address && !backup::is_stream(&to));

    // A replica with damaged records is ready, but gives no backup. A pipe cannot start over.
    let fetch = async {
        let mut fetched = backup::fetch_with(&address, &client.tls, secret.as_deref(), &to).await;
        for other in &others {
            let Err(error) = &fetched else { break };
            tracing::warn!("{error}; trying {other}");
            fetched = backup::fetch_with(other, &client.tls, secret.as_deref(), &to).await;
        }
        fetched
    };

    let summary = tokio::select! {
        fetched = fetch => fetched?,
        // Dropping the future removes the partial file.
        _ = stop.received() => return Err("interrupted by a signal: there is no backup".into()),
    };
    if backup::is_stream(&to) {
        eprintln!("{}", app.program.message(&summary));
    } else {
        print(&format!("{summary}\n"));
    }
    Ok(())
}

/// Checks a backup file and prints a summary of its contents.
#[derive(Args)]
struct VerifyCommand {
    /// The backup; `-` reads it from standard input.
    file: PathBuf,
}

async fn verify(app: Arc<App>, VerifyCommand { file }: VerifyCommand) -> Outcome {
    print(&format!("{}\n", backup::verify(&*app.machine, &file)?));
    Ok(())
}

/// Creates a new group of one replica from an archive or a backup. The original group is not affected.
///
/// To restore a whole group in one step, start its servers with --restore-from instead.
#[derive(Args)]
struct RestoreCommand {
    #[command(flatten)]
    flags: Restore,
    #[command(flatten)]
    of_archive: ArchiveRestore,
}

async fn restore(app: Arc<App>, RestoreCommand { flags, of_archive }: RestoreCommand) -> Outcome {
    print(&format!("{}\n", offline::restore(&app, flags, of_archive).await?));
    Ok(())
}

/// Creates a new group of one replica from a backup. The original group is not affected.
#[derive(Args)]
struct RestoreBackupCommand {
    #[command(flatten)]
    flags: Restore,
}

/// Stands in for `restore` if the application's own `serve` writes no archive.
async fn restore_backup(
    app: Arc<App>,
    RestoreBackupCommand { flags }: RestoreBackupCommand,
) -> Outcome {
    restore(app, RestoreCommand { flags, of_archive: ArchiveRestore::default() }).await
}

/// Describes the data directory of a stopped replica, without changing it.
#[derive(Args)]
struct InspectCommand {
    /// The data directory.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
}

async fn inspect(_: Arc<App>, InspectCommand { data }: InspectCommand) -> Outcome {
    print(&offline::inspect(&data)?);
    Ok(())
}

/// Makes a surviving replica a group of one, after a majority is permanently lost.
///
/// With --from, creates a new group from a snapshot or a copy of a data directory instead.
#[derive(Args)]
struct ForceCommand {
    #[command(flatten)]
    flags: ForceFlags,
}

async fn force(app: Arc<App>, ForceCommand { flags }: ForceCommand) -> Outcome {
    print(&format!("{}\n", flags.run(&app).await?));
    Ok(())
}
