//! A transaction over two accounts of the guide's bank, through the command line and a remote client.

use crate::{
    account::{Account, Deposit, Open, Pay, Refused},
    guide::BANK,
    process::{Process, Site},
};
use serde_json::{Value, json};
use vsr_server::prelude::*;

const ANY_HTTP_PORT: &str = "--http-listen 127.0.0.1:0";

async fn connect(server: &Process) -> ActorSystem {
    let client =
        RemoteClient::<Actors<Account>>::connect([&server.clients], ClientSecurity::none());
    ActorSystem::remote(client.await.unwrap())
}

/// Gives Ada 500 cents, Bob none, and Eve so many that she refuses any more.
async fn open_accounts(bank: &ActorSystem) {
    for (key, cents) in [("ada", 500), ("bob", 0), ("eve", u64::MAX)] {
        bank.actor::<Account>(key).invoke(Open).await.unwrap();
        assert_eq!(bank.actor::<Account>(key).invoke(Deposit { cents }).await, Ok(Ok(cents)));
    }
}

async fn balance(bank: &ActorSystem, key: &str) -> u64 {
    bank.actor::<Account>(key).state().await.unwrap().0.cents
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_changes_both_accounts_once_or_neither() {
    let site = Site::new(BANK);
    let server = site.start_alone(ANY_HTTP_PORT).ready();
    let bank = connect(&server).await;
    open_accounts(&bank).await;

    let pay = |to: &str| {
        let message = json!({ "Pay": { "to": to, "cents": 100 } });
        let flags = format!("--idempotency-key to-{to} --admin {}", server.ports.admin_address());
        let reply = site.ok(&format!("actors send account ada {message} {flags}"));
        serde_json::from_str::<Value>(&reply).expect(&reply)
    };

    for _ in 0..2 {
        assert_eq!(pay("bob"), json!({ "Ok": 400 }));
        assert_eq!(pay("eve"), json!({ "Err": "TooMuch" }));
        assert_eq!(pay("ada"), json!({ "Err": "OwnAccount" }));
        assert_eq!(pay("bbo"), json!({ "Err": "NoAccount" }));

        assert_eq!(balance(&bank, "ada").await, 400);
        assert_eq!(balance(&bank, "bob").await, 100);
        assert_eq!(balance(&bank, "eve").await, u64::MAX);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_client_gets_the_first_reply_to_a_payment_even_after_a_crash() {
    let site = Site::new(BANK);
    let server = site.start_alone(ANY_HTTP_PORT).ready();
    let bank = connect(&server).await;
    open_accounts(&bank).await;

    let pay = async |bank: &ActorSystem, from: &str, to: &str| {
        let payer = bank.actor::<Account>(from).with_idempotency_key(format!("to-{to}"));
        payer.invoke(Pay { to: to.into(), cents: 100 }).await.unwrap()
    };
    assert_eq!(pay(&bank, "ada", "bob").await, Ok(400));
    assert_eq!(pay(&bank, "ada", "eve").await, Err(Refused::TooMuch));

    // Eve now has room, so only the stored reply can refuse the repeat.
    assert_eq!(pay(&bank, "eve", "bob").await, Ok(u64::MAX - 100));

    drop(server);
    let server = site.start_alone(ANY_HTTP_PORT).ready();
    let bank = connect(&server).await;

    assert_eq!(pay(&bank, "ada", "bob").await, Ok(400));
    assert_eq!(pay(&bank, "ada", "eve").await, Err(Refused::TooMuch));
    assert_eq!(balance(&bank, "ada").await, 400);
    assert_eq!(balance(&bank, "bob").await, 200);
    assert_eq!(balance(&bank, "eve").await, u64::MAX - 100);
}
