//! Checks `docs/redis.md` and the flags of each command against the command table.

use super::{
    Command, Handler, Step, TABLE,
    draft::{Draft, KeyState, Keys, Stop},
    tests::parse,
};
use crate::store::{Operation, Store};
use bytes::Bytes;
use std::{env, fs, path::PathBuf};

const BEGIN: &str =
    "<!-- The rows are written by a test: UPDATE_EXPECT=1 cargo test -p vsr-kv --lib page -->\n";
const END: &str = "<!-- End of the rows. -->\n";

/// What the shortest request of a command becomes.
fn sample(row: &Command) -> Operation {
    parse(&format!("{}{}", row.name, " 1".repeat(row.arity.unsigned_abs() as usize - 1))).expect(row.name)
}

fn answered_by(row: &Command) -> &'static str {
    match row.run {
        Handler::Store(_) if sample(row).is_read() => "a read",
        Handler::Store(_) | Handler::Script(_) => "the log",
        Handler::Composed(_) if row.flags.contains(&"readonly") => "a read",
        Handler::Composed(_) => "the log",
        Handler::Transaction(Step::Exec) => "the log",
        Handler::Transaction(Step::Watch) => "a read",
        Handler::Transaction(_) => "the connection",
        Handler::Local(_) => "the connection",
        Handler::Control(_) | Handler::Order(_) => "the group",
    }
}

fn rows() -> String {
    let mut text = String::from("| command | what it does | answered by |\n|---|---|---|\n");
    for row in TABLE {
        let name = row.name.to_uppercase();
        text += &format!("| `{name}` | {} | {} |\n", row.summary, answered_by(row));
    }
    text
}

#[test]
fn the_page_has_every_command_as_the_table_says() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs/redis.md");
    let page = fs::read_to_string(&path).expect("docs/redis.md");
    let (before, rest) = page.split_once(BEGIN).expect("a mark before the rows");
    let (_, after) = rest.split_once(END).expect("a mark behind the rows");
    let wanted = format!("{before}{BEGIN}\n{}\n{END}{after}", rows());
    if env::var_os("UPDATE_EXPECT").is_some() {
        fs::write(&path, &wanted).expect("docs/redis.md can be written");
    } else {
        assert!(page == wanted, "docs/redis.md is not what the table says: see the mark before its rows");
    }
}

/// How many changes a composed command makes where these of its arguments are keys with a value.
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

/// Whoever may only read is let in by them.
#[test]
fn flags_say_whether_composed_commands_change_anything() {
    for row in TABLE.iter().filter(|row| matches!(row.run, Handler::Composed(_))) {
        let writes = [&[][..], &["1"], &["1", "2"]].into_iter().any(|present| changes(row, present) > 0);
        assert_eq!(row.flags.contains(&"write"), writes, "{}", row.name);
        assert_eq!(row.flags.contains(&"readonly"), !writes, "{}", row.name);
    }
}

#[test]
fn flags_say_what_commands_do() {
    for row in TABLE.iter().filter(|row| matches!(row.run, Handler::Store(_))) {
        let operation = sample(row);
        // How long a key has to live changes nothing, though it takes the time of the log.
        let reads = operation.is_read() || matches!(operation, Operation::TimeToLive { .. });
        assert_eq!(row.flags.contains(&"readonly"), reads, "{}", row.name);
        assert_eq!(row.flags.contains(&"write"), !reads, "{}", row.name);
    }
}
