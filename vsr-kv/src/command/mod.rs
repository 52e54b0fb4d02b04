//! The command table: the name, arity, flags and handler of every command. `COMMAND` replies from this table.

mod composed;
mod control;
mod describe;
#[cfg(test)]
mod docs_tests;
pub(crate) mod draft;
mod expiry;
mod keys;
mod kinds;
mod listing;
pub(crate) mod script;
mod subcommands;
mod unsupported;

pub(crate) use describe::{command, keys};
pub use kinds::{Control, Order};
pub(crate) use kinds::{Local, Source, Step};
pub(crate) use subcommands::{help, is_help};

use crate::store::{Operation, Reply};
use bytes::Bytes;
use draft::{Draft, Stop};
use std::borrow::Cow;

/// The text of an error reply, starting with its error code.
pub(crate) type ErrorText = Cow<'static, str>;

/// One row of the table.
#[derive(Debug)]
pub(crate) struct Command {
    /// In lower case.
    pub(crate) name: &'static str,
    /// The number of words in a request, including the name. A negative number is a minimum.
    pub(crate) arity: i32,
    /// The flags, with the names that Redis uses.
    pub(crate) flags: &'static [&'static str],
    /// The positions of the first and last key (negative: from the end), and the step between keys. All zero
    /// if there are no keys.
    pub(crate) keys: (i64, i64, i64),
    /// The category in `COMMAND DOCS`.
    pub(crate) group: &'static str,
    /// The description in `COMMAND DOCS`.
    pub(crate) summary: &'static str,
    /// How the command is executed.
    pub(crate) run: Handler,
}

/// How a command is executed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Handler {
    /// By the replicated store, as one operation.
    Store(fn(&[Bytes]) -> Result<Operation, ErrorText>),
    /// By the replicated store, as a transaction that is first computed on a [`Draft`].
    Composed(fn(&[Bytes], &mut Draft<'_>) -> Result<Reply, Stop>),
    /// Like `Composed`, but a script computes the transaction.
    Script(Source),
    /// By the connection, in the order of its replies.
    Local(Local),
    /// By the connection, which begins or ends a transaction, or watches keys for it.
    Transaction(Step),
    /// As a fault injection in dev mode, after all earlier commands of the connection.
    Control(fn(&[Bytes]) -> Result<Control, ErrorText>),
    /// As a reconfiguration or handover, after all earlier commands of the connection.
    Order(fn(&[Bytes]) -> Result<Order, ErrorText>),
}

/// Returns whether an arity allows this many words, including the name.
fn takes(arity: i32, words: usize) -> bool {
    let words = i32::try_from(words).unwrap_or(i32::MAX);
    if arity < 0 { words >= -arity } else { words == arity }
}

// The flags match Redis's, because tools and cluster clients rely on them. Read-only users may run the
// `readonly` commands (server/access.rs).
const READ: &[&str] = &["readonly", "fast"];
const SLOW_READ: &[&str] = &["readonly"];
const WRITE: &[&str] = &["write", "denyoom", "fast"];
const SLOW_WRITE: &[&str] = &["write", "denyoom"];
const REMOVE: &[&str] = &["write", "fast"];
const SLOW_REMOVE: &[&str] = &["write"];
const TRANSACTION: &[&str] = &["noscript", "loading", "stale", "fast", "allow_busy"];
const EXEC: &[&str] = &["noscript", "loading", "stale", "skip_slowlog"];
const SCRIPT: &[&str] = &["noscript", "stale", "skip_monitor", "no_mandatory_keys", "movablekeys"];
const CONNECTION: &[&str] = &["noscript", "loading", "stale", "fast", "no_auth", "allow_busy"];
const MODE: &[&str] = &["loading", "stale", "fast"];
const PING: &[&str] = &["fast"];
const ROLE: &[&str] = &["noscript", "loading", "stale", "fast"];
const SERVER: &[&str] = &["loading", "stale"];
const ADMIN: &[&str] = &["admin", "noscript"];
/// For commands with subcommands. In Redis, each subcommand has its own flags.
const PARTS: &[&str] = &[];
const NONE: (i64, i64, i64) = (0, 0, 0);
const ONE: (i64, i64, i64) = (1, 1, 1);
const TWO: (i64, i64, i64) = (1, 2, 1);
const ALL: (i64, i64, i64) = (1, -1, 1);
const PAIRS: (i64, i64, i64) = (1, -1, 2);

const fn row(
    name: &'static str,
    arity: i32,
    flags: &'static [&'static str],
    keys: (i64, i64, i64),
    group: &'static str,
    summary: &'static str,
    run: Handler,
) -> Command {
    Command { name, arity, flags, keys, group, summary, run }
}

