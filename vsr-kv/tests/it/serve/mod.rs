//! `vsr-kv serve`: three processes on three directories.

mod access;
mod backups;
mod fault_tolerance;
mod force_guard;
mod former_directories;
mod kit;
mod lost_majority;
mod maxmemory;
mod members;
mod offline;
mod process;
mod security;
mod starts;

use lost_majority::told;
use process::{KvGroup, Replica, refused};
use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpStream,
};
use vsr_test_support::until_some;

/// Nothing that the others have not done yet is asked of them: settings of another group, on a directory of
/// this one.
fn refuse(group: &KvGroup, arguments: &[String], data: usize) -> (Option<i32>, String) {
    let mut arguments = arguments.to_vec();
    arguments.extend(["--data".to_owned(), group.data(data).display().to_string()]);
    refused(&arguments, &group.directory.join("refused"))
}

/// The place of the one that leads. On a busy machine there may be none for a while.
fn leader(replicas: &[Option<Replica>]) -> usize {
    let leads = |replica: &Option<Replica>| replica.as_ref().is_some_and(Replica::is_primary);
    until_some(|| replicas.iter().position(leads), || "no primary".to_owned())
}

#[test]
fn three_processes_survive_kills_and_orderly_ends() {
    let group = KvGroup::new();
    let mut replicas: Vec<_> = group.start_all().into_iter().map(Some).collect();
    // A backup takes writes, too.
    replicas[1].as_ref().expect("it runs").set("a", "1");
    let primary = leader(&replicas);
    replicas[primary].take().expect("it runs").kill();
    let other = (primary + 1) % 3;
    replicas[other].as_ref().expect("it runs").set("b", "2");
    let again = group.start(primary);
    again.await_ready();
    assert_eq!((again.value("a"), again.value("b")), ("1".to_owned(), "2".to_owned()));
    replicas[primary] = Some(again);
    // Told to end, a primary hands over first.
    let primary = leader(&replicas);
    assert_eq!(replicas[primary].take().expect("it runs").terminate(), Some(0));
    let next = replicas[leader(&replicas)].as_ref().expect("it runs");
    assert_eq!(next.value("b"), "2");
    replicas[primary] = Some(group.start(primary));
    replicas.iter().flatten().for_each(Replica::await_ready);
    // All at once: everything is on the disks.
    replicas[0].as_ref().expect("it runs").set("c", "3");
    replicas.into_iter().flatten().for_each(Replica::kill);
    for replica in &group.start_all() {
        assert_eq!(["a", "b", "c"].map(|key| replica.value(key)), ["1", "2", "3"]);
    }
}

