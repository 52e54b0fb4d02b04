//! Showing, holding and activating the versions of a state machine.

use crate::process::{ALARM, Process, Site, TALLY};
use serde_json::{Value, json};
use vsr_test_support::until;

fn admins(replicas: &[&Process]) -> String {
    replicas.iter().map(|replica| replica.ports.admin_address()).collect::<Vec<_>>().join(",")
}

/// Waits until the `members list` of one replica contains `text`, and returns the replica and the list.
fn await_list<'a>(site: &Site, replicas: &[&'a Process], text: &str) -> (&'a Process, String) {
    until(|| {
        let list = |at: &'a Process| {
            (at, site.run(&format!("members list --admin {}", at.ports.admin_address())).1)
        };
        let lists: Vec<_> = replicas.iter().copied().map(list).collect();
        let all: String = lists.iter().map(|(_, list)| list.as_str()).collect();
        lists
            .into_iter()
            .find(|(_, list)| list.contains(text))
            .ok_or(format!("no {text:?} in\n{all}"))
    })
}

/// Repeats `members activate` until the primary refuses it with `text`. A failover may cause other errors.
fn await_refusal(site: &Site, replicas: &[&Process], version: u32, text: &str) {
    until(|| match site.run(&format!("members activate {version} --admin {}", admins(replicas))) {
        (0, output) => panic!("version {version} was activated: {output}"),
        (1, output) if output.contains(text) && output.lines().count() == 1 => Ok(()),
        other => Err(format!("no {text:?} in {other:?}")),
    });
}

