//! Members are added, removed and replaced while three processes serve clients.

use super::process::{KvGroup, Replica, refused};
use std::fs;
use vsr_test_support::{free_ports, until_some};

impl KvGroup {
    /// One that is to join, at a port of its own.
    pub(super) fn join(&self, id: usize, port: u16, through: &str) -> Replica {
        Replica::start(&self.joining(id, port, through), &self.directory.join(format!("log-{id}")))
    }

    pub(super) fn joining(&self, id: usize, port: u16, through: &str) -> Vec<String> {
        let listen = format!("127.0.0.1:{port}");
        let data = self.data(id).display().to_string();
        let own = ["--join", through, "--listen", &listen, "--data", &data].map(str::to_owned);
        // The rest is as for all others, but for the list of peers.
        let all = self.arguments(id);
        let peers = all.iter().position(|it| it == "--peer").expect("there are some");
        let rest = all.iter().skip(peers + 2 * self.peers.len());
        all[..peers].iter().chain(rest).cloned().chain(own).collect()
    }
}

/// Gives an order to whoever leads, however often that changes, until it is done.
pub(super) fn order(replicas: &[&Replica], order: &str) {
    let mut told = Vec::new();
    let done = || {
        told = replicas.iter().flat_map(|replica| replica.say(order)).collect();
        told.iter().any(|line| line == "+OK").then_some(())
    };
    until_some(done, || format!("no replica has executed {order}"));
}

/// Has the others remove a member. Where it leads, as it may on a busy machine, it hands over first.
pub(super) fn remove(id: usize, member: &Replica, others: &[&Replica]) {
    let leads = format!("send this command to R{id}:");
    let mut told = Vec::new();
    let done = || {
        told = others.iter().flat_map(|replica| replica.say(&format!("VSR.REMOVE {id}"))).collect();
        if told.iter().any(|line| line == "+OK") {
            return Some(());
        }
        // Not after it was removed: it has ended then.
        if told.iter().any(|line| line.contains(&leads)) {
            member.say(&format!("VSR.LEAD {}", (id + 1) % 3));
        }
        None
    };
    until_some(done, || format!("no replica has removed R{id}"));
}

#[test]
fn a_lost_disk_is_replaced_and_members_come_and_go() {
    let group = KvGroup::new();
    let mut replicas = group.start_all();
    replicas[1].set("a", "1");
    let (first, own) = (address(&group.peers[0]), address(&group.peers[2]));

    // The disk of the third is gone. An empty one takes its seat.
    replicas.pop().expect("three").kill();
    fs::remove_dir_all(group.data(2)).expect("it was there");
    let own = own.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("a port");
    let third = group.join(2, own, &first);
    order(&[&replicas[0], &replicas[1]], "VSR.REPLACE 2 2");
    third.await_ready();
    assert_eq!(third.value("a"), "1");

    // A fourth comes, leads, and the first goes.
    let place = free_ports(1);
    let fourth = group.join(3, place, &first);
    order(&[&replicas[0], &replicas[1], &third], &format!("VSR.ADD 3 127.0.0.1:{place}"));
    fourth.await_ready();
    order(&[&replicas[0], &replicas[1], &third], "VSR.PROMOTE 3");
    let sent_on = || {
        order(&[&replicas[0], &replicas[1], &third, &fourth], "VSR.LEAD 3");
        let answer = replicas[1].say("VSR.PROMOTE 3").remove(0);
        (answer.starts_with("-NOTPRIMARY") && answer.contains("R3")).then_some(())
    };
    until_some(sent_on, || fourth.log());
    remove(0, &replicas[0], &[&replicas[1], &third, &fourth]);
    // Done already is done.
    order(&[&replicas[1], &third, &fourth], "VSR.REMOVE 0");
    let (code, told) = replicas.remove(0).ended();
    assert_eq!(code, Some(0), "{told}");
    assert!(told.contains("the group has removed R0"), "{told}");
    let mut arguments = group.arguments(0);
    arguments.extend(["--data".to_owned(), group.data(0).display().to_string()]);
    let (code, told) = refused(&arguments, &group.directory.join("again"));
    assert_eq!(code, Some(78), "{told}");
    fourth.set("b", "2");

    // All end at once, and know each other from their directories.
    let second = replicas.remove(0);
    [second, third, fourth].into_iter().for_each(Replica::kill);
    let second = group.start(1);
    // Nobody is where the others are told to ask.
    let (third, fourth) = (group.join(2, own, &first), group.join(3, place, &first));
    for replica in [&second, &third, &fourth] {
        replica.await_ready();
        assert_eq!(["a", "b"].map(|key| replica.value(key)), ["1", "2"]);
    }
}

