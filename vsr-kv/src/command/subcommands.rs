//! Subcommands such as `CLIENT ID`. An unknown subcommand or wrong arity is rejected at once, even in a
//! transaction.

use super::{ErrorText, Local, readable, wrong_arity};
use crate::resp::Writer;
use bytes::Bytes;

/// One subcommand.
struct Subcommand {
    name: &'static str,
    /// The number of words, including the command and the subcommand. A negative number is a minimum.
    arity: i32,
    arguments: &'static str,
    summary: &'static str,
}

const fn row(
    name: &'static str,
    arity: i32,
    arguments: &'static str,
    summary: &'static str,
) -> Subcommand {
    Subcommand { name, arity, arguments, summary }
}

#[rustfmt::skip]
static CLIENT: &[Subcommand] = &[
    row("GETNAME", 2, "", "Returns the name of this connection."),
    row("ID", 2, "", "Returns the id of this connection."),
    row("INFO", 2, "", "Returns information about this connection."),
    row("LIST", -2, "[TYPE <type> | ID <id> [<id> ...]]", "Returns information about the connections of this port."),
    row("NO-EVICT", 3, "(ON|OFF)", "Accepted, but has no effect."),
    row("NO-TOUCH", 3, "(ON|OFF)", "Accepted, but has no effect: keys are never evicted."),
    row("REPLY", 3, "(ON|OFF|SKIP)", "Controls whether this connection receives replies."),
    row("SETINFO", 4, "(LIB-NAME|LIB-VER) <value>", "Sets the name or version of the client library."),
    row("SETNAME", 3, "<name>", "Sets the name of this connection."),
];

#[rustfmt::skip]
static COMMAND: &[Subcommand] = &[
    row("COUNT", 2, "", "Returns the number of commands."),
    row("DOCS", -2, "[<command> ...]", "Returns a summary of each command."),
    row("GETKEYS", -3, "<command> [<argument> ...]", "Returns the keys in a request."),
    row("INFO", -2, "[<command> ...]", "Returns the arity, flags and key positions of each command."),
    row("LIST", -2, "[FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <pattern>)]", "Returns the names of the commands."),
];

#[rustfmt::skip]
static CONFIG: &[Subcommand] = &[
    row("GET", -3, "<pattern> [<pattern> ...]", "Returns the matching settings, under their Redis names."),
    row("RESETSTAT", 2, "", "Not supported."),
    row("REWRITE", 2, "", "Not supported."),
    row("SET", -4, "<name> <value>", "Not supported: use flags or the configuration file."),
];

#[rustfmt::skip]
static SCRIPT: &[Subcommand] = &[
    row("EXISTS", -3, "<sha1> [<sha1> ...]", "Returns whether each script is in this replica's cache."),
    row("FLUSH", -2, "[ASYNC|SYNC]", "Empties this replica's script cache."),
    row("KILL", 2, "", "Always returns NOTBUSY, because limits stop long scripts."),
    row("LOAD", 3, "<script>", "Adds a script to this replica's cache, for EVALSHA."),
];

fn of(command: Local) -> Option<(&'static str, &'static [Subcommand])> {
    match command {
        Local::Client => Some(("CLIENT", CLIENT)),
        Local::Command => Some(("COMMAND", COMMAND)),
        Local::Config => Some(("CONFIG", CONFIG)),
        Local::Script => Some(("SCRIPT", SCRIPT)),
        _ => None,
    }
}

pub(crate) fn is_help(words: &[Bytes]) -> bool {
    words.len() == 2 && words[1].eq_ignore_ascii_case(b"HELP")
}

/// Checks that the subcommand exists and has the right number of arguments.
pub(super) fn check(command: Local, words: &[Bytes]) -> Result<(), ErrorText> {
    let (Some((name, rows)), Some(second)) = (of(command), words.get(1)) else { return Ok(()) };
    if is_help(words) {
        return Ok(());
    }
    let wrong = |row: &str| wrong_arity(&format!("{name}|{row}").to_ascii_lowercase());
    match rows.iter().find(|row| second.eq_ignore_ascii_case(row.name.as_bytes())) {
        Some(row) if super::takes(row.arity, words.len()) => Ok(()),
        Some(row) => Err(wrong(row.name)),
        None if second.eq_ignore_ascii_case(b"HELP") => Err(wrong("help")),
        None => {
            Err(format!("ERR unknown subcommand '{}'. Try {name} HELP.", readable(second, 128))
                .into())
        }
    }
}

/// Writes the reply to `HELP`, in the format that redis-cli displays.
pub(crate) fn help(command: Local, writer: &mut Writer<'_>) {
    let Some((name, rows)) = of(command) else { return };
    writer.array(2 * rows.len() + 3);
    writer.simple(&format!("{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for row in rows {
        writer.simple(format!("{} {}", row.name, row.arguments).trim_end());
        writer.simple(&format!("    {}", row.summary));
    }
    writer.simple("HELP");
    writer.simple("    Prints this help.");
}
