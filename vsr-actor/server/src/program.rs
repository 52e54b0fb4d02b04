//! How an application presents itself to its operator: its name, and the wording of its messages.

use crate::replica::{AnyReplica, BoxFuture};
use std::{
    env,
    error::Error,
    io::{self, Write as _},
};
use vsr_actor::{ErrorChain, actors::Stats};

/// Messages name these commands in backticks and without the binary, whose name only [`Program`] knows.
const COMMANDS: [&str; 10] = [
    "dev", "serve", "members", "backup", "verify", "restore", "archive", "inspect", "force", "top",
];

/// The commands that only a server with actors has.
const ACTOR_COMMANDS: [&str; 6] =
    ["actors", "dead-letters", "effects", "export", "recovery", "workflows"];

/// Tells the operator what to do about effects after a restore or a force.
pub(crate) const HELD: &str = "Effects are held after a restore or a force, because the original group may \
    have run them. `recovery` says what to do before `recovery continue` or `effects resume` ends that. An effect repeats \
    its idempotency key. Do not discard one that has arrived: its actor would take it for failed.";

/// Reads the numbers of the actors from a replica's own state, which needs no quorum.
pub(crate) type ReadStats = fn(&AnyReplica) -> BoxFuture<'static, Option<Stats>>;

/// The environment variable from which commands take the admin token.
pub(crate) const TOKEN_VARIABLE: &str = "VSR_ADMIN_TOKEN";

/// Library settings, their flags, and the unit to append to their values in a message.
const FLAGS: &[(&str, &str, &str)] = &[
    ("client.deadline", "--deadline", ""),
    ("handler_timeout", "--handler-timeout", ""),
    ("heartbeat_interval", "--heartbeat-interval", ""),
    ("heartbeat_timeout", "--heartbeat-timeout", ""),
    ("lease_ms", "--lease", "ms"),
    ("replicated.lease_ms", "--lease", "ms"),
    ("snapshot_interval_ops", "--snapshot-interval", ""),
];

/// The parts of a [`Server`](crate::Server) that do not depend on its state machine.
#[derive(Clone, Debug)]
pub struct Program {
    pub(crate) name: &'static str,
    pub(crate) about: Option<&'static str>,
    pub(crate) version: Option<&'static str>,
    pub(crate) password_variable: Option<&'static str>,
    pub(crate) rename: fn(&str) -> Option<String>,
    pub(crate) panels: Vec<Panel>,
    pub(crate) console: Option<Console>,
    /// `None` unless the state machine hosts actors.
    pub(crate) actors: Option<ReadStats>,
    pub(crate) is_dev: bool,
    /// A warning for each port that has no token.
    pub(crate) open_ports: Vec<&'static str>,
    /// `None` unless the application has its own command line.
    pub(crate) embedded: Option<Embedded>,
    /// What follows the name of such an application to start a replica, and to run an operator's command.
    pub(crate) serve_command: &'static str,
    pub(crate) command_prefix: &'static str,
}

/// Starts the flags of a replica in an application's own command line.
pub(crate) const FLAG_PREFIX: &str = "replica-";

/// The flags that messages name differently in an application with its own command line.
#[derive(Clone, Debug)]
pub(crate) struct Embedded {
    pub(crate) replica_flags: Vec<String>,
    /// The flags of the operator's command, which have no prefix even if a replica has them too.
    pub(crate) unprefixed: Vec<String>,
}

/// A section of the live page that shows metrics.
#[derive(Clone, Debug)]
pub(crate) struct Panel {
    pub(crate) title: &'static str,
    /// The label and the name of each metric.
    pub(crate) figures: Vec<(&'static str, &'static str)>,
}

/// The commands that the console of the live page offers.
#[derive(Clone, Debug)]
pub(crate) struct Console {
    pub(crate) example: &'static str,
    pub(crate) write: &'static str,
}