/// A supervisor starts it as it always has, on an empty disk: its flags know of no group but one that begins
/// with it.
#[test]
fn a_founder_that_lost_its_disk_does_not_begin_a_second_group() {
    let group = KvGroup::alone();
    let own = group.peers[0].split_once('=').expect("an id").1.to_owned();
    let first = group.start(0);
    first.set("a", "1");
    let place = free_ports(1);
    let second = group.join(1, place, &own);
    // It is heard before anybody has said who it is.
    let waits = || first.say("VSR.MEMBERS").iter().any(|line| line == "outside").then_some(());
    until_some(waits, || first.log());
    let wrong = first.say(&format!("VSR.ADD 1 {own}"));
    assert!(
        wrong[0].starts_with("-ERR R1 does not answer at") || wrong[0].contains("listens at"),
        "{wrong:?}"
    );
    order(&[&first], &format!("VSR.ADD 1 127.0.0.1:{place}"));
    second.await_ready();
    order(&[&first], "VSR.PROMOTE 1");
    first.kill();
    fs::remove_dir_all(group.data(0)).expect("it was there");
    let (code, told) = group.start(0).ended();
    assert!(code == Some(78) && told.contains("the storage of R0 was emptied"), "{told}");
    drop(second);
}

fn address(peer: &str) -> String {
    peer.split_once('=').expect("an id").1.to_owned()
}

/// Waits until `VSR.MEMBERS` at a replica shows these addresses.
fn await_addresses(replica: &Replica, wanted: &[String]) {
    let has_all = || {
        let lines = replica.say("VSR.MEMBERS");
        wanted.iter().all(|address| lines.contains(address)).then_some(())
    };
    until_some(has_all, || format!("{wanted:?} are not in {:?}", replica.say("VSR.MEMBERS")));
}

/// Gives two of three seats to joiners at new addresses with `VSR.REPLACE` alone, and then stops the third
/// replica.
fn replace_both_backups(new_ids: [usize; 2]) {
    let group = KvGroup::new();
    let mut founders = group.start_all();
    let first = founders.remove(0);
    order(&[&first, &founders[0], &founders[1]], "VSR.LEAD 0");
    let (mut joiners, mut addresses) = (Vec::new(), Vec::new());
    for (old, new) in (1..).zip(new_ids) {
        founders.remove(0).kill();
        fs::remove_dir_all(group.data(old)).expect("it was there");
        let port = free_ports(1);
        joiners.push(group.join(new, port, &address(&group.peers[0])));
        addresses.push(format!("127.0.0.1:{port}"));
        let running: Vec<_> = [&first].into_iter().chain(&founders).chain(&joiners).collect();
        order(&running, &format!("VSR.REPLACE {old} {new}"));
        joiners.iter().for_each(Replica::await_ready);
    }
    await_addresses(&joiners[1], &addresses);
    first.kill();
    order(&[&joiners[0], &joiners[1]], "SET k 1");
}

#[test]
fn voters_that_were_never_added_have_addresses() {
    replace_both_backups([3, 4]);
}

#[test]
fn new_disks_at_new_addresses_find_each_other() {
    replace_both_backups([1, 2]);
}

#[test]
fn an_address_is_refused_unless_the_replica_answers_there() {
    let (group, other) = (KvGroup::alone(), KvGroup::alone());
    let (first, namesake) = (group.start(0), other.start(0));
    [&first, &namesake].into_iter().for_each(Replica::await_ready);
    let refused = first.say(&format!("VSR.MOVE 0 {}", address(&other.peers[0]))).remove(0);
    assert!(refused.starts_with("-ERR R0 of cluster-"), "{refused}");
    order(&[&first], &format!("VSR.MOVE 0 {}", address(&group.peers[0])));
    let refused = first.say("VSR.PROMOTE 7").remove(0);
    assert!(
        refused.contains("no address is known for R7") && refused.contains("VSR.ADD 7"),
        "{refused}"
    );
}

#[test]
fn a_group_that_was_forced_before_its_first_change_stores_the_founders_address() {
    let group = KvGroup::new();
    let replicas = group.start_all();
    replicas[0].set("a", "1");
    replicas.into_iter().for_each(Replica::kill);
    let mut force = std::process::Command::new(env!("CARGO_BIN_EXE_vsr-kv"));
    force.args(["force", "--yes", "--data"]).arg(group.data(0));
    force.args(group.peers.iter().flat_map(|peer| ["--peer", peer]));
    let forced = force.output().expect("it runs");
    assert!(forced.status.success(), "{forced:?}");
    let (first, own) = (group.start(0), address(&group.peers[0]));
    let ports = [free_ports(1), free_ports(1)];
    let second = group.join(3, ports[0], &own);
    order(&[&first], &format!("VSR.ADD 3 127.0.0.1:{}", ports[0]));
    // Its flags do not name the founder, so it shows what the group has stored.
    let third = group.join(4, ports[1], &format!("127.0.0.1:{}", ports[0]));
    order(&[&first], &format!("VSR.ADD 4 127.0.0.1:{}", ports[1]));
    await_addresses(&third, &[own]);
    drop(second);
}
