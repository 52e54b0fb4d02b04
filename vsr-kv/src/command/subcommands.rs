//! Commands of two words: `CLIENT ID` and its kind. A request that is wrong here is wrong at once, also within a transaction.

use super::{ErrorText, Local, readable, wrong_arity};
use crate::resp::Writer;
use bytes::Bytes;

/// A second word.
struct Subcommand {
    name: &'static str,
    /// As of a command: both words are counted, and a negative number is the least.
    arity: i32,
    arguments: &'static str,
    summary: &'static str,
}

const fn row(name: &'static str, arity: i32, arguments: &'static str, summary: &'static str) -> Subcommand {
    Subcommand { name, arity, arguments, summary }
}

#[rustfmt::skip]
static CLIENT: &[Subcommand] = &[
    row("GETNAME", 2, "", "The name of this connection."),
    row("ID", 2, "", "The number of this connection."),
    row("INFO", 2, "", "What is known of this connection."),
    row("LIST", -2, "[TYPE <type> | ID <id> [<id> ...]]", "What is known of the connections of this port."),
    row("NO-EVICT", 3, "(ON|OFF)", "Accepted: no client is ever evicted."),
    row("NO-TOUCH", 3, "(ON|OFF)", "Accepted: no key is ever evicted."),
    row("REPLY", 3, "(ON|OFF|SKIP)", "Whether commands are answered."),
    row("SETINFO", 4, "(LIB-NAME|LIB-VER) <value>", "Tells which library is speaking."),
    row("SETNAME", 3, "<name>", "Names this connection."),
];

#[rustfmt::skip]
static COMMAND: &[Subcommand] = &[
    row("COUNT", 2, "", "How many commands there are."),
    row("DOCS", -2, "[<command> ...]", "What commands do."),
    row("GETKEYS", -3, "<command> [<argument> ...]", "The keys in a request."),
    row("INFO", -2, "[<command> ...]", "Arity, flags and places of keys."),
    row("LIST", -2, "[FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <pattern>)]", "The names of the commands."),
];

#[rustfmt::skip]
static CONFIG: &[Subcommand] = &[
    row("GET", -3, "<pattern> [<pattern> ...]", "What is configured, as far as Redis has a name for it."),
    row("RESETSTAT", 2, "", "Not supported."),
    row("REWRITE", 2, "", "Not supported."),
    row("SET", -4, "<name> <value>", "Not supported: flags and the configuration file say what is configured."),
];

#[rustfmt::skip]
static SCRIPT: &[Subcommand] = &[
    row("EXISTS", -3, "<sha1> [<sha1> ...]", "Whether this replica knows the scripts."),
    row("FLUSH", -2, "[ASYNC|SYNC]", "Forgets all scripts."),
    row("KILL", 2, "", "Ends the script that runs: none ever runs for long."),
    row("LOAD", 3, "<script>", "Makes a script known to this replica, for EVALSHA."),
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

/// Whether the second word of a request is known, and has as many words behind it as it takes.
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
        None => Err(format!("ERR unknown subcommand '{}'. Try {name} HELP.", readable(second, 128)).into()),
    }
}

/// Answers `HELP`, in the form that redis-cli shows.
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
