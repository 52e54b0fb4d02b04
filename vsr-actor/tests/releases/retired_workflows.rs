//! The ended runs of a removed workflow type can be deleted, and still expire.

use crate::{SECOND, V1, V2, group::MixedGroup};
use std::time::Duration;
use tokio::time::sleep;
use vsr_actor::actors::{prelude::*, workflows::Workflow};

/// Release 2 removes this type.
#[derive(Serialize, Deserialize)]
pub(crate) struct Export;

impl Workflow for Export {
    const NAME: &str = "export";
    const RETENTION: Duration = Duration::from_secs(200);
    type Signal = ();
    type Output = ();
}

async fn group_with_completed_export(key: &str) -> MixedGroup {
    let mut group = MixedGroup::founded_by(V1).await;
    group.run_effects(|| Effects::new().workflow(async |_: Export, _| Ok(())));

    let export = group.system().workflow::<Export>(key);
    export.start(Export).await.unwrap();
    export.result().await.unwrap().unwrap();
    group
}

async fn completed_exports(group: &MixedGroup) -> u64 {
    group.system().stats().await.unwrap().workflows[Export::NAME].completed
}

#[tokio::test(start_paused = true)]
async fn a_single_run_of_a_removed_type_can_be_deleted() {
    let mut group = group_with_completed_export("once").await;
    group.deploy(V2).await.unwrap();
    assert_eq!(group.active_version(), 2);
    assert_eq!(completed_exports(&group).await, 1);

    assert_eq!(group.system().delete_actor(Export::NAME, "once").await, Ok(true));
    assert_eq!(completed_exports(&group).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_run_of_a_removed_type_expires_if_its_retention_ends_while_the_version_is_held() {
    let mut group = group_with_completed_export("once").await;
    group.try_out(V2).await;
    sleep(Export::RETENTION + 100 * SECOND).await;

    group.deploy(V2).await.unwrap();
    sleep(300 * SECOND).await;

    assert_eq!(group.active_version(), 2);
    assert_eq!(completed_exports(&group).await, 0);
}
