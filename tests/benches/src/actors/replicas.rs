//! Starts a group, and reads the state of all three replicas.

use super::accounts::{Totals, WithTotals};
use crate::group::{peak_resident_mib, resident_mib};
use serde::{Deserialize, Serialize};
use std::{
    path::Path,
    time::{Duration, Instant},
};
use vsr_benches::{
    callers::processor_time,
    deployment::{Deployment, Fallible, Replica, TIMEOUT},
};

#[derive(Serialize, Deserialize)]
enum Question {
    Sample,
    /// Asks for the totals once this op-number is applied.
    Totals(u64),
    ErasedThrough,
}

/// The state of one replica and its process.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Sample {
    pub(super) applied: u64,
    /// The op-number of the latest durable snapshot.
    pub(super) snapshot: u64,
    pub(super) view_changes: u64,
    pub(super) cpu_seconds: f64,
    pub(super) resident_mib: f64,
    pub(super) peak_mib: f64,
}

pub(super) struct Replicas<M: WithTotals>(pub(super) Deployment<M>);

impl<M: WithTotals> Replicas<M> {
    pub(super) async fn start(directory: &Path) -> Fallible<Self> {
        Ok(Self(Deployment::start(&["actors-backup", M::NAME], directory).await?))
    }

    pub(super) fn client(&self) -> vsr_actor::Client<M> {
        self.0.primary.handle.client()
    }

    pub(super) fn primary(&self) -> vsr_actor::Handle<M> {
        self.0.primary.handle.clone()
    }

    /// Returns a sample of each replica, starting with the one in this process.
    pub(super) fn samples(&mut self) -> Fallible<[Sample; 3]> {
        let [second, third] = self.ask(&Question::Sample)?;
        Ok([sample(&self.0.primary)?, second, third])
    }

    /// Returns the CPU time that the three processes have used so far.
    pub(super) fn cpu_seconds(&mut self) -> Fallible<f64> {
        Ok(self.samples()?.iter().map(|it| it.cpu_seconds).sum())
    }

    /// Describes the peak memory of each replica, and the failovers so far.
    pub(super) fn health(&mut self) -> Fallible<String> {
        let samples = self.samples()?;
        let [first, second, third] = samples.map(|sample| sample.peak_mib.round());
        Ok(format!(
            "peaks of {first}, {second} and {third} MiB; {} failovers",
            samples[0].view_changes
        ))
    }

    /// Waits until compaction has ended, so that it does not slow down the next measurement.
    pub(super) async fn settle(&mut self) -> Fallible<()> {
        loop {
            let before = self.cpu_seconds()?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            if self.cpu_seconds()? - before < 0.25 {
                return Ok(());
            }
        }
    }

    /// Checks that every replica has the expected totals, and an archive all operations. All calls must have been answered.
    pub(super) async fn check(&mut self, expected: Totals) -> Fallible<()> {
        // A linearizable read first, because this replica may no longer be the primary.
        self.client().read_linearizable(|_| ()).await?;
        let op = sample(&self.0.primary)?.applied;
        if let Some(archiving) = &self.0.primary.archiving {
            archiving.reach(op).await?;
        }

        let first = totals(&self.0.primary, op).await?;
        let [second, third] = self.ask(&Question::Totals(op))?;
        let all = [first, second, third];
        if all != [expected; 3] {
            return Err(
                format!("the replicas hold {all:?}, but the calls add up to {expected:?}").into()
            );
        }
        Ok(())
    }

    /// Returns the last erasure that every replica has finished.
    pub(super) async fn erased_through(&mut self) -> Fallible<Option<u64>> {
        let [second, third] = self.ask(&Question::ErasedThrough)?;
        Ok(erased_through(&self.0.primary).await?.min(second).min(third))
    }

    fn ask<T: for<'a> Deserialize<'a>>(&mut self, question: &Question) -> Fallible<[T; 2]> {
        let [second, third] = self.0.ask_backups(&serde_json::to_string(question)?)?;
        Ok([serde_json::from_str(&second)?, serde_json::from_str(&third)?])
    }
}

pub(super) async fn answer<M: WithTotals>(
    replica: &Replica<M>,
    question: &str,
) -> Fallible<String> {
    Ok(match serde_json::from_str(question)? {
        Question::ErasedThrough => serde_json::to_string(&erased_through(replica).await?)?,
        Question::Sample => serde_json::to_string(&sample(replica)?)?,
        Question::Totals(op) => serde_json::to_string(&totals(replica, op).await?)?,
    })
}

fn sample<M: WithTotals>(replica: &Replica<M>) -> Fallible<Sample> {
    let status = replica.handle.status().protocol;
    Ok(Sample {
        applied: status.applied.0,
        snapshot: status.snapshot.0,
        view_changes: replica.view_changes(),
        cpu_seconds: processor_time().as_secs_f64(),
        resident_mib: resident_mib()?,
        peak_mib: peak_resident_mib()?,
    })
}

async fn erased_through<M: WithTotals>(replica: &Replica<M>) -> Fallible<Option<u64>> {
    Ok(replica.handle.client().read_stale(M::erased_through).await?.value)
}

async fn totals<M: WithTotals>(replica: &Replica<M>, op: u64) -> Fallible<Totals> {
    let begun = Instant::now();
    // A backup learns of the last commit with the next heartbeat.
    while replica.handle.status().protocol.applied.0 < op {
        if begun.elapsed() > TIMEOUT {
            return Err(format!(
                "{} has not applied op {op} after {TIMEOUT:?}",
                replica.handle.id()
            )
            .into());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // Adding up millions of actors on disk takes minutes.
    let client = replica.handle.client().with_deadline(Duration::from_secs(3600));
    Ok(client.read_stale(M::totals).await?.value)
}