#[test]
fn top_shows_what_any_replica_knows_of_the_others() {
    let group = KvGroup::new();
    let mut replicas = group.start_all();
    replicas[0].set("a", "1");
    replicas.pop().expect("three").kill();
    let line = |of: &Replica, id: usize| {
        let (done, text) = told(&["top", "--once", "--admin", &of.admin.to_string()]);
        assert!(done, "{text}");
        let line =
            text.lines().skip(1).find(|line| line.trim_start().starts_with(&format!("R{id} ")));
        line.unwrap_or_else(|| panic!("{text}")).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let lines = |of: usize| (0..3).map(|id| line(&replicas[of], id)).collect::<Vec<_>>();
    // On a busy machine the view may change meanwhile.
    let as_it_is = || {
        let primary = replicas.iter().position(Replica::is_primary)?;
        let backup = 1 - primary;
        let (of_primary, of_backup) = (lines(primary), lines(backup));
        let knows = of_primary[primary].starts_with(&format!("R{primary} primary normal v"))
            && of_primary[primary].contains(&format!(" 2 2 2 0 R{backup} 127.0.0.1:"))
            && of_primary[backup].starts_with(&format!("R{backup} backup reachable v"))
            && of_primary[backup].contains(" 2 - - 0 - 127.0.0.1:")
            && of_primary[2].starts_with("R2 backup silent - ");
        // A backup knows who leads, and what is committed.
        let hears = of_backup[primary].starts_with(&format!("R{primary} primary reachable v"))
            && of_backup[primary].contains(" - 2 - - - 127.0.0.1:");
        (knows && hears).then_some(())
    };
    until_some(as_it_is, || format!("{:?}\n{:?}", lines(0), lines(1)));
}

#[test]
fn a_second_signal_makes_the_process_exit_immediately() {
    let group = KvGroup::new();
    let mut replicas = group.start_all();
    let last = replicas.pop().expect("three");
    replicas.into_iter().for_each(Replica::kill);
    // There is nobody with whom this could be done: an orderly end waits for it.
    let _waits = last.begin("SET a 1");
    last.signal(&["TERM", "INT"]);
    let (code, told) = last.ended();
    assert_eq!(code, Some(1), "{told}");
    assert!(
        told.contains("second signal: exiting immediately") && !told.contains("shutdown complete"),
        "{told}"
    );
}

#[test]
fn a_directory_of_another_replica_or_cluster_or_one_that_was_emptied_is_refused() {
    let group = KvGroup::new();
    let mut replicas = group.start_all();
    assert_eq!(replicas.pop().expect("three").terminate(), Some(0));
    let mut arguments = group.arguments(0);
    arguments.extend(["--listen", "127.0.0.1:0"].map(str::to_owned));
    let in_use = refuse(&group, &arguments, 0);
    assert_eq!(in_use.0, Some(1), "{}", in_use.1);
    assert!(in_use.1.contains("data-0") && in_use.1.contains("in use"), "{}", in_use.1);
    assert_eq!(replicas.pop().expect("three").terminate(), Some(0));
    // What a power cut may leave of a file.
    let record = group.data(2).join("record");
    let good = fs::read(&record).expect("it is there");
    fs::write(&record, []).expect("it can be written");
    let damaged = refuse(&group, &group.arguments(2), 2);
    assert_eq!(damaged.0, Some(78), "{}", damaged.1);
    assert!(damaged.1.contains("both copies of the record"), "{}", damaged.1);
    fs::write(&record, good).expect("it can be written");
    let other_id = refuse(&group, &group.arguments(1), 2);
    assert_eq!(other_id.0, Some(78), "{}", other_id.1);
    assert!(
        other_id.1.contains("R2 of group-0") && other_id.1.contains("R1 of group-0"),
        "{}",
        other_id.1
    );
    let mut arguments = group.arguments(2);
    arguments.extend(["--cluster-id".to_owned(), "7".to_owned()]);
    let other_cluster = refuse(&group, &arguments, 2);
    assert_eq!(other_cluster.0, Some(78), "{}", other_cluster.1);
    assert!(
        other_cluster.1.contains("cluster-7") && other_cluster.1.contains("--cluster-id"),
        "{}",
        other_cluster.1
    );
    // The group knows R1 by what was in its directory.
    fs::remove_dir_all(group.data(1)).expect("it is there");
    let second = group.start(2);
    second.await_ready();
    let (code, told) = group.start(1).ended();
    assert_eq!(code, Some(78), "{told}");
    assert!(told.contains("was wiped or replaced") && told.contains("restore it"), "{told}");
    // Two of three go on.
    second.set("k", "v");
}

#[test]
fn the_admin_port_answers_and_settings_come_from_a_file() {
    let group = KvGroup::new();
    let settings = group.directory.join("settings.toml");
    let peers = group.peers.iter().map(|peer| format!("\"{peer}\"")).collect::<Vec<_>>().join(", ");
    let text = format!(
        "id = 0\npeer = [{peers}]\nredis = \"127.0.0.1:0\"\nadmin = \"127.0.0.1:0\"\ndata = {:?}\nheartbeat-interval = \"20ms\"\nheartbeat-timeout = \"150ms\"\ndeadline = \"50ms\"\n",
        group.data(0)
    );
    fs::write(&settings, &text).expect("it can be written");
    let arguments = ["--config".to_owned(), settings.display().to_string()];
    let first = Replica::start(&arguments, &group.directory.join("log-0"));
    // Alone it lives, but is not ready.
    assert_eq!(first.get("/healthz"), (200, "ok\n".to_owned()));
    let (code, told) = first.get("/readyz");
    assert!(code == 503 && told.starts_with("forming"), "{code} {told}");
    assert!(first.say("SET k v")[0].starts_with("-LOADING "));
    let others = [group.start(1), group.start(2)];
    first.await_ready();
    others.iter().for_each(Replica::await_ready);
    // On a busy machine the view may change at any time.
    let status = until_some(
        || Some(first.status()).filter(|status| status["ready"] == true),
        || first.log(),
    );
    assert_eq!((&status["replica"], &status["storage"]["durability"]), (&0.into(), &"sync".into()));
    assert_eq!(status["peers"][0]["id"], 1);
    assert!(status["peers"][0]["transport"]["bytes_out"].as_u64() > Some(0), "{status}");
    let normal = "vsr_status{group=\"0\",replica=\"0\",status=\"normal\"} 1";
    let metrics = || Some(first.get("/metrics")).filter(|(_, metrics)| metrics.contains(normal));
    let (code, metrics) = until_some(metrics, || first.get("/metrics").1);
    assert_eq!(code, 200);
    assert!(
        metrics.contains("vsr_kv_errors_total{replica=\"0\",error=\"LOADING\"} 1"),
        "{metrics}"
    );
    let (code, head, body) = first.ask("HEAD", "/status").expect("an answer");
    assert!(code == 200 && body.is_empty() && head.contains("content-length"), "{head}");
    let (code, head, _) = first.ask("POST", "/metrics").expect("an answer");
    assert!(code == 405 && head.contains("allow: get, head"), "{head}");
    assert_eq!(first.get("/nope").0, 404);
    assert!(
        first
            .ask("GET", &format!("/{}", "x".repeat(20_000)))
            .map_or(true, |(code, ..)| code >= 400)
    );
    fs::write(&settings, text.replace("data =", "dada =")).expect("it can be written");
    let (code, told) = refused(&arguments, &group.directory.join("refused"));
    assert!(code == Some(2) && told.contains("`dada`") && told.contains("settings.toml"), "{told}");
}

/// Each takes a descriptor, and the log needs some, too.
#[cfg(unix)]
#[test]
fn clients_beyond_the_limit_of_open_files_are_refused() {
    let group = KvGroup::alone();
    let mut arguments = group.arguments(0);
    arguments.extend(["--data".to_owned(), group.data(0).display().to_string()]);
    let replica = Replica::start_with_files(100, &arguments, &group.directory.join("log-0"));
    replica.await_ready();
    let mut clients = Vec::new();
    let mut answers = |expected: &str| {
        let mut client = TcpStream::connect(replica.redis).expect("it listens");
        // To somebody who is refused this may come too late.
        let _ = client.write_all(b"PING\r\n");
        let mut answer = String::new();
        BufReader::new(&client).read_line(&mut answer).expect("an answer");
        clients.push(client);
        assert_eq!(answer.trim_end(), expected, "client {}", clients.len());
    };
    // With so few descriptors half of them are for clients.
    (0..50).for_each(|_| answers("+PONG"));
    (50..120).for_each(|_| answers("-ERR max number of clients reached"));
    let (code, metrics) = replica.get("/metrics");
    assert_eq!(code, 200);
    for (metric, value) in [
        ("clients", 50),
        ("connections_total", 120),
        ("connections_refused_total", 70),
        ("commands_total", 50),
    ] {
        let line = format!("vsr_kv_{metric}{{replica=\"0\"}} {value}");
        assert!(metrics.contains(&line), "{line}, not as in\n{metrics}");
    }
}
