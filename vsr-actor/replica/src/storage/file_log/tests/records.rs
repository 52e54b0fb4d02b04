//! The jobs of a crashed replica, which may still use the records of its actors.

use super::super::names::ACTOR_RECORDS;
use crate::{FileLog, LogStorage, Persisted};
use std::sync::Arc;
use vsr_disk::EngineSet;
use vsr_test_support::Directory;

async fn open(directory: &Directory) -> (FileLog, Arc<dyn EngineSet>) {
    let mut log = FileLog::new(directory.to_path_buf());
    log.open(Persisted::default()).await.unwrap();
    let engine_set = log.engine_set().unwrap();
    (log, engine_set)
}

#[tokio::test]
async fn a_wipe_removes_nothing_while_an_engine_is_in_use() {
    let directory = Directory::default();
    let (log, engine_set) = open(&directory).await;
    let engine = engine_set.create(1, 1 << 20).unwrap();
    drop(log);
    let error = FileLog::new(directory.to_path_buf()).wipe().unwrap_err().to_string();
    assert!(error.contains("in use"), "{error}");
    engine.commit(&mut [([1].into(), Some([2].into()))].into_iter()).unwrap();
    drop(engine);
    FileLog::new(directory.to_path_buf()).wipe().unwrap();
    assert!(!directory.join(ACTOR_RECORDS).exists());
}

#[tokio::test]
async fn a_late_job_does_not_change_the_engines_of_the_next_replica() {
    let directory = Directory::default();
    let (log, old) = open(&directory).await;
    drop(log);
    let (mut log, new) = open(&directory).await;
    drop(new.create(1, 1 << 20).unwrap());
    old.remove_others(&[]);
    assert!(new.open(1, 1 << 20).is_ok());
    assert!(old.open(1, 1 << 20).is_err());
    assert!(old.create(2, 1 << 20).is_err());
    log.close().await;
}
