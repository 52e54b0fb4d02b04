//! What the replica's events call a group of actors.

use super::*;
use std::{collections::BTreeSet, sync::mpsc};
use vsr_actor::{Config, Record, observe::Event};

#[tokio::test(start_paused = true)]
async fn a_slow_callback_names_the_actors_and_no_rust_type() {
    let (report, reports) = mpsc::channel();
    let observer = move |record: &Record<'_>| {
        if let Event::CallbackSlow { message, .. } = record.event {
            _ = report.send(*message);
        }
    };
    let mut config = Config::default();
    config.slow_callback = Duration::ZERO;

    let builder = Cluster::builder(3, Shared::default).config(config).observer(observer);
    let cluster = builder.start().await.unwrap();
    ActorSystem::new(cluster.client()).resume_effects().await.unwrap();

    let names = BTreeSet::from_iter(reports.try_iter());
    let start = format!("actors ({}, {}, ", Probe::NAME, Counter::NAME);
    assert!(names.len() == 1 && names.iter().all(|name| name.starts_with(&start)), "{names:?}");
}
