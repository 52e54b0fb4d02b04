//! A broken link between two backup replicas is reported everywhere, although all replicas are ready.

use super::{
    lost_majority::told,
    members::order,
    process::{KvGroup, Replica},
};
use serde_json::{Value, json};
use std::net::TcpListener;
use vsr_test_support::until_some;

/// Waits until `/status`, `VSR.MEMBERS`, `/metrics` and `top` of a replica all report this.
fn await_report(replica: &Replica, status: &Value, members: &str, metrics: &[&str], top: &str) {
    let reports = || {
        let (_, shown) = told(&["top", "--once", "--admin", &replica.admin.to_string()]);
        let reply = replica.say("VSR.MEMBERS").into_iter().filter(|line| !line.starts_with('$'));
        let (_, text) = replica.get("/metrics");
        let series =
            text.lines().filter(|it| it.starts_with("vsr_tolerated") || it.starts_with("vsr_link"));
        let series: Vec<_> = series.map(str::to_owned).collect();
        (
            replica.status()["fault_tolerance"].clone(),
            reply.collect::<Vec<_>>().join(" "),
            series,
            shown,
        )
    };
    let agree = || {
        let (in_status, reply, series, shown) = reports();
        let has_metrics =
            metrics.iter().all(|wanted| series.iter().any(|line| line.ends_with(wanted)));
        (in_status == *status && reply.ends_with(members) && has_metrics && shown.contains(top))
            .then_some(())
    };
    until_some(agree, || format!("{:#?}", reports()));
}

#[test]
fn a_missing_link_between_backups_is_named_until_it_is_healed() {
    let mut group = KvGroup::new();
    let right = group.peers.clone();
    // R1 and R2 look for each other at a port that never answers.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let mut replicas = Vec::new();
    for id in 0..3 {
        group.peers.clone_from(&right);
        if id > 0 {
            group.peers[3 - id] =
                format!("{}={}", 3 - id, silent.local_addr().expect("it is bound"));
        }
        replicas.push(group.start_with(id, &["--cluster-id", "7"].map(str::to_owned)));
    }
    replicas.iter().for_each(Replica::await_ready);
    let all: Vec<_> = replicas.iter().collect();
    for (id, replica) in replicas.iter().enumerate() {
        await_report(
            replica,
            &json!({ "failures": 0, "unreachable": [], "missing_links": [[1, 2]] }),
            "tolerated_failures :0 unreachable *0 missing_links *1 R1-R2",
            &[&format!("replica=\"{id}\"}} 0"), "link=\"R1-R2\"} 1"],
            "the group survives no further failure: R1 and R2 cannot reach each other",
        );
        replica.await_ready();
    }

    order(&all, &format!("VSR.MOVE {}", right[2].replace('=', " ")));
    for (id, replica) in replicas.iter().enumerate() {
        await_report(
            replica,
            &json!({ "failures": 1, "unreachable": [], "missing_links": [] }),
            "tolerated_failures :1 unreachable *0 missing_links *0",
            &[&format!("replica=\"{id}\"}} 1"), "link=\"R1-R2\"} 0"],
            "the group survives 1 more failure",
        );
    }

    replicas.pop().expect("three").kill();
    await_report(
        &replicas[0],
        &json!({ "failures": 0, "unreachable": [2], "missing_links": [] }),
        "tolerated_failures :0 unreachable *1 R2 missing_links *0",
        &["replica=\"0\"} 0"],
        "the group survives no further failure: R2 is unreachable",
    );
}
