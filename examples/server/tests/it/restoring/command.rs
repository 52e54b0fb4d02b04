//! The command `restore`, which makes a group of one.

use crate::process::{Site, TALLY};

/// Returns a site whose only server has stopped, and has left the backup `monday` with the total 5.
fn backed_up() -> Site {
    let site = Site::new(TALLY);
    let server = site.start_alone("--cluster-id 1").ready();
    site.add(&server, 5);
    site.ok(&format!("backup --to monday --admin {}", server.ports.admin_address()));

    server.stop();
    site.lose_disk(0);
    site
}

/// Restores the first server into `data`, and returns its cluster id.
fn restore(site: &Site, data: &str) -> u64 {
    let peer = site.ports[0].peer_address();
    let output = site.ok(&format!("restore --from monday --data {data} --peer 0={peer}"));

    let rest = output.split_once("new group is cluster-").expect(&output).1;
    rest.split(',').next().unwrap().parse().expect(&output)
}

/// Alerts tell groups apart by their cluster ids, and a job in Kubernetes has the same address in each namespace.
#[test]
fn two_restores_at_one_address_get_different_cluster_ids_that_serve_need_not_be_given() {
    let site = backed_up();
    let cluster = restore(&site, "data-0");
    assert_ne!(restore(&site, "elsewhere"), cluster);

    for (flags, total) in [(String::new(), 6), (format!("--cluster-id {cluster}"), 7)] {
        let server = site.start_alone(&flags).ready();
        assert_eq!(site.status(0).unwrap()["cluster"], cluster);
        assert_eq!(site.add(&server, 1), total);
    }
}

#[test]
fn a_second_server_with_its_usual_peers_is_told_how_to_join_the_restored_one() {
    let site = backed_up();
    let flags = format!("--no-new-group --cluster-id {}", restore(&site, "data-0"));
    let first = site.start_alone(&flags).ready();

    let (code, error) = site.start(1, &flags).ended();
    assert!(code == 78 && error.contains("--join") && error.contains("members add"), "{error}");

    let second = site.join(1, site.ports[1], &first);
    site.members(&format!("add 1 {}", second.ports.peer_address()), &[&first]);
    site.members("promote 1", &[&first]);
    assert_eq!(site.add(&second.ready(), 1), 6);
}
