//! Reads a backup of the books with the types of a later release, which has replaced the field `cents` everywhere.

use super::{Books, line, open};
use serde_json::json;
use std::{collections::BTreeMap, io};
use vsr_actor::actors::{
    ActorId, MigrationRules,
    export::{self, Sink, Undelivered, Value},
};
use vsr_server::prelude::*;
use vsr_test_support::until;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    #[serde(default)]
    euros: i128,
    highest: u64,
    name: String,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Add {
        #[serde(default)]
        euros: i128,
    },
}

impl Actor for Account {
    const NAME: &str = "account";
    const MIGRATION: MigrationRules = MigrationRules::CHECKED.removes(&["cents"]);
    type Message = Message;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, Message::Add { euros }: Message) {
        self.euros += euros;
    }
}

#[derive(Serialize, Deserialize)]
struct Payout {
    #[serde(default)]
    euros: i128,
}

impl Workflow for Payout {
    const NAME: &str = "payout";
    const MIGRATION: MigrationRules = MigrationRules::CHECKED.removes(&["cents"]);
    type Signal = String;
    type Output = i128;
}

/// Each state, input and message.
#[derive(Default)]
struct Values(Vec<Value>);

impl Sink for Values {
    fn begin(&mut self, _: u32, _: &BTreeMap<String, bool>) -> io::Result<()> {
        Ok(())
    }

    fn actor(&mut self, _: &ActorId, state: Value) -> io::Result<()> {
        self.0.push(state);
        Ok(())
    }

    fn workflow(
        &mut self,
        _: &ActorId,
        workflow: Result<export::Workflow, String>,
    ) -> io::Result<()> {
        self.0.extend(workflow.unwrap().input);
        Ok(())
    }

    fn undelivered(&mut self, undelivered: Undelivered<'_>) -> io::Result<()> {
        self.0.push(undelivered.message);
        Ok(())
    }
}

#[test]
fn a_much_later_binary_shows_no_default_in_place_of_an_amount() {
    let books = Books::alone("");
    let post = line("ada", json!({"Post": {"to": "full", "cents": 7}}), "1");
    books.send("account", [open("full", i128::MAX), post]);
    books.start_workflows("payout", &["p"]);
    until(|| books.command("dead-letters list").find("full").ok_or("no letter".into()));
    books.command("backup --to monday");

    let mut values = Values::default();
    let backup = books.directory.join("monday");
    export::read_backup::<(Account, Run<Payout>), 2>(&backup, &mut |_, _| (), &mut values).unwrap();

    assert_eq!(values.0.len(), 4);
    for value in values.0 {
        let is_reported =
            matches!(&value, Value::Unreadable { reason, .. } if reason.contains("cents"));
        assert!(is_reported, "{value:?}");
    }
}
