//! The long runs, against a real S3 server.

use super::{
    disaster::{Losses, lose_all_disks},
    group::{Group, IDS},
    judge::Judge,
    seaweed::{ACCESS_KEY, BUCKET, SECRET_KEY, Seaweed},
};
use crate::{load::Load, shop::Shop};
use std::{fs, time::Duration};
use vsr_test_support::certificates::with_authority;

const OLD_KEY: &str = "the-old-key-of-the-archive-0123456789";
const NEW_KEY: &str = "the-new-key-of-the-archive-0123456789";
const WRONG_SECRET: &str = "wrong-secret-key";

/// Each base has this text, and compression leaves its first occurrence as it is.
const PLAIN_TEXT: &str = "vsr-records";

/// All that the libraries can log. The rest of the replicas' traces would only slow the test down.
const ALL_LOGS: &str = "RUST_LOG=trace,vsr=info,vsr::archive=trace";

/// The documentation promises this for a healthy store.
const LOST_TIME_MAX: Duration = Duration::from_secs(2);

fn url(folder: &str) -> String {
    format!("s3://{BUCKET}/{folder}")
}

/// Two rounds, so that the store is killed once and suspended once.
fn suffer_all_faults(judge: &mut Judge<'_>, store: &mut Seaweed) {
    for _ in 0..2 {
        judge.kill_the_primary();
        judge.fail_the_store(store);
        judge.kill_the_primary();
        judge.kill_the_group();
    }
}

/// Replaces the key file, and restarts one server after another.
fn roll_out_keys(judge: &mut Judge<'_>, keys: [&str; 2]) {
    judge.group.shop.directory.write("archive.key", keys.join("\n"));

    for id in IDS {
        judge.group.stop(id);
        judge.group.start_missing();
        judge.witness("during a rotation of the key");
        judge.group.await_archived();
    }
}

/// Searches the output of every server and command that the shop has run.
fn assert_no_secret_was_printed(shop: &Shop) {
    let files = fs::read_dir(&*shop.directory).unwrap().map(|file| file.unwrap());
    let outputs = files.filter(|file| file.file_name().to_string_lossy().starts_with("output-"));
    let outputs: String = outputs.map(|file| fs::read_to_string(file.path()).unwrap()).collect();

    assert!(outputs.contains("s3://"), "the logs are elsewhere");
    assert_no_secret_in(&outputs);
}

fn assert_no_secret_in(text: &str) {
    let secrets = [ACCESS_KEY, SECRET_KEY, WRONG_SECRET, OLD_KEY, NEW_KEY, "Signature=", "<Error>"];
    let leak = text.lines().find(|line| secrets.iter().any(|secret| line.contains(secret)));
    assert_eq!(leak, None);
}

#[test]
#[ignore = "needs SeaweedFS: see .ci/release"]
fn over_http_restores_equal_backups() {
    let mut store = Seaweed::start();
    // These precede the mark of the group's line, which is then on the second page of a listing.
    for number in 0..1100 {
        store.write(&format!("orders/lines/0-stray-{number}"), "").unwrap();
    }

    let shop = Shop::new(3);
    let group = Group::start_with_records(&shop, &url("orders"), &store.over_http());
    let mut judge = Judge::start(group);
    suffer_all_faults(&mut judge, &mut store);
    let group = judge.conclude();

    assert!(store.stores(PLAIN_TEXT));
    assert_no_secret_was_printed(&shop);

    group.run(&format!("archive forget {} --yes", group.line())).unwrap();
    assert!(group.run("archive list").unwrap_err().contains("holds no archive"));
}

#[test]
#[ignore = "needs SeaweedFS: see .ci/release"]
fn over_https_encrypted_restores_equal_backups_through_a_rotation_of_the_key() {
    let mut store = Seaweed::start();
    let shop = Shop::new(3);
    shop.directory.write("archive.key", OLD_KEY);
    let variables = format!("{} ORDERS_ARCHIVE_KEY_FILE=archive.key", store.over_https());
    let group = Group::start_with_records(&shop, &url("shops/orders"), &variables);
    let mut judge = Judge::start(group);

    // All servers must know the new key before one of them writes with it.
    judge.kill_the_primary();
    roll_out_keys(&mut judge, [OLD_KEY, NEW_KEY]);
    roll_out_keys(&mut judge, [NEW_KEY, OLD_KEY]);
    suffer_all_faults(&mut judge, &mut store);
    let group = judge.conclude();

    // Both keys have been used.
    for key in [OLD_KEY, NEW_KEY] {
        shop.directory.write("archive.key", key);
        let error = group.run("archive verify").unwrap_err();
        assert!(error.contains("--archive-key-file"), "{error}");
    }
    assert!(!store.stores(PLAIN_TEXT));
    assert_no_secret_was_printed(&shop);
}

