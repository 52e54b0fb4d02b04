//! What `vsr-kv` gets from the server kit: `members`, `--auto-replace` and the client port.

use super::process::{KvGroup, Replica};
use std::{fs, process::Command};
use vsr_actor::{ClientSecurity, RemoteClient};
use vsr_kv::store::{Operation, Reply, Store};
use vsr_test_support::{free_ports, until_some};

#[test]
fn a_lost_disk_is_replaced_automatically_and_members_needs_the_password() {
    let group = KvGroup::new();
    let flags = ["--auto-replace", "--requirepass", "secret"].map(str::to_owned);
    // The banner of a first start comes only once all have started.
    let start = |id| group.start_with(id, &flags);
    let [first, second, third] = std::thread::scope(|scope| {
        [0, 1, 2].map(|id| scope.spawn(move || start(id))).map(|it| it.join().unwrap())
    });
    [&first, &second, &third].into_iter().for_each(Replica::await_ready);
    assert_eq!(first.say("AUTH secret\r\nSET a 1"), ["+OK", "+OK"]);
    third.kill();
    fs::remove_dir_all(group.data(2)).expect("it was there");
    let third = start(2);
    third.await_ready();
    assert_eq!(third.say("AUTH secret\r\nGET a"), ["+OK", "$1", "1"]);

    let lead = |password| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_vsr-kv"));
        command.args(["members", "lead", "2", "--admin", &third.admin.to_string()]);
        command.env("REDISCLI_AUTH", password).output().expect("it starts")
    };
    assert!(String::from_utf8_lossy(&lead("wrong").stderr).contains("set REDISCLI_AUTH"));
    until_some(
        || (lead("secret").status.success() && third.is_primary()).then_some(()),
        || third.log(),
    );
}

#[tokio::test]
async fn a_remote_client_sees_the_keys_of_the_redis_port() {
    let (group, address) = (KvGroup::alone(), format!("127.0.0.1:{}", free_ports(1)));
    let replica = group.start_with(0, &["--clients".to_owned(), address.clone()]);
    replica.set("a", "1");
    let client = RemoteClient::<Store>::connect([address], ClientSecurity::none())
        .await
        .expect("it listens");
    assert_eq!(client.request(Operation::Size).await, Ok(Reply::Int(1)));
}

#[test]
fn the_redis_port_and_the_client_port_share_the_limit_of_open_files() {
    let group = KvGroup::alone();
    let mut arguments = group.arguments(0);
    arguments.extend(["--data".to_owned(), group.data(0).display().to_string()]);
    arguments
        .extend(["--clients", "127.0.0.1:0", "--client-connections", "5000"].map(str::to_owned));
    let replica = Replica::start_with_files(812, &arguments, &group.directory.join("log-0"));
    // Half of the limit is reserved, and the rest is divided in the ratio of 10 000 to 5000.
    assert!(
        replica.log().contains("accepts 270 and 135 clients instead of 10000 and 5000"),
        "{}",
        replica.log()
    );
}

#[test]
fn an_empty_variable_is_named() {
    for name in ["VSR_KV_REDIS", "VSR_KV_REQUIREPASS"] {
        let output = Command::new(env!("CARGO_BIN_EXE_vsr-kv")).arg("serve").env(name, "").output();
        let text = String::from_utf8_lossy(&output.expect("it starts").stderr).into_owned();
        assert!(text.contains(&format!("{name}: it is empty")), "{text}");
    }
}
