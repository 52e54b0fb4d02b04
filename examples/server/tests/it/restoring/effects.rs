//! The summary of a restore that has lost an effect of a plain actor, about which no saga asks.

use crate::{
    actors::Customer,
    archive::{archived, files_below},
    process::{SHOP, Site},
};
use std::fs;
use vsr_test_support::until;

#[test]
fn a_repeat_of_a_lost_effect_stays_held_and_the_advised_command_lists_the_lost_one() {
    let site = Site::new(SHOP);
    let receipts = site.directory.join("receipts");
    fs::create_dir(&receipts).unwrap();

    let flags = "--archive archive --archive-before-effects";
    let lost = site.start_alone(flags).ready();
    Customer::of(&lost).stock("pen", 1);
    let cut = archived(&lost)["restorable_op"].take();
    Customer::of(&lost).order("1", "pen");
    let receipt = until(|| files_below(receipts.clone()).pop().ok_or("no receipt".into()));
    lost.stop();
    site.lose_disk(0);

    let flags = format!("{flags} --restore-from archive --restore-until {cut}");
    let restored = site.start_alone(&flags).ready();
    let admin = format!("--admin {}", restored.ports.admin_address());

    let summary = site.ok(&format!("recovery {admin}"));
    assert!(summary.contains("- 1 request named "), "{summary}");

    let steps = site.ok(&format!("recovery continue {admin}"));
    let advice = steps.split('`').find(|part| part.starts_with("shop archive effects"));
    let listed = site.ok(&advice.expect(&steps).replacen("shop", "", 1).replace('\'', ""));
    assert!(listed.contains(receipt.file_name().unwrap().to_str().unwrap()), "{listed}");

    Customer::of(&restored).order("1", "pen");
    let repeat = until(|| {
        let list = site.ok(&format!("effects list {admin}"));
        let held = list.lines().skip(1).find(|row| row.split(' ').any(|word| word == "held"));
        held.and_then(|row| Some(row.split_once(' ')?.0.to_owned())).ok_or(list.clone())
    });
    site.ok(&format!("effects delete {repeat} {admin}"));
    site.ok(&format!("effects resume {admin}"));

    assert!(site.ok(&format!("recovery {admin}")).contains("Nothing is left to do"));
    assert_eq!(files_below(receipts), [receipt]);
}
