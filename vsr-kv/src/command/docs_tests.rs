//! Checks `vsr-kv/README.md` and the flags of each command against the command table.

use super::{
    Command, Handler, Step, TABLE,
    draft::{Draft, KeyState, Keys, Stop},
    tests::parse,
};
use crate::store::{Operation, Store};
use bytes::Bytes;
use std::{collections::BTreeSet, env, fs, path::PathBuf};

const BEGIN: &str =
    "<!-- The rows are written by a test: UPDATE_EXPECT=1 cargo test -p vsr-kv --lib page -->\n";
const END: &str = "<!-- End of the rows. -->\n";

/// Returns the operation for the shortest request of a command.
fn sample(row: &Command) -> Operation {
    parse(&format!("{}{}", row.name, " 1".repeat(row.arity.unsigned_abs() as usize - 1)))
        .expect(row.name)
}

fn answered_by(row: &Command) -> &'static str {
    match row.run {
        Handler::Store(_) if sample(row).is_read() => "read",
        Handler::Store(_) | Handler::Script(_) => "log",
        Handler::Composed(_) if row.flags.contains(&"readonly") => "read",
        Handler::Composed(_) => "log",
        Handler::Transaction(Step::Exec) => "log",
        Handler::Transaction(Step::Watch) => "read",
        Handler::Transaction(_) => "connection",
        Handler::Local(_) => "connection",
        Handler::Control(_) | Handler::Order(_) => "group",
    }
}

/// Returns whether Redis lacks this command, or has more subcommands for it.
fn needs_description(row: &Command) -> bool {
    row.group == "vsr" || ["cas", "client", "command", "config", "script"].contains(&row.name)
}

fn rows() -> String {
    let (described, listed): (Vec<&Command>, Vec<&Command>) =
        TABLE.iter().partition(|row| needs_description(row));
    let name = |row: &Command| format!("`{}`", row.name.to_uppercase());
    let mut text = String::from("| category | read | log | connection |\n|---|---|---|---|\n");
    for group in listed.iter().map(|row| row.group).collect::<BTreeSet<_>>() {
        let cells = ["read", "log", "connection"].map(|column| {
            let rows = listed.iter().filter(|row| row.group == group && answered_by(row) == column);
            rows.map(|row| name(row)).collect::<Vec<_>>().join(", ")
        });
        text += &format!("| {group} | {} |\n", cells.join(" | "));
    }
    text += "\n| extension or partial command | description | executed by |\n|---|---|---|\n";
    for row in described {
        text += &format!("| {} | {} | {} |\n", name(row), row.summary, answered_by(row));
    }
    text
}

#[test]
fn the_page_has_every_command_as_the_table_says() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("README.md");
    let page = fs::read_to_string(&path).expect("vsr-kv/README.md");
    let (before, rest) = page.split_once(BEGIN).expect("a mark before the rows");
    let (_, after) = rest.split_once(END).expect("a mark behind the rows");
    let wanted = format!("{before}{BEGIN}\n{}\n{END}{after}", rows());
    if env::var_os("UPDATE_EXPECT").is_some() {
        fs::write(&path, &wanted).expect("vsr-kv/README.md can be written");
    } else {
        assert!(
            page == wanted,
            "vsr-kv/README.md is out of date: run this test with UPDATE_EXPECT=1"
        );
    }
}

/// Returns how many changes a composed command makes if the keys in `present` exist.
fn changes(row: &Command, present: &[&str]) -> usize {
    let arguments = (1..row.arity.unsigned_abs()).map(|number| number.to_string().into());
    let words: Vec<Bytes> = [row.name.into()].into_iter().chain(arguments).collect();
    let (mut keys, store) = (Keys::new(), Store::default());
    loop {
        let base = super::draft::Base::Keys(keys.clone());
        let mut draft = Draft::new(&base, Some(1));
        let done = draft.command(&words);
        let changes = draft.change_count();
        let Err(Stop::Keys(missing)) = done else { return changes };
        keys.extend(missing.into_iter().map(|key| {
            let value = present.iter().any(|name| name.as_bytes() == key).then(|| "value".into());
            let seen = KeyState { value, ..KeyState::new(&store, &key) };
            (key, seen)
        }));
    }
}

/// The flags decide which commands a read-only user may run.
#[test]
fn flags_say_whether_composed_commands_change_anything() {
    for row in TABLE.iter().filter(|row| matches!(row.run, Handler::Composed(_))) {
        let writes =
            [&[][..], &["1"], &["1", "2"]].into_iter().any(|present| changes(row, present) > 0);
        assert_eq!(row.flags.contains(&"write"), writes, "{}", row.name);
        assert_eq!(row.flags.contains(&"readonly"), !writes, "{}", row.name);
    }
}

#[test]
fn flags_say_what_commands_do() {
    for row in TABLE.iter().filter(|row| matches!(row.run, Handler::Store(_))) {
        let operation = sample(row);
        // `TTL` changes nothing, although it goes through the log to get the time.
        let reads = operation.is_read() || matches!(operation, Operation::TimeToLive { .. });
        assert_eq!(row.flags.contains(&"readonly"), reads, "{}", row.name);
        assert_eq!(row.flags.contains(&"write"), !reads, "{}", row.name);
    }
}