impl Program {
    pub(crate) fn new(name: &'static str) -> Self {
        Self {
            name,
            about: None,
            version: None,
            password_variable: None,
            rename: |_| None,
            panels: Vec::new(),
            console: None,
            actors: None,
            is_dev: false,
            open_ports: Vec::new(),
            embedded: None,
            serve_command: "…",
            command_prefix: "",
        }
    }

    /// Returns whether the built-in command `dev` is running.
    #[must_use]
    pub fn is_dev(&self) -> bool {
        self.is_dev
    }

    /// Formats an error with its causes. It names settings by their flags, and commands as an operator types
    /// them.
    #[must_use]
    pub fn error_message(&self, error: &dyn Error) -> String {
        self.message(&error_message(error))
    }

    /// Puts the name of the binary before each command that `text` names in backticks.
    pub(crate) fn message(&self, text: &str) -> String {
        let is_known = |name| {
            COMMANDS.contains(&name) || self.actors.is_some() && ACTOR_COMMANDS.contains(&name)
        };
        let parts = text.split('`').enumerate().map(|(index, part)| {
            let is_command = index % 2 == 1 && part.split(' ').next().is_some_and(is_known);
            if is_command {
                (self.rename)(part).unwrap_or_else(|| self.command_line(part))
            } else {
                let unprefixed = self.embedded.as_ref().map(|embedded| &embedded.unprefixed[..]);
                self.with_flag_prefix(part, unprefixed.unwrap_or_default())
            }
        });
        parts.collect::<Vec<_>>().join("`")
    }

    fn command_line(&self, command: &str) -> String {
        match command.strip_prefix("serve") {
            Some(flags) => self.serve_line(flags.trim_start()),
            None => joined(&[&self.before_commands(), command]),
        }
    }

    /// Returns what an operator types to start a replica with these flags of `serve`.
    pub(crate) fn serve_line(&self, flags: &str) -> String {
        let command = if self.embedded.is_some() { self.serve_command } else { "serve" };
        joined(&[self.name, command, &self.with_flag_prefix(flags, &[])])
    }

    /// Returns what an operator types before a command such as `backup`.
    pub(crate) fn before_commands(&self) -> String {
        joined(&[self.name, if self.embedded.is_some() { self.command_prefix } else { "" }])
    }

    /// Names the flags of `serve` in `text` as the application has them.
    pub(crate) fn with_flag_prefix(&self, text: &str, except: &[String]) -> String {
        let Some(embedded) = &self.embedded else { return text.to_owned() };
        prefix_flags(text, |flag| {
            let is_in = |flags: &[String]| flags.iter().any(|known| known == flag);
            is_in(&embedded.replica_flags) && !is_in(except)
        })
    }

    /// Returns a copy whose messages name commands as they are typed in a shell.
    pub(crate) fn without_renaming(&self) -> Self {
        Self { rename: |_| None, ..self.clone() }
    }

    /// Adds what every new group needs to the advice of `restore` or `force`.
    pub(crate) fn after_new_group(&self, advice: String) -> String {
        let timers = "Overdue timers fire at the start, except those of sagas. To look first, start with --hold-deliveries, and later without.";
        if self.actors.is_some() {
            format!("{advice}\n{}\n{}", self.message(timers), self.message(HELD))
        } else {
            advice
        }
    }

    /// Returns the name in the form that starts the names of metrics and, in upper case, of variables.
    pub(crate) fn prefix(&self) -> String {
        self.name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
    }

    /// Returns the name of the environment variable for the flag with this long name. In an application with its own
    /// command line, that is the one with the flag's prefix if it is set.
    pub(crate) fn variable(&self, flag: &str) -> String {
        let prefixed = self.exact_variable(&format!("{FLAG_PREFIX}{flag}"));
        if self.embedded.is_some() && env::var_os(&prefixed).is_some() {
            return prefixed;
        }
        self.exact_variable(flag)
    }

    /// Returns the start of the variables that can only be meant as settings. An application has its own too.
    pub(crate) fn reserved_variables(&self) -> String {
        self.exact_variable(if self.embedded.is_some() { FLAG_PREFIX } else { "" })
    }

