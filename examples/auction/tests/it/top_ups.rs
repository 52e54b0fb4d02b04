//! Top-ups whose charge has no answer.

use crate::{
    http::{await_balance, get, submit},
    process::{CURRENT, Site},
};
use auction::domain::{Auction, Charge, Wallet, WalletMessage};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use vsr_server::prelude::*;
use vsr_test_support::until;

#[test]
fn a_top_up_that_is_given_up_asks_an_operator() {
    let site = Site::new(1);
    let _server = site.start_server(CURRENT, 0);
    site.await_ready(0);
    let _front = site.start_front(CURRENT, 0);
    submit(site.fronts[0], "top-ups", "1", json!({ "wallet": "buyer", "cents": 500 }));

    let run = |line: &str| site.run(&format!("{line} --admin 127.0.0.1:{}", site.ports[0].admin));
    let key = until(|| {
        let failing = run("workflows list top-up --failing");
        let key = failing.split_whitespace().find(|word| word.starts_with("buyer/"));
        key.map(str::to_owned).ok_or(failing)
    });
    let field = |pointer| {
        until(|| {
            let shown = run(&format!("workflows show top-up {key} --json"));
            serde_json::from_str::<Value>(&shown).unwrap().pointer(pointer).cloned().ok_or(shown)
        })
    };

    run(&format!("effects discard {}", field("/waits_for/effect").as_str().unwrap()));
    run(&format!("workflows answer top-up {key} {} done", field("/question/number")));
    await_balance(site.fronts[0], "buyer", 500);
}

/// Runs the first server with the types of version 0, until it has attempted a charge. Returns that charge's key.
#[tokio::main]
async fn leave_a_pending_charge(site: &Site) -> String {
    let (keys, mut attempted) = mpsc::unbounded_channel();
    let effects = Effects::new().on(move |_: Charge, attempt: Attempt| {
        _ = keys.send(attempt.key);
        async { Err("the provider is down".into()) }
    });
    let flags = ReplicaFlags::default()
        .set("id", "0")
        .set("peer", format!("0={}", site.ports[0].peer_address()))
        .set("data", site.directory.join("data-0"))
        .set("admin", "127.0.0.1:0")
        .set("clients", "127.0.0.1:0");
    let server = Server::<Actors<(Auction, Wallet)>>::with_actors("auction", effects);
    let replica = server.spawn(flags).await.unwrap();

    let wallet = replica.system().actor::<Wallet>("buyer");
    for message in [WalletMessage::Credit(20), WalletMessage::TopUp(500)] {
        wallet.request(message).await.unwrap().unwrap();
    }

    let key = attempted.recv().await.unwrap();
    replica.shutdown().await.unwrap();
    key
}

#[test]
fn a_charge_of_version_0_finishes_with_its_key_after_the_upgrade() {
    let site = Site::new(1);
    let key = leave_a_pending_charge(&site);

    let _mock = site.start_mock();
    let _server = site.start_server(CURRENT, 0);
    site.await_ready(0);
    let _front = site.start_front(CURRENT, 0);
    await_balance(site.fronts[0], "buyer", 520);

    let ledger = get(site.mock, "/");
    assert_eq!(Vec::from_iter(ledger["charges"].as_object().unwrap().keys()), [&key]);
}