use Handler::{
    Composed, Control as Group, Local as Here, Order as Members, Script, Store,
    Transaction as Steps,
};

/// Sorted by name.
#[rustfmt::skip]
pub(crate) static TABLE: &[Command] = &[
    row("append", 3, WRITE, ONE, "string", "Appends to the value of a key.", Store(keys::append)),
    row("auth", -2, CONNECTION, NONE, "connection", "Authenticates the connection.", Here(Local::Auth)),
    row("cas", 4, WRITE, ONE, "string", "Compare-and-set: CAS key old new. Returns 1 if the key was set, 0 if its value differs, and nil if it is missing.", Store(keys::compare_and_set)),
    row("client", -2, PARTS, NONE, "connection", "Manages connections: ID, GETNAME, SETNAME, SETINFO, INFO, LIST, REPLY, NO-EVICT, NO-TOUCH, HELP.", Here(Local::Client)),
    row("command", -1, SERVER, NONE, "server", "Describes the commands: COUNT, INFO, DOCS, LIST, GETKEYS, HELP.", Here(Local::Command)),
    row("config", -2, PARTS, NONE, "server", "Returns the configuration: GET, HELP.", Here(Local::Config)),
    row("copy", -3, SLOW_WRITE, TWO, "generic", "Copies the value and expiry of a key to another key; REPLACE.", Composed(composed::copy)),
    row("dbsize", 1, READ, NONE, "server", "Returns the number of keys.", Store(keys::size)),
    row("decr", 2, WRITE, ONE, "string", "Subtracts one from an integer value.", Store(keys::decr)),
    row("decrby", 3, WRITE, ONE, "string", "Subtracts a number from an integer value.", Store(keys::decr_by)),
    row("del", -2, SLOW_REMOVE, ALL, "generic", "Removes keys.", Store(keys::delete)),
    row("discard", 1, TRANSACTION, NONE, "transactions", "Discards the queued transaction.", Steps(Step::Discard)),
    row("echo", 2, MODE, NONE, "connection", "Returns its argument.", Here(Local::Echo)),
    row("eval", -3, SCRIPT, NONE, "scripting", "Runs a Lua script atomically.", Script(Source::Text)),
    row("evalsha", -3, SCRIPT, NONE, "scripting", "Runs a cached Lua script, given its SHA1.", Script(Source::Digest)),
    row("exec", 1, EXEC, NONE, "transactions", "Executes a transaction as one operation.", Steps(Step::Exec)),
    row("exists", -2, READ, ALL, "generic", "Returns how many of the keys exist.", Store(keys::exists)),
    row("expire", -3, REMOVE, ONE, "generic", "Sets a key's time to live in seconds; NX, XX, GT, LT.", Store(expiry::expire)),
    row("expireat", -3, REMOVE, ONE, "generic", "Sets a key's expiry to a Unix time in seconds; NX, XX, GT, LT.", Store(expiry::expire_at)),
    row("expiretime", 2, READ, ONE, "generic", "Returns a key's expiry as a Unix time in seconds.", Store(expiry::expiry_time)),
    row("flushall", -1, SLOW_REMOVE, NONE, "server", "Removes all keys. There is only one database.", Store(keys::flush)),
    row("flushdb", -1, SLOW_REMOVE, NONE, "server", "Removes all keys.", Store(keys::flush)),
    row("get", 2, READ, ONE, "string", "Returns the value of a key.", Store(keys::get)),
    row("getdel", 2, REMOVE, ONE, "string", "Returns the value of a key and removes the key.", Store(keys::get_delete)),
    row("getex", -2, REMOVE, ONE, "string", "Returns the value of a key and changes its expiry; EX, PX, EXAT, PXAT, PERSIST.", Store(expiry::get_expire)),
    row("getrange", 4, SLOW_READ, ONE, "string", "Returns a range of bytes from a value.", Composed(composed::get_range)),
    row("getset", 3, WRITE, ONE, "string", "Sets a key and returns its previous value.", Store(keys::get_set)),
    row("hello", -1, CONNECTION, NONE, "connection", "Selects the protocol version; AUTH, SETNAME.", Here(Local::Hello)),
    row("incr", 2, WRITE, ONE, "string", "Adds one to an integer value.", Store(keys::incr)),
    row("incrby", 3, WRITE, ONE, "string", "Adds a number to an integer value.", Store(keys::incr_by)),
    row("info", -1, SERVER, NONE, "server", "Returns information about this server and its group.", Here(Local::Info)),
    row("keys", 2, SLOW_READ, NONE, "generic", "Returns all keys that match a pattern.", Store(listing::keys)),
    row("mget", -2, READ, ALL, "string", "Returns the values of several keys.", Store(keys::get_many)),
    row("mset", -3, SLOW_WRITE, PAIRS, "string", "Sets several keys atomically.", Store(keys::set_many)),
    row("msetnx", -3, SLOW_WRITE, PAIRS, "string", "Sets several keys atomically if none of them exists.", Composed(composed::set_many_if_missing)),
    row("multi", 1, TRANSACTION, NONE, "transactions", "Begins a transaction.", Steps(Step::Multi)),
    row("persist", 2, REMOVE, ONE, "generic", "Removes the expiry of a key.", Store(expiry::persist)),
    row("pexpire", -3, REMOVE, ONE, "generic", "Sets a key's time to live in milliseconds; NX, XX, GT, LT.", Store(expiry::expire)),
    row("pexpireat", -3, REMOVE, ONE, "generic", "Sets a key's expiry to a Unix time in milliseconds; NX, XX, GT, LT.", Store(expiry::expire_at)),
    row("pexpiretime", 2, READ, ONE, "generic", "Returns a key's expiry as a Unix time in milliseconds.", Store(expiry::expiry_time)),
    row("ping", -1, PING, NONE, "connection", "Returns PONG, or its argument.", Here(Local::Ping)),
    row("psetex", 4, SLOW_WRITE, ONE, "string", "Sets a key with a time to live in milliseconds.", Store(expiry::set_expire)),
    row("pttl", 2, READ, ONE, "generic", "Returns a key's remaining time to live in milliseconds.", Store(expiry::time_to_live)),
    row("quit", -1, CONNECTION, NONE, "connection", "Closes the connection.", Here(Local::Quit)),
    row("randomkey", 1, SLOW_READ, NONE, "generic", "Returns a random key.", Store(listing::random_key)),
    row("readonly", 1, MODE, NONE, "cluster", "Switches this connection to stale reads, like VSR.READ STALE.", Here(Local::Read)),
    row("readwrite", 1, MODE, NONE, "cluster", "Switches this connection to linearizable reads, which are the default.", Here(Local::Read)),
    row("rename", 3, SLOW_REMOVE, TWO, "generic", "Renames a key.", Composed(composed::rename)),
    row("renamenx", 3, REMOVE, TWO, "generic", "Renames a key if the new name does not exist.", Composed(composed::rename_if_missing)),
    row("reset", 1, CONNECTION, NONE, "connection", "Resets the connection to its initial state.", Here(Local::Reset)),
    row("role", 1, ROLE, NONE, "server", "Always returns master, because every replica accepts writes.", Here(Local::Role)),
    row("scan", -2, SLOW_READ, NONE, "generic", "Iterates over the keys; MATCH, COUNT, TYPE.", Store(listing::scan)),
    row("script", -2, PARTS, NONE, "scripting", "Manages this replica's script cache: LOAD, EXISTS, FLUSH, HELP.", Here(Local::Script)),
    row("select", 2, MODE, NONE, "connection", "Selects the database. Only database 0 exists.", Here(Local::Select)),
    row("set", -3, SLOW_WRITE, ONE, "string", "Sets a key; NX, XX, GET, EX, PX, EXAT, PXAT, KEEPTTL.", Store(expiry::set)),
    row("setex", 4, SLOW_WRITE, ONE, "string", "Sets a key with a time to live in seconds.", Store(expiry::set_expire)),
    row("setnx", 3, WRITE, ONE, "string", "Sets a key if it is missing.", Store(keys::set_if_missing)),
    row("setrange", 4, SLOW_WRITE, ONE, "string", "Overwrites part of a value, starting at an offset.", Composed(composed::set_range)),
    row("strlen", 2, READ, ONE, "string", "Returns the length of a value.", Store(keys::length)),
    row("time", 1, MODE, NONE, "server", "Returns the system time of this replica.", Here(Local::Time)),
    row("touch", -2, READ, ALL, "generic", "Returns how many of the keys exist.", Store(keys::exists)),
    row("ttl", 2, READ, ONE, "generic", "Returns a key's remaining time to live in seconds.", Store(expiry::time_to_live)),
    row("type", 2, READ, ONE, "generic", "Returns the type of a key.", Store(keys::type_of)),
    row("unlink", -2, REMOVE, ALL, "generic", "Removes keys.", Store(keys::delete)),
    row("unwatch", 1, TRANSACTION, NONE, "transactions", "Stops watching all keys.", Steps(Step::Unwatch)),
    row("vsr.add", -2, ADMIN, NONE, "vsr", "Adds a replica that is waiting to join, as a learner: VSR.ADD 3 10.0.0.4:7400.", Members(control::add)),
    row("vsr.crash", 2, ADMIN, NONE, "vsr", "Crashes a replica (dev mode).", Group(control::crash)),
    row("vsr.heal", 1, ADMIN, NONE, "vsr", "Removes all network partitions (dev mode).", Group(control::heal)),
    row("vsr.join", 2, ADMIN, NONE, "vsr", "Starts a replica with empty storage, which asks to join (dev mode).", Members(control::join)),
    row("vsr.lead", 2, ADMIN, NONE, "vsr", "Makes another replica the primary.", Members(control::lead)),
    row("vsr.members", 1, SERVER, NONE, "vsr", "Lists the members, and the replicas that are waiting to join.", Here(Local::Members)),
    row("vsr.move", 3, ADMIN, NONE, "vsr", "Changes the peer address of a member.", Members(control::relocate)),
    row("vsr.partition", -1, ADMIN, NONE, "vsr", "Partitions the replicas into the given sets, or isolates the primary (dev mode).", Group(control::partition)),
    row("vsr.promote", 2, ADMIN, NONE, "vsr", "Promotes a learner to a voter.", Members(control::promote)),
    row("vsr.read", -1, MODE, NONE, "vsr", "Sets the read mode: LINEARIZABLE, LEASED or STALE. Without an argument, returns the mode and the log position of the last read.", Here(Local::Read)),
    row("vsr.remove", 2, ADMIN, NONE, "vsr", "Removes a replica from the group.", Members(control::remove)),
    row("vsr.replace", 3, ADMIN, NONE, "vsr", "Replaces a member with another replica, or with an empty replica that has the same id.", Members(control::replace)),
    row("vsr.restart", 2, ADMIN, NONE, "vsr", "Restarts a crashed replica (dev mode).", Group(control::restart)),
    row("vsr.status", 1, SERVER, NONE, "vsr", "Returns the view, role and log positions (op, commit, applied) of each replica.", Here(Local::Status)),
    row("watch", -2, TRANSACTION, ALL, "transactions", "Aborts the next transaction if one of the keys changes before EXEC.", Steps(Step::Watch)),
];

