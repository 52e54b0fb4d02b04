//! Destroys disks, and removes and re-adds replicas, under load and network faults.

use super::{
    nemesis::{Nemesis, text},
    replica::{ORDERLY_END_WITHIN, status},
};
use crate::resp_client::{Connection, Reply};
use std::{ffi::OsString, fs, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// How long an order is repeated. The network is bad in between, and a new replica has to catch up.
const DONE_WITHIN: Duration = Duration::from_secs(60);
/// How long one answer may take: the server waits for a quorum.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(50);

impl Nemesis<'_> {
    /// The disk of a replica is gone. An empty one takes its seat.
    pub(super) async fn lose_disk(&mut self, id: usize, lasting: Duration) -> Result<(), String> {
        self.replica(id).kill().await.map_err(text)?;
        sleep(lasting).await;
        self.join(id)?;
        self.order(id, &format!("VSR.REPLACE {id} {id}")).await?;
        // The group may have recorded the address behind the proxy.
        self.order(id, &format!("VSR.MOVE {id} {}", self.group.network.address(id))).await?;
        self.is_a_member_again(id).await
    }

    /// A replica leaves the group, which goes on smaller, and comes back as a new one.
    pub(super) async fn leave_and_return(
        &mut self,
        id: usize,
        lasting: Duration,
    ) -> Result<(), String> {
        self.order(id, &format!("VSR.REMOVE {id}")).await?;
        match self.replica(id).ended(ORDERLY_END_WITHIN).await.map_err(text)? {
            Some(status) if status.success() => {}
            Some(status) => {
                return Err(format!("replica {id} was removed, and exited with {status}"));
            }
            None => return Err(format!("replica {id} was removed, but does not exit")),
        }
        sleep(lasting).await;
        self.join(id)?;
        let address = self.group.network.address(id);
        self.order(id, &format!("VSR.ADD {id} {address}")).await?;
        self.order(id, &format!("VSR.PROMOTE {id}")).await?;
        self.is_a_member_again(id).await
    }

    /// Starts a replica on an empty disk, with `--join` instead of `--peer`.
    fn join(&mut self, id: usize) -> Result<(), String> {
        let replica = self.replica(id);
        if replica.data.exists() {
            fs::remove_dir_all(&replica.data).map_err(text)?;
        }
        let own = format!("{id}=");
        let mut arguments = Vec::<OsString>::new();
        let mut rest = replica.arguments.iter();
        while let Some(argument) = rest.next() {
            if argument != "--peer" {
                arguments.push(argument.clone());
                continue;
            }
            let peer = rest.next().and_then(|peer| peer.to_str()).unwrap_or_default();
            if let Some((_, address)) = peer.split_once('=').filter(|_| !peer.starts_with(&own)) {
                arguments.extend(["--join".into(), address.into()]);
            }
        }
        let usual = std::mem::replace(&mut replica.arguments, arguments);
        let started = replica.start();
        replica.arguments = usual;
        started.map_err(text)
    }

    /// Restarts the new member with its usual flags.
    async fn is_a_member_again(&mut self, id: usize) -> Result<(), String> {
        self.group.ready(id).await?;
        self.replica(id).kill().await.map_err(text)?;
        self.replica(id).start().map_err(text)?;
        self.group.ready(id).await
    }

    /// Gives an order about a replica to all others, until whoever leads has done it.
    async fn order(&mut self, about: usize, order: &str) -> Result<(), String> {
        let words: Vec<_> = order.split(' ').map(str::to_owned).collect();
        let (until, mut message) =
            (Instant::now() + DONE_WITHIN, String::from("no replica answers"));
        while Instant::now() < until {
            for id in 0..self.group.replicas.len() {
                let (redis, admin) =
                    (self.group.replicas[id].redis, self.group.replicas[about].admin);
                let asked = async { Connection::open(redis).await?.ask(&[&words]).await };
                let Ok(Ok(replies)) = timeout(ANSWER_WITHIN, asked).await else { continue };
                match replies.into_iter().next() {
                    Some(Reply::Text(_)) => return Ok(()),
                    // The answer to an earlier attempt got lost.
                    Some(Reply::Error(error)) if error.contains("takes part in the group") => {
                        let is_normal =
                            |it: serde_json::Value| it["protocol"]["status"] == "Normal";
                        if status(admin).await.is_some_and(is_normal) {
                            return Ok(());
                        }
                    }
                    Some(Reply::Error(error)) if !error.starts_with("NOTPRIMARY") => {
                        message = error
                    }
                    _ => {}
                }
            }
            sleep(RETRY_AFTER).await;
        }
        Err(format!("{order}: {message}"))
    }
}
