//! Settings from the environment and the host name, as a StatefulSet gives them.

use crate::process::{Process, Site, TALLY, await_output};

#[test]
fn one_environment_serves_all_replicas_and_flags_override_it() {
    let site = Site::new(TALLY);
    site.write("tally.toml", "admin = 'overridden:1'\ndata = 'overridden'\ncluster-id = 77");
    let peers = site.peers().replace(" --peer ", ",").replace("--peer ", "");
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
    assert!(site.ok(&format!("{shared} TALLY_DATA=data-1 force --yes")).contains("R1 is now a group of one"));

    site.fails(&format!("{shared} HOSTNAME=laptop serve"), 2, "such as db-2, but it is \"laptop\"");
    site.fails(&format!("{shared} TALLY_DEADLINE=soon serve"), 2, "environment variable TALLY_DEADLINE");
}
