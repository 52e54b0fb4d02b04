//! An operator restores the site from a backup.

use crate::{
    http::{Events, await_balance, get, submit},
    process::{CURRENT, Site},
};
use serde_json::json;
use vsr_test_support::until;

#[test]
fn a_charge_in_a_backup_is_held_and_then_credited_without_a_second_payment() {
    let site = Site::new(1);
    let ([port, _], admin) = (site.fronts, format!("--admin 127.0.0.1:{}", site.ports[0].admin));
    let mut server = site.start_server(CURRENT, 0);
    site.await_ready(0);
    let front = site.start_front(CURRENT, 0);

    // The mock starts after the backup, so the charge is pending in the backup and paid afterwards.
    submit(port, "top-ups", "1", json!({ "wallet": "buyer", "cents": 500 }));
    until(|| {
        let effects = site.run(&format!("effects list {admin}"));
        if effects.contains("charge") { Ok(()) } else { Err(effects) }
    });
    site.run(&format!("backup --to backup {admin}"));
    let _mock = site.start_mock();
    await_balance(port, "buyer", 500);
    submit(
        port,
        "auctions",
        "lost",
        json!({ "title": "Lamp", "seller": "seller", "seconds": 600 }),
    );
    let lost_position = Events::open(port, "", None).expect("it listens").named().id;

    drop(front);
    server.stop();
    std::fs::remove_dir_all(site.directory.join("data-0")).expect("it exists");
    let advice = site.run(&format!(
        "restore --from backup --data data-0 --peer 0=127.0.0.1:{}",
        site.ports[0].peers
    ));
    let cluster =
        advice.split_once("--cluster-id ").and_then(|it| it.1.split('`').next()).expect(&advice);
    let _server = site.start_server_with(CURRENT, 0, &format!("--cluster-id {cluster}"));
    site.await_ready(0);
    let _front = site.start_front(CURRENT, 0);

    let first = Events::open(port, "", lost_position.as_deref()).expect("it listens").named();
    assert_eq!((first.name.as_str(), first.data), ("reset", json!([])));
    let effects = site.run(&format!("effects list {admin}"));
    assert!(effects.contains("charge") && effects.contains("held"), "{effects}");
    assert_eq!(get(port, "/api/wallet?wallet=buyer")["cents"], 0);

    site.run(&format!("effects resume {admin}"));
    site.run(&format!("workflows release {admin}"));
    await_balance(port, "buyer", 500);
    assert_eq!(get(site.mock, "/")["charges"].as_object().expect("a map").len(), 1);
}