const NAME_BYTES_MAX: usize = 32;

/// Finds a command by its name, ignoring case.
fn find(name: &[u8]) -> Option<&'static Command> {
    let mut small = [0; NAME_BYTES_MAX];
    let small = small.get_mut(..name.len())?;
    small.copy_from_slice(name);
    small.make_ascii_lowercase();
    TABLE.binary_search_by(|row| row.name.as_bytes().cmp(small)).ok().and_then(|at| TABLE.get(at))
}

/// Returns the command for a non-empty request, or the error to reply with.
pub(crate) fn look_up(request: &[Bytes]) -> Result<&'static Command, ErrorText> {
    let name = request.first().map_or(&[][..], |name| name);
    let command =
        find(name).ok_or_else(|| unsupported::look_up(name).unwrap_or_else(|| unknown(request)))?;
    if !takes(command.arity, request.len()) {
        return Err(wrong_arity(command.name));
    }
    if let Handler::Local(local) = command.run {
        subcommands::check(local, request)?;
    }
    Ok(command)
}

pub(crate) fn wrong_arity(name: &str) -> ErrorText {
    format!("ERR wrong number of arguments for '{name}' command").into()
}

/// Returns Redis's text for an unknown command, because some clients match on it.
fn unknown(request: &[Bytes]) -> ErrorText {
    let (name, arguments) =
        request.split_first().map_or((&[][..], &[][..]), |(name, rest)| (&name[..], rest));
    let mut text =
        format!("ERR unknown command '{}', with args beginning with: ", readable(name, 128));
    for argument in arguments {
        if text.len() >= 256 {
            break;
        }
        text += &format!("'{}' ", readable(argument, 128));
    }
    text.into()
}

