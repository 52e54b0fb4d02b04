//! Settings from the environment and the host name, as a StatefulSet gives them.

use crate::process::{Ports, Process, Site, TALLY, await_output};

#[test]
fn one_environment_serves_all_replicas_and_flags_override_it() {
    let site = Site::new(TALLY);
    site.directory
        .write("tally.toml", "admin = 'overridden:1'\ndata = 'overridden'\ncluster-id = 77");
    let peers = site.peer_flags().replace(" --peer ", ",").replace("--peer ", "");
    let shared = format!(
        "TALLY_CONFIG=tally.toml TALLY_PEER={peers} TALLY_ID_FROM_HOSTNAME=true TALLY_AUTO_REPLACE=true \
         TALLY_ADMIN=overridden:2 TALLY_PORT=tcp://192.0.2.1:7400 TALLY_ADMIN_PORT=tcp://192.0.2.1:8400"
    );
    let start = |id: usize| {
        let flags = site.ports[id].flags();
        let line = format!("{shared} HOSTNAME=tally-{id}.tally TALLY_DATA=data-{id} serve {flags}");
        site.spawn(TALLY, &line, site.ports[id])
    };
    let replicas = [0, 1, 2].map(start).map(Process::ready);
    await_output(&[&replicas[2]], "replica 2 listens");
    assert_eq!(site.add(&replicas[1], 5), 5);
    drop(replicas);
    assert!(site.ok("inspect --data data-2").starts_with("R2 of cluster-77\n"));
    assert!(
        site.ok(&format!("{shared} TALLY_DATA=data-1 force --yes"))
            .contains("R1 is now a group of one")
    );

    site.fails(&format!("{shared} HOSTNAME=laptop serve"), 2, "such as db-2, but it is \"laptop\"");
    site.fails(
        &format!("{shared} TALLY_DEADLINE=soon serve"),
        2,
        "environment variable TALLY_DEADLINE",
    );
}

#[test]
fn commands_use_the_admin_port_of_the_environment() {
    let site = Site::new(TALLY);
    let replica = site.start_alone("").ready();
    let variable =
        format!("TALLY_ADMIN={}", replica.ports.admin_address().replace("127.0.0.1", "0.0.0.0"));
    for command in ["members list", "backup --to monday", "top --once", "add 1"] {
        site.ok(&format!("{variable} {command}"));
    }
    site.ok(&format!(
        "TALLY_ADMIN={} members list --admin {}",
        site.ports[1].admin_address(),
        replica.ports.admin_address()
    ));
}

#[test]
fn serve_warns_of_a_mistyped_variable_without_its_value() {
    let (_, text) =
        Site::new(TALLY).run("TALLY_CLIENT_SECRET=hunter2 TALLY_PORT=1 TALLY_DATA=d serve");
    assert!(
        text.contains("TALLY_CLIENT_SECRET is not a setting") && !text.contains("hunter2"),
        "{text}"
    );
    assert_eq!(text.matches("warning").count(), 1, "{text}");
}

#[test]
fn an_empty_variable_is_named_unless_a_flag_overrides_it() {
    let site = Site::new(TALLY);
    for (name, command) in [
        ("ADMIN", "serve"),
        ("CLIENTS", "serve"),
        ("LISTEN", "serve"),
        ("JOIN", "serve"),
        ("DATA", "serve"),
        ("ID", "serve"),
        ("ADMIN", "members list"),
        ("ADMIN", "top --once"),
        ("ADMIN", "backup --to monday"),
        ("ADMIN", "add 1"),
    ] {
        let (code, text) = site.run(&format!("TALLY_{name}= {command}"));
        let is_named = text.contains(&format!("TALLY_{name}: it is empty")) && !text.contains("--");
        assert!(code != 0 && is_named, "{name} {command}: {text}");
    }
    site.start_alone_with("TALLY_ADMIN= TALLY_CLIENTS= TALLY_JOIN=", "").ready();
}

#[test]
fn the_manifest_keeps_a_majority_through_a_drain_and_the_loss_of_a_node() {
    let page = include_str!("../../../orders/deploy/kubernetes/servers.yaml");
    for text in ["kind: PodDisruptionBudget", "maxUnavailable: 1", "podAntiAffinity:"] {
        assert!(page.contains(text), "{text}");
    }
}

#[test]
fn restore_announces_nothing_if_the_backup_is_missing() {
    let site = Site::new(TALLY);
    let (code, text) = site
        .run(&format!("restore --from monday --data d --peer 0={}", site.ports[0].peer_address()));
    assert!(code == 1 && text.starts_with("error: cannot read monday"), "{text}");
    assert!(!site.directory.join("d").exists());
}

#[test]
fn a_group_grows_and_is_restored_and_returns_to_one_command_line() {
    let (site, fourth) = (Site::new(TALLY), Ports::free());
    let admit = |id: usize, ports: Ports, replicas: &[&Process]| {
        site.members(&format!("add {id} {}", ports.peer_address()), replicas);
        site.members(&format!("promote {id}"), replicas);
    };
    let [first, second, third] = site.start_all("--auto-replace --cluster-id 1");
    let longer =
        format!("--peer 3={} --auto-replace --no-new-group --cluster-id 1", fourth.peer_address());
    let new = site.serve(fourth, &format!("--id 3 --data data-3 {} {longer}", site.peer_flags()));
    admit(3, fourth, &[&first, &second, &third, &new]);
    first.stop();
    let first = site.start(0, &longer).ready();
    assert_eq!(site.add(&first, 5), 5);
    site.eventually(&format!("backup --to monday --admin {}", first.ports.admin_address()));

    drop((first, second, third, new));
    (0..4).for_each(|id| site.lose_disk(id));
    let text = site.ok(&format!(
        "restore --from monday --data data-0 --peer 0={}",
        site.ports[0].peer_address()
    ));
    let cluster =
        text.split("cluster-").nth(1).and_then(|rest| rest.split(',').next()).expect(&text);
    let guarded = format!("--no-new-group --cluster-id {cluster}");
    let first = site.start_alone(&guarded).ready();
    let usual = format!("--auto-replace {guarded}");
    let [second, third] = [1, 2].map(|id| site.start(id, &usual));
    for id in [1, 2] {
        admit(id, site.ports[id], &[&first, &second, &third]);
    }
    first.stop();
    assert_eq!(site.add(&site.start(0, &usual).ready(), 1), 6);
}
