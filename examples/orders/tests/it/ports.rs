//! What a load balancer and a backup job need from a server's ports.

use crate::shop::{CURRENT, Shop};
use vsr_test_support::{get, until};

#[test]
fn a_server_without_its_group_refuses_until_it_has_one() {
    let shop = Shop::new(2);
    let _first = shop.start(CURRENT, 0, "ORDERS_DEADLINE=1s ORDERS_AUTO_REPLACE=false");
    let await_answer = |text: &str| {
        until(|| {
            let answer =
                get(("127.0.0.1", shop.ports(0)[3]), "/order/needs-approval").unwrap_or_default();
            if answer.contains(text) { Ok(answer) } else { Err(answer) }
        })
    };

    let refusal = await_answer("this server is not ready");
    assert!(refusal.starts_with("HTTP/1.1 503") && refusal.contains("retry-after"), "{refusal}");

    let _second = shop.start(CURRENT, 1, "");
    await_answer("HTTP/1.1 200");
}

#[test]
fn a_new_admin_token_replaces_the_old_one_and_a_new_peer_secret_is_reported() {
    let shop = Shop::new(1);
    shop.directory.write("token", "old");
    shop.directory.write("secret", "0123456789abcdef".repeat(4));
    let server =
        shop.start(CURRENT, 0, "ORDERS_ADMIN_TOKEN_FILE=token ORDERS_PEER_SECRET_FILE=secret");
    shop.await_ready(0);

    let await_log =
        |text: &str| until(|| server.output().contains(text).then_some(()).ok_or(server.output()));
    let is_accepted = |token: &str| shop.run(&format!("VSR_ADMIN_TOKEN={token} effects list")).0;

    shop.directory.write("token", "");
    await_log("it is empty");
    assert!(is_accepted("old"));

    shop.directory.write("token", "new\r\n");
    await_log("reloaded its token");
    assert_eq!(["new", "old"].map(is_accepted), [true, false]);

    shop.directory.write("secret", "fedcba9876543210".repeat(4));
    await_log("stop all replicas");
}

#[test]
fn each_command_skips_an_address_that_is_down() {
    let mut shop = Shop::new(2);
    shop.servers = 1;
    let (shop, _server) = shop.stocked("");

    let admins = format!("127.0.0.1:{},127.0.0.1:{}", shop.ports(1)[2], shop.ports(0)[2]);
    for command in
        ["backup --to backup", "workflows list", "actors list", "top --once", "members list"]
    {
        shop.spawn(CURRENT, &format!("{command} --admin {admins}")).await_success();
    }
}
