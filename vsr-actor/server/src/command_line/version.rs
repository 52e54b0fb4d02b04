//! The flags `--version` and `-V`.

use crate::machine::App;
use clap::Command;

/// Adds the flags to the top level only, so that a subcommand can have a `--version` of its own.
pub(super) fn with_flags(line: Command, app: &App) -> Command {
    if app.program.version.is_none() && line.get_subcommands().any(is_version_flag) {
        return line;
    }

    // Scripts read the program's version, so the first line has nothing else.
    let program = app.program.version.unwrap_or("(unversioned)");
    let machine = app.machine.version();
    let library = env!("CARGO_PKG_VERSION");
    let text = format!("{program}\nstate machine version {machine}\nvsr-server {library}");

    // clap takes a static string, and a process builds its command line once.
    line.version(program).long_version(&*text.leak())
}

/// Returns whether the application has made one of the flags a command.
fn is_version_flag(command: &Command) -> bool {
    command.get_long_flag() == Some("version") || command.get_short_flag() == Some('V')
}

#[cfg(test)]
mod tests {
    use crate::{
        Server,
        command_line::{commands, parser},
    };
    use clap::{ArgMatches, Args};
    use std::process::ExitCode;
    use vsr_actor::actors::{Actors, doc_example::Account};

    type Bank = Server<Actors<Account, 7>>;

    fn bank() -> Bank {
        Server::new("bank", Actors::default)
    }

    fn parse(server: &Bank, line: &str) -> Result<ArgMatches, clap::Error> {
        let app = server.app();
        parser(&app, &commands(&server.serving, &server.commands))
            .try_get_matches_from(line.split(' '))
    }

    fn output(server: &Bank, line: &str) -> String {
        let exit = parse(server, line).expect_err("no command runs");
        assert_eq!(exit.exit_code(), 0, "{exit}");
        exit.to_string()
    }

    #[test]
    fn every_program_prints_its_versions() {
        let details =
            format!("state machine version 7\nvsr-server {}\n", env!("CARGO_PKG_VERSION"));
        assert_eq!(output(&bank(), "bank --version"), format!("bank (unversioned)\n{details}"));

        let versioned = bank().version("1.2.3");
        assert_eq!(output(&versioned, "bank --version"), format!("bank 1.2.3\n{details}"));
        assert_eq!(output(&versioned, "bank -V"), "bank 1.2.3\n");
    }

    #[test]
    fn a_subcommand_keeps_its_own_flag() {
        #[derive(Args)]
        struct Migrate {
            #[arg(long)]
            version: u32,
        }

        let server = bank().command("migrate", |_, _: Migrate| ExitCode::SUCCESS);
        let matches = parse(&server, "bank migrate --version 3").expect("the line is valid");
        let flags = matches.subcommand_matches("migrate").expect("the command is chosen");
        assert_eq!(flags.get_one::<u32>("version"), Some(&3));
    }

    #[test]
    fn a_program_can_answer_the_flag_itself() {
        #[derive(Args)]
        #[command(long_flag = "version")]
        struct About {}

        let server = bank().command("about", |_, _: About| ExitCode::SUCCESS);
        let matches = parse(&server, "bank --version").expect("the line is valid");
        assert_eq!(matches.subcommand_name(), Some("about"));
    }
}
