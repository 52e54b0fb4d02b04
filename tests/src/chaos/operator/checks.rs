//! The checks that run after each of the operator's operations.

use super::{
    Operator, Outcome, POLL_INTERVAL, TIMEOUT,
    command::{ask, is_ok},
    fleet::Process,
};
use tokio::time::{Instant, sleep};

impl Operator {
    /// Checks that the expected voters are members and ready. Then stops each in turn, and requires a write
    /// at each of the others.
    pub(super) async fn survives_each_failure(&mut self) -> Outcome {
        self.fleet.all_ready().await?;
        let mut voters = self.fleet.voters();
        let mut expected: Vec<_> =
            voters.iter().map(|process| (self.fleet[*process].id, true)).collect();
        expected.sort_unstable();
        let members = self.fleet.members().await?;
        if members.roles() != expected {
            return Err(format!(
                "expected these ids and votes: {expected:?}, but VSR.MEMBERS shows {members}"
            ));
        }
        // A restart clears a replica's memory, which can hide a fault. So the order is random, and half of
        // the stops only freeze.
        while !voters.is_empty() {
            let stopped = voters.swap_remove(self.random.index(voters.len()));
            self.counts.add("stop of one replica");
            if self.random.chance(500) {
                self.fleet.kill(stopped).await?;
            } else {
                self.fleet.freeze(stopped).await?;
            }
            for process in self.fleet.awake_voters() {
                self.write_at(&[process]).await.map_err(|cause| {
                    let name = self.fleet.name(stopped);
                    format!(
                        "all replicas were ready, but the group did not survive the stop of {name}: {cause}"
                    )
                })?;
            }
            self.fleet.wake(stopped).await?;
            self.fleet.all_ready().await?;
        }
        Ok(())
    }

    pub(super) async fn write_at_any_member(&self) -> Outcome {
        self.write_at(&self.fleet.awake_members()).await
    }

    /// Retries a write until one of `processes` acknowledges it.
    async fn write_at(&self, processes: &[Process]) -> Outcome {
        let deadline = Instant::now() + TIMEOUT;
        let mut last = String::new();
        while Instant::now() < deadline {
            for process in processes {
                let reply = ask(self.fleet[*process].replica.redis, "SET operator 1").await;
                if is_ok(&reply) {
                    return Ok(());
                }
                last = format!("{} replied {reply:?}", self.fleet.name(*process));
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(format!("no write succeeded within {TIMEOUT:?}; {last}"))
    }
}