#[test]
#[ignore = "needs SeaweedFS: see .ci/release"]
fn a_wrong_setting_is_explained_and_the_group_keeps_committing() {
    let store = Seaweed::start();
    let other_ca = "SSL_CERT_FILE=other-ca.pem".to_owned();

    for (archive, mistake, advice) in [
        (
            url("secret"),
            format!("AWS_SECRET_ACCESS_KEY={WRONG_SECRET}"),
            "The credentials are wrong",
        ),
        (url("id"), format!("AWS_ACCESS_KEY_ID={WRONG_SECRET}"), "check AWS_ACCESS_KEY_ID"),
        ("s3://missing/orders".into(), String::new(), "The bucket does not exist: create it"),
        (url("certificate"), other_ca, "set SSL_CERT_FILE"),
    ] {
        let shop = Shop::new(3);
        shop.directory.write("other-ca.pem", with_authority([]).0);
        let correct = format!("{ALL_LOGS} {}", store.over_https());
        let mut group = Group::start_with_records(&shop, &archive, &format!("{correct} {mistake}"));
        let load = Load::start(&shop);

        let errors = [
            group.await_failure(),
            group.run("archive list").unwrap_err(),
            group.restore("restored", "").unwrap_err(),
        ];
        println!("{}", errors[0]);
        for error in errors {
            assert!(error.contains(advice) && error.contains(&archive), "{error}");
            assert_no_secret_in(&error);
        }
        load.await_orders();

        group.archive = url(&format!("corrected-{}", shop.ports(0)[0]));
        group.variables = format!("{correct} ORDERS_ARCHIVE={}", group.archive);
        group.kill_all();
        group.start_missing();
        group.await_archived();
        assert_no_secret_was_printed(&shop);
    }
}

/// Loses all disks of one new group after another, and returns the sum of the losses.
fn disasters(count: u32, holds_effects: bool) -> Losses {
    let store = Seaweed::start();
    let variables = format!("{} ORDERS_ARCHIVE_BEFORE_EFFECTS={holds_effects}", store.over_http());
    let mut total = Losses::default();

    for number in 0..count {
        let shop = Shop::new(3);
        let group = Group::start(&shop, &url(&number.to_string()), &variables);

        // Longer than what may be lost, and spread over the second between two writes.
        let load_time = 2 * LOST_TIME_MAX + Duration::from_secs(1) * number / count;
        let losses = lose_all_disks(group, load_time);
        assert!(losses.requests > 0 && losses.lost_time <= LOST_TIME_MAX, "{losses:?}");

        total.requests += losses.requests;
        total.unknown_requests += losses.unknown_requests;
        total.charged_but_lost += losses.charged_but_lost;
        total.accepted += losses.accepted;
        total.accepted_but_lost += losses.accepted_but_lost;
        total.lost_time = total.lost_time.max(losses.lost_time);
    }

    println!("{count} disasters, with the longest lost time: {total:?}");
    total
}

#[test]
#[ignore = "needs SeaweedFS: see .ci/release"]
fn if_effects_wait_no_disaster_loses_an_order_that_the_provider_knows() {
    let losses = disasters(20, true);
    assert_eq!([losses.unknown_requests, losses.charged_but_lost], [0, 0]);
}

/// This is also the control of the test above, whose check must be able to fail.
#[test]
#[ignore = "needs SeaweedFS: see .ci/release"]
fn if_effects_do_not_wait_a_disaster_loses_at_most_two_seconds() {
    let losses = disasters(5, false);
    assert!(losses.unknown_requests > 0 && losses.charged_but_lost > 0, "{losses:?}");
}