/// Activates a version. If a failover hides the success, the next attempt finds the version active.
fn activate(site: &Site, replicas: &[&Process], version: u32) {
    until(|| match site.run(&format!("members activate {version} --admin {}", admins(replicas))) {
        (0, output) if output == "done\n" => Ok(()),
        (1, output) if output.contains("already active") => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

/// Returns the version under which the group executes a message.
fn executing_version(replica: &Process) -> u32 {
    until(|| {
        let answer = replica.post("/alarm", "", "");
        let version =
            answer.split_once("\r\n\r\nversion ").and_then(|(_, rest)| rest[..1].parse().ok());
        version.ok_or(answer)
    })
}

#[test]
fn a_held_version_is_shown_rolled_back_and_activated() {
    let site = Site::new(ALARM);
    site.directory.write("hold.toml", "hold-version = true");
    let [first, second, third] =
        [0, 1, 2].map(|id| site.start_with("RELEASE=1", id, "")).map(Process::ready);
    assert_eq!(executing_version(&first), 1);
    await_refusal(&site, &[&first, &second, &third], 2, "no member's binary offers version 2");

    first.stop();
    let first = site.start_with("RELEASE=2", 0, "--hold-version").ready();
    second.stop();
    let second = site.start_with("RELEASE=2 ALARM_HOLD_VERSION=true", 1, "").ready();
    let all = [&first, &second, &third];
    await_list(
        &site,
        &all,
        "waiting for R2 to be upgraded, and then for `alarm members activate 2`",
    );
    await_refusal(&site, &all, 2, "not supported by the binary running on R2");

    third.stop();
    let third = site.start_with("RELEASE=2", 2, "--config hold.toml").ready();
    let all = [&first, &second, &third];
    let (_, list) = await_list(&site, &all, "held by R0, R1, R2: to end the upgrade, run");
    assert!(
        list.contains("Version 1 is active.") && list.contains("can still roll back"),
        "{list}"
    );
    assert!(list.contains("holds it only until its trial has passed"), "{list}");
    assert_eq!(list.lines().filter(|line| line.ends_with("  2 (holds)")).count(), 3, "{list}");
    let (backup, _) = await_list(&site, &all, "Only the primary knows");
    let (_, list) = site.run(&format!(
        "members list --admin {},{}",
        backup.ports.admin_address(),
        admins(&all)
    ));
    assert!(list.contains("held by R0, R1, R2"), "the command finds the primary: {list}");
    assert_eq!(executing_version(&first), 1);

    third.stop();
    let third = site.start_with("RELEASE=1", 2, "").ready();
    assert_eq!(executing_version(&third), 1, "the old binary runs again");
    await_list(&site, &[&first, &second, &third], "waiting for R2 to be upgraded");

    third.stop();
    let third = site.start_with("RELEASE=2", 2, "").ready();
    let all = [&first, &second, &third];
    await_list(&site, &all, "held by R0, R1:");
    until(|| {
        match site.run(&format!("members activate 1 --admin {}", first.ports.admin_address())) {
            (1, output) if output.contains("send this command to R1") => Ok(()),
            other => Err(format!(
                "{other:?} after {:?}",
                site.run(&format!("members lead 1 --admin {}", admins(&all)))
            )),
        }
    });
    activate(&site, &all, 2);
    assert_eq!(executing_version(&third), 2);
    let (_, list) = await_list(&site, &all, "Version 2 is active.");
    assert!(!list.contains("roll back"), "{list}");
    await_list(&site, &all, "The actors have format 2 on all members");
    await_refusal(&site, &all, 2, "version 2 is already active");
    await_refusal(&site, &all, 1, "version 1 is lower than the active version 2");

    third.stop();
    let (code, output) = site.start_with("RELEASE=1", 2, "").ended();
    assert_eq!(code, 78, "it is too late to roll back: {output}");
}

#[test]
fn a_version_can_be_activated_while_a_member_is_down() {
    let site = Site::new(ALARM);
    let old = [0, 1, 2].map(|id| site.start_with("RELEASE=1", id, "")).map(Process::ready);
    assert_eq!(executing_version(&old[0]), 1);
    drop(old);
    let [first, second] = [0, 1].map(|id| site.start_with("RELEASE=2", id, "")).map(Process::ready);
    await_list(&site, &[&first, &second], "waiting for R2 to answer");
    activate(&site, &[&first, &second], 2);
    assert_eq!(executing_version(&site.start_with("RELEASE=2", 2, "").ready()), 2);
}

#[test]
fn every_view_shows_the_versions_and_a_flag_ends_the_hold() {
    let site = Site::new(ALARM);
    let alone = |variables: &str, flags: &str| site.start_alone_with(variables, flags).ready();
    let replica = alone("RELEASE=1", "");
    assert_eq!(executing_version(&replica), 1);
    replica.stop();

    let replica = alone("RELEASE=2 ALARM_HOLD_VERSION=true", "");
    let status = replica.await_page("/status", "\n}\n");
    let status: Value =
        serde_json::from_str(status.split_once("\r\n\r\n").expect("a body").1).expect("JSON");
    assert_eq!(status["versions"]["active"], 1);
    assert_eq!(status["versions"]["members"], json!([{ "id": 0, "offers": 2, "holds": true }]));
    replica.await_page("/metrics", "vsr_active_version{replica=\"0\"} 1");
    replica.await_page("/metrics", "vsr_offered_version{replica=\"0\"} 2");
    let panel =
        r#"{"title":"Version","figures":[["active","1"],["R0 offers","2 (holds)"]],"warning":"#;
    replica.await_page("/live", panel);
    let top = site.ok(&format!("top --once --admin {}", replica.ports.admin_address()));
    assert!(top.contains("version 1 is active; offered: R0 2 (holds)"), "{top}");
    assert!(top.contains("run `alarm members activate 2`"), "{top}");
    replica.stop();

    let replica = alone("RELEASE=2 ALARM_HOLD_VERSION=true", "--hold-version=false");
    replica.await_page("/metrics", "vsr_active_version{replica=\"0\"} 2");
}

#[test]
fn activation_is_guarded_like_a_change_of_the_members() {
    let site = Site::new(ALARM);
    site.directory.write("token", "right\n");
    let replica = site.start_alone_with("RELEASE=1", "").ready();
    assert_eq!(executing_version(&replica), 1);
    for body in ["activate", "activate two", "activate -1", "activate 2 3", "activate 4294967296"] {
        assert!(replica.post("/members", "", body).starts_with("HTTP/1.1 400"), "{body}");
    }
    replica.stop();

    let replica =
        site.start_alone_with("RELEASE=2", "--hold-version --admin-token-file token").ready();
    for header in ["Origin: null", "X-Forwarded-For: 192.0.2.1"] {
        let answer = replica.post(
            "/members",
            &format!("Authorization: Bearer right\r\n{header}\r\n"),
            "activate 2",
        );
        assert!(answer.starts_with("HTTP/1.1 403"), "{header}: {answer}");
    }
    let command = format!("members activate 2 --admin {}", replica.ports.admin_address());
    for token in ["", "VSR_ADMIN_TOKEN=wrong"] {
        site.fails(&format!("{token} {command}"), 1, "a token is needed");
    }
    await_list(&site, &[&replica], "Version 1 is active.");
    assert_eq!(site.ok(&format!("VSR_ADMIN_TOKEN=right {command}")), "done\n");
    await_list(&site, &[&replica], "Version 2 is active.");
}

#[test]
fn a_server_without_versions_shows_them_only_in_the_list() {
    let site = Site::new(TALLY);
    let replica = site.start_alone("--hold-version").ready();
    let (_, list) = await_list(&site, &[&replica], "offers");
    assert!(list.ends_with("\n\nVersion 0 is active.\n"), "{list}");
    assert!(
        !site
            .ok(&format!("top --once --admin {}", replica.ports.admin_address()))
            .contains("offered")
    );
}