    fn exact_variable(&self, flag: &str) -> String {
        format!("{}_{flag}", self.prefix()).replace('-', "_").to_ascii_uppercase()
    }

    /// Returns the token or password that commands send to an admin port.
    pub(crate) fn admin_secret(&self) -> Option<String> {
        let names = [TOKEN_VARIABLE].into_iter().chain(self.password_variable);
        let values = names.filter_map(|name| env::var(name).ok());
        values.map(|value| without_editor_marks(&value).to_owned()).find(|value| !value.is_empty())
    }
}

/// Formats an error with its causes, naming settings by their command-line flags.
pub(crate) fn error_message(error: &dyn Error) -> String {
    in_flags(&ErrorChain(error).to_string())
}

/// Prints to standard output. Unlike `print!` it does not panic on a closed pipe, which must not abort the
/// work that is reported.
pub(crate) fn print(text: &str) {
    let mut output = io::stdout().lock();
    let _ = output.write_all(text.as_bytes()).and_then(|()| output.flush());
}

fn joined(words: &[&str]) -> String {
    words.iter().copied().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

/// A path is one word: a file name must not be mistaken for a setting.
fn is_of_a_word(letter: char) -> bool {
    letter.is_alphanumeric() || "_./-".contains(letter)
}

/// Gives the chosen flags in `text` the [`FLAG_PREFIX`].
pub(crate) fn prefix_flags(text: &str, is_chosen: impl Fn(&str) -> bool) -> String {
    let words = text.split_inclusive(|letter| !is_of_a_word(letter));
    let prefixed = words.map(|word| match word.strip_prefix("--") {
        Some(rest)
            if is_chosen(rest.trim_end_matches(|letter: char| !letter.is_alphanumeric())) =>
        {
            format!("--{FLAG_PREFIX}{rest}")
        }
        _ => word.to_owned(),
    });
    prefixed.collect()
}

fn in_flags(text: &str) -> String {
    let (mut output, mut rest) = (String::new(), text);
    while let Some(begin) = rest.find(is_of_a_word) {
        let (before, after) = rest.split_at(begin);
        let end = after.find(|letter| !is_of_a_word(letter)).unwrap_or(after.len());
        let (word, after) = after.split_at(end);
        output += before;
        rest = after;
        let Some((_, flag, unit)) = FLAGS.iter().find(|(name, ..)| *name == word) else {
            output += word;
            continue;
        };
        output += flag;
        let number = after.strip_prefix(' ').map_or(0, |after| {
            after.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(after.len())
        });
        if number > 0 && !unit.is_empty() {
            let (value, after) = after.split_at(1 + number);
            output += value;
            output += unit;
            rest = after;
        }
    }
    output + rest
}

/// Drops a byte order mark and final line breaks.
pub(crate) fn without_editor_marks(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_get_the_name_of_the_binary_and_nothing_else_does() {
        let mut program = Program::new("bank");
        let text =
            "restore failed: run `restore` or `members add 3`, not `restored` or `--peer 0=a:1`";
        assert_eq!(
            program.message(text),
            "restore failed: run `bank restore` or `bank members add 3`, not `restored` or `--peer 0=a:1`"
        );
        program.rename = |command| Some(command.strip_prefix("members ")?.to_uppercase());
        assert_eq!(program.message("`members add 3`, `top`"), "`ADD 3`, `bank top`");
    }

    #[test]
    fn settings_are_called_by_their_flags_and_nothing_else_is_touched() {
        for (text, output) in [
            ("client.deadline must be positive", "--deadline must be positive"),
            (
                "R1 was configured with lease_ms 80, this replica with lease_ms 0",
                "R1 was configured with --lease 80ms, this replica with --lease 0ms",
            ),
            (
                "idle_heartbeat_interval, heartbeat_interval",
                "idle_heartbeat_interval, --heartbeat-interval",
            ),
            ("cannot open /data/lease_ms/log: é", "cannot open /data/lease_ms/log: é"),
            ("", ""),
        ] {
            assert_eq!(in_flags(text), output);
        }
    }
}
