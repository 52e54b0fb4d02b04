//! A backup with actors of format 7 and workflows of format 3.

use crate::bank::*;
use std::{fs, time::Duration};
use vsr_test_support::Directory;

const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/sagas_v3.bin");
const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/sagas_v3.txt");

async fn code(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    // The fixture may be read in any year.
    let bank = |name, cents| bank(name, cents).key_lifetime(Duration::MAX);
    if cx.key() == "child" {
        return cx.irreversible(bank("wire", 100).deadline(MINUTE)).await;
    }

    let first = bank("authorise", 100).deadline(SECOND).void(move |_| bank("void", 100));
    _ = cx.undoable(first, |_| book(1)).catch().await?;
    _ = cx.independent(book(5000)).catch().await?;
    cx.undoable(book(-100), move |_| bank("refund", 100)).await?;
    cx.irreversible(child("child", Job)).await
}

/// Returns the keys that the bank receives from the restored group.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn finish() -> String {
    let directory = Directory::default();
    fs::copy(BACKUP, directory.join("backup")).unwrap();
    let mut group = JobGroup::new(1, saga(code)).await;
    group.restore(directory).await;
    group.system.resume_effects().await.unwrap();
    assert_eq!(group.system.release_sagas().await, Ok(true));

    set("wire", Declines);
    group.answer("child", Choice::Retry, None).await.unwrap();
    assert_eq!(group.result().await, Err(Declined.into()));
    keys().join("\n") + "\n"
}

#[test]
fn stored_sagas_finish_with_their_keys() {
    assert_eq!(finish(), fs::read_to_string(KEYS).unwrap());
}

#[ignore = "only for a new format"]
#[tokio::test(start_paused = true)]
async fn write_the_fixture() {
    set("authorise", LosesAnswers);
    set("wire", LosesAnswers);
    let group = JobGroup::running(saga(code), 0).await;
    group.answer("child", Choice::Retry, None).await.unwrap();
    group.question("child").await;

    fs::copy(group.backup().await.join("backup"), BACKUP).unwrap();
    fs::write(KEYS, std::thread::spawn(finish).join().unwrap()).unwrap();
}
