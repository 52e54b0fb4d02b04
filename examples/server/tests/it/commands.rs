//! Every command, for a plain state machine and for a `VsrServer`.

use crate::process::{Binary, Ports, Process, Site, await_output};
use vsr_test_support::until;

macro_rules! for_both {
    ($($test:ident),*) => {
        mod bank { $(#[test] fn $test() { super::$test(crate::process::BANK) })* }
        mod tally { $(#[test] fn $test() { super::$test(crate::process::TALLY) })* }
    };
}

for_both!(
    members_change,
    backup_and_restore,
    force_after_a_lost_majority,
    dev_survives_faults,
    bad_input
);

fn await_member(site: &Site, at: &Process, words: &[&str]) {
    until(|| {
        let list = site.ok(&format!("members list --admin {}", at.ports.admin_address()));
        let is_listed =
            list.lines().any(|line| words.iter().all(|it| line.split(' ').any(|word| word == *it)));
        if is_listed { Ok(()) } else { Err(format!("no {words:?} in\n{list}")) }
    });
}

fn members_change(binary: Binary) {
    let site = Site::new(binary);
    let [first, second, third] = site.start_all("");
    assert_eq!(site.add(&second, 5), 5);

    let fourth = site.join(3, Ports::free(), &first);
    let address = fourth.ports.peer_address();
    site.members(&format!("add 3 {address}"), &[&first, &second, &third]);
    await_member(&site, &first, &["3", "learner", &address]);
    site.members("promote 3", &[&first, &second, &third]);
    let fourth = fourth.ready();
    until(|| {
        site.members("lead 3", &[&fourth]);
        let (code, text) =
            site.run(&format!("members promote 3 --admin {}", first.ports.admin_address()));
        if code == 1 && text.contains("send this command to R3") { Ok(()) } else { Err(text) }
    });
    site.members("remove 0", &[&fourth, &second, &third, &first]);
    let (code, output) = first.ended();
    assert!(code == 0 && output.contains("the group has removed R0"), "{output}");

    drop(third);
    site.lose_disk(2);
    let third = site.join(2, site.ports[2], &second);
    site.members("replace 2 2", &[&second, &fourth]);
    let third = third.ready();
    assert_eq!(site.add(&third, 1), 6);

    fourth.stop();
    let moved = site.join(3, Ports::free(), &second);
    site.members(&format!("move 3 {}", moved.ports.peer_address()), &[&second, &third, &moved]);
    await_member(&site, &second, &["3", &moved.ports.peer_address()]);
    drop(second);
    assert_eq!(site.add(&moved.ready(), 1), 7);
}

fn backup_and_restore(binary: Binary) {
    let site = Site::new(binary);
    let replicas = site.start_all("");
    site.add(&replicas[0], 5);
    let admin = replicas[1].ports.admin_address();
    let top = site.ok(&format!("top --once --admin {admin}"));
    assert!(top.contains("is primary") && top.contains(&site.ports[2].peer_address()), "{top}");
    site.eventually(&format!("backup --to monday --admin {admin}"));
    site.add(&replicas[0], 100);
    site.fails(&format!("backup --to monday --admin {admin}"), 1, "already exists");
    let summary = site.ok("verify monday");
    assert!(summary.starts_with("monday has the state of cluster-"), "{summary}");
    assert_eq!(summary.contains("the total is 5"), binary.name == "tally", "{summary}");

    let ports = Ports::free();
    let restore =
        format!("restore --from monday --data restored --peer 7={}", ports.peer_address());
    let advice = site.ok(&restore);
    site.fails(&restore, 1, &format!("`{} inspect` describes it", binary.name));
    assert!(site.ok("inspect --data restored").contains("members           R7\n"));
    let flags = advice
        .split(&format!("`{} serve", binary.name))
        .nth(1)
        .and_then(|rest| rest.split('`').next());
    let restored = site.serve(ports, &flags.expect(&advice).replace('\'', "")).ready();
    assert_eq!(site.add(&restored, 1), 6);
    assert_eq!(site.add(&replicas[2], 1), 106, "the original group is not affected");
}

fn force_after_a_lost_majority(binary: Binary) {
    let site = Site::new(binary);
    let [first, second, third] = site.start_all("");
    site.add(&first, 5);
    site.fails("inspect --data data-0", 1, "in use by another replica or process");
    drop(first);
    let force = format!("force --data data-0 {}", site.peer_flags());
    site.fails(&format!("{force} --yes"), 1, &format!("`{} members replace`", binary.name));
    drop((second, third));
    site.fails(&force, 1, "nothing was changed");
    let output = site.ok(&format!("{force} --yes"));
    assert!(output.contains(&format!("`{} inspect`", binary.name)), "{output}");
    assert!(site.ok("inspect --data data-0").contains("(forced)"));
    assert_eq!(site.add(&site.start(0, "").ready(), 1), 6);
}

pub(crate) fn start_dev(site: &Site) -> Process {
    let ports = site.ports[0];
    let mut dev =
        site.spawn(site.binary, &format!("dev --port 0 --admin-port {}", ports.admin), ports);
    await_output(&[&dev], "Ctrl-C");
    let banner = dev.output();
    let addresses = banner.split("  clients ").skip(1).filter_map(|rest| rest.split(' ').next());
    dev.clients = addresses.last().expect(&banner).to_owned();
    dev
}

fn dev_survives_faults(binary: Binary) {
    let site = Site::new(binary);
    let dev = start_dev(&site);
    assert_eq!(site.add(&dev, 5), 5);
    for action in ["crash 0", "restart 0", "crash 1"] {
        assert!(dev.post("/do", "", action).ends_with("done"), "{action}");
    }
    assert_eq!(site.add(&dev, 1), 6);
    site.members("lead 2", &[&dev]);
    await_member(&site, &dev, &["1", "silent"]);
    dev.stop();
    let dev = start_dev(&site);
    assert_eq!(site.add(&dev, 1), 7, "the data is kept");
    dev.stop();
}

fn bad_input(binary: Binary) {
    let site = Site::new(binary);
    let replica = site.start_alone("").ready();
    let (admin, unused, name) = (replica.ports.admin_address(), site.ports[1], binary.name);
    let other = format!("serve --id 0 --peer 0={} {}", unused.peer_address(), unused.flags());
    site.directory.write("garbage", "not a backup");
    site.directory.write("bad.toml", "id = 0\nbackup = 1");
    for (line, code, message) in [
        (String::new(), 2, "Usage"),
        ("serve".into(), 2, "id is missing: give --id"),
        ("serve --config bad.toml".into(), 2, "line 2, column 1: unknown field `backup`"),
        (format!("{other} --data data-0"), 1, "in use by another replica or process"),
        (
            format!("{other} --data new --no-new-group"),
            78,
            &format!("`{name} members replace 0 0`"),
        ),
        (
            format!("{other} --data new --auto-replace"),
            2,
            "cannot tell a lost disk from its first start",
        ),
        (format!("{other} --data new --listen {admin}"), 1, "give another address with --listen"),
        ("dev --memory --data d".into(), 2, "--memory"),
        ("members".into(), 2, "Usage"),
        ("members promote x".into(), 2, "invalid value 'x'"),
        ("members add 3 nowhere".into(), 2, "the address has no port"),
        (format!("members list --admin {}", unused.admin_address()), 1, "no replica answers at"),
        (
            format!("members list --admin {}", replica.ports.peer_address()),
            1,
            "the admin port of a running replica",
        ),
        (format!("members remove 0 --admin {admin}"), 1, "a group needs at least one voter"),
        (
            format!("members add 3 {} --admin {admin}", unused.peer_address()),
            1,
            "start it there first",
        ),
        (
            format!("members promote 7 --admin {admin}"),
            1,
            &format!("`{name} members add 7 HOST:PORT`"),
        ),
        (format!("top --once --admin {}", unused.admin_address()), 1, "no replica answers at"),
        (format!("backup --to no/such/file --admin {admin}"), 1, "cannot write no/such/file"),
        ("verify garbage".into(), 1, "garbage"),
        (
            format!("restore --from garbage --data other --peer 0={}", unused.peer_address()),
            1,
            "garbage",
        ),
        ("inspect --data nothing".into(), 1, "is not the directory of a replica"),
        ("force".into(), 2, "data is missing"),
    ] {
        site.fails(&line, code, message);
    }
    for command in [
        "", "dev", "serve", "members", "top", "backup", "verify", "restore", "archive", "inspect",
        "force",
    ] {
        let help = site.ok(&format!("{command} --help"));
        assert!(!["vsr-kv", "Redis", "VSR."].iter().any(|word| help.contains(word)), "{help}");
    }
    assert_eq!(site.add(&replica, 1), 1, "nothing has disturbed the replica");
}
