//! The summary of a restore that has lost an effect of a plain actor, about which no saga asks.

use crate::{
    actors::Customer,
    archive::{archived, files_below},
    process::{SHOP, Site},
};
use std::fs;
use vsr_test_support::until;

#[test]
fn a_lost_effect_needs_a_confirmation_and_the_advised_command_lists_it() {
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
    site.fails(&format!("recovery continue {admin}"), 1, "add --yes");

    let summary = site.ok(&format!("recovery {admin}"));
    assert!(
        summary.contains("Held: all effects") && summary.contains("- 1 request of"),
        "{summary}"
    );

    let advice = summary.split('`').find(|part| part.starts_with("shop archive effects"));
    let listed = site.ok(&advice.expect(&summary).replacen("shop", "", 1).replace('\'', ""));
    assert!(listed.contains(receipt.file_name().unwrap().to_str().unwrap()), "{listed}");

    site.ok(&format!("recovery continue --yes {admin}"));
    assert_eq!(site.ok(&format!("effects resume {admin}")), "effects are not held\n");
}