/// Returns the start of a client's argument as printable text, for an error reply.
pub(crate) fn readable(bytes: &[u8], length_max: usize) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(length_max)]).into_owned()
}

#[cfg(test)]
mod store_tests;

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn request(line: &str) -> Vec<Bytes> {
        line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
    }

    /// Parses a store command into its operation.
    pub(crate) fn parse(line: &str) -> Result<Operation, String> {
        let words = request(line);
        match look_up(&words).map_err(ErrorText::into_owned)?.run {
            Handler::Store(parse) => parse(&words).map_err(ErrorText::into_owned),
            _ => panic!("{line} is no operation"),
        }
    }

    fn refusal(line: &str) -> String {
        look_up(&request(line)).expect_err("a refusal").into_owned()
    }

    #[test]
    fn the_table_is_sorted_and_names_fit() {
        assert!(TABLE.windows(2).all(|rows| rows[0].name < rows[1].name));
        assert!(TABLE.iter().all(|row| row.name.len() <= NAME_BYTES_MAX));
        for row in TABLE {
            assert_eq!(
                find(row.name.to_uppercase().as_bytes()).map(|found| found.name),
                Some(row.name)
            );
        }
        assert!(find(&[b'x'; 100]).is_none());
        assert!(find(b"").is_none());
    }

    #[test]
    fn refusals_have_the_words_of_redis() {
        assert_eq!(refusal("GET"), "ERR wrong number of arguments for 'get' command");
        assert_eq!(refusal("get a b"), "ERR wrong number of arguments for 'get' command");
        assert_eq!(refusal("MSET a"), "ERR wrong number of arguments for 'mset' command");
        assert_eq!(refusal("CLIENT NOPE"), "ERR unknown subcommand 'NOPE'. Try CLIENT HELP.");
        assert_eq!(refusal("client id x"), "ERR wrong number of arguments for 'client|id' command");
        assert_eq!(
            refusal("nope a b"),
            "ERR unknown command 'nope', with args beginning with: 'a' 'b' "
        );
    }

    #[test]
    fn unsupported_commands_are_refused_with_a_reason() {
        for line in ["CLUSTER INFO", "wait 1 0", "INCRBYFLOAT a 1.5", "MGETX"] {
            assert_eq!(refusal(line).contains("not supported yet"), line != "MGETX", "{line}");
        }
        // Clients that probe for a command match the first words.
        let text =
            "ERR unknown command 'blpop': this server has no lists, only keys with byte strings";
        assert_eq!(refusal("blpop a 0"), text);
    }

    #[test]
    fn a_command_is_in_one_table_only() {
        assert!(TABLE.iter().all(|row| unsupported::look_up(row.name.as_bytes()).is_none()));
    }
}
