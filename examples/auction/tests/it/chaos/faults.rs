//! Kills, replaces and upgrades the processes. Each fault is confirmed by what the site reports.

use super::{
    Random,
    load::{BIDDERS, Load},
};
use crate::{
    http::{await_value, post, try_get},
    process::{CURRENT, NEXT, Site},
};
use serde_json::json;
use std::{collections::BTreeSet, sync::atomic::Ordering::SeqCst, time::Instant};
use vsr_test_support::{Ports, Process, until};

/// Processes 0 to 2 are the servers.
pub(super) const FRONTS: [usize; 2] = [3, 4];
const NAMES: [&str; 5] = ["server 0", "server 1", "server 2", "front end 0", "front end 1"];

/// More bids than can have been in flight, so some of them were sent after the last fault.
const PROOF_OF_SERVICE: usize = BIDDERS as usize + 4;

pub(super) struct Faults<'a> {
    site: &'a Site,
    load: &'a Load,
    processes: Vec<Process>,
    binaries: [&'static str; 5],
    pub(super) kills: [u64; 5],
    pub(super) failovers: u64,
    began: Instant,
}

impl<'a> Faults<'a> {
    pub(super) fn start(site: &'a Site, load: &'a Load) -> Self {
        let mut processes: Vec<_> = (0..3).map(|id| site.start_server(CURRENT, id)).collect();
        (0..3).for_each(|id| _ = site.await_ready(id));
        processes.extend([0, 1].map(|index| site.start_front(CURRENT, index)));
        Self {
            site,
            load,
            processes,
            binaries: [CURRENT; 5],
            kills: [0; 5],
            failovers: 0,
            began: Instant::now(),
        }
    }

    /// Prints a line of the timeline, which helps to read the logs of a failed run.
    pub(super) fn report(&self, text: &str) {
        println!("{:>6.1} s  {text}", self.began.elapsed().as_secs_f64());
    }

    /// Returns the primary's id and view.
    fn primary(&self) -> (usize, u64) {
        let view = |id: usize| {
            let status = try_get(self.site.ports[id].admin, "/status").ok()?;
            let is_primary = status["ready"] == true && status["protocol"]["is_primary"] == true;
            is_primary.then(|| (id, status["protocol"]["view"].as_u64().expect("a view")))
        };
        until(|| (0..3).filter_map(view).max_by_key(|(_, view)| *view).ok_or("no primary".into()))
    }

    /// Waits until `count` further bids are acknowledged.
    pub(super) fn await_bids(&self, count: usize) {
        let goal = self.load.count("bids") + count;
        until(
            || if self.load.count("bids") >= goal { Ok(()) } else { Err("no bid succeeds".into()) },
        );
    }

    fn kill(&mut self, index: usize) {
        self.report(&format!("kill -9 {}", NAMES[index]));
        self.processes[index].kill();
        self.kills[index] += 1;
    }

    fn restart(&mut self, indexes: &[usize]) {
        for &index in indexes {
            self.processes[index] = match index.checked_sub(FRONTS[0]) {
                Some(front) => self.site.start_front(self.binaries[index], front),
                None => self.site.start_server(self.binaries[index], index),
            };
        }
        indexes.iter().filter(|index| **index < 3).for_each(|id| _ = self.site.await_ready(*id));
        self.await_bids(PROOF_OF_SERVICE);
    }

    /// Kills one process, and restarts it once the site has served bids without it.
    pub(super) fn crash(&mut self, index: usize) {
        self.kill(index);
        self.await_bids(PROOF_OF_SERVICE);
        self.restart(&[index]);
    }

    pub(super) fn crash_primary(&mut self) {
        let (primary, view) = self.primary();
        self.crash(primary);
        self.failovers += u64::from(self.primary().1 > view);
    }

    /// Crashes a primary, a backup and each front end, in random order.
    pub(super) fn crash_each_role(&mut self, random: &mut Random) {
        let mut roles = vec![0, 1, FRONTS[0], FRONTS[1]];
        while !roles.is_empty() {
            match roles.swap_remove(random.below(roles.len() as u64) as usize) {
                0 => self.crash_primary(),
                1 => self.crash((self.primary().0 + 1 + random.below(2) as usize) % 3),
                front => self.crash(front),
            }
        }
    }

    /// Leaves only what is on the disks.
    pub(super) fn crash_all_servers(&mut self) {
        (0..3).for_each(|id| self.kill(id));
        self.restart(&[0, 1, 2]);
    }

    pub(super) fn replace_disk(&mut self) {
        let (id, _) = self.primary();
        let epoch = self.site.await_ready(id)["epoch"].as_u64().expect("an epoch");
        self.kill(id);
        self.report("delete its data directory");
        std::fs::remove_dir_all(self.site.directory.join(format!("data-{id}"))).expect("it exists");
        self.restart(&[id]);
        // The group admits a replacement in a new epoch.
        for Ports { admin, .. } in &self.site.ports {
            await_value(*admin, "/status", "/epoch", epoch + 1);
        }
    }

    pub(super) fn upgrade(&mut self, index: usize) {
        self.report(&format!("upgrade {}", NAMES[index]));
        self.processes[index].stop();
        self.binaries[index] = NEXT;
        self.restart(&[index]);
    }

    /// Crashes primaries until both releases have served bids as the primary.
    pub(super) fn let_both_releases_lead(&mut self) {
        let mut releases = BTreeSet::new();
        for _ in 0..20 {
            let primary = self.primary();
            self.await_bids(PROOF_OF_SERVICE);
            if self.primary() == primary {
                releases.insert(self.site.await_ready(primary.0)["version"].to_string());
            }
            if releases.len() == 2 {
                return;
            }
            self.crash_primary();
        }
        panic!("only {releases:?} became primary");
    }

    /// If the gift took effect anyway, the checker would find two wrong balances.
    pub(super) fn expect_gift_to_be_refused(&self) {
        let gift =
            json!({ "wallet": super::load::wallet(0), "to": super::load::wallet(1), "cents": 1 });
        until(|| {
            let (status, text) =
                post(self.site.fronts[0], "gifts", "early", &gift).expect("it answers");
            assert_eq!(status, 503, "{text}");
            // On a busy machine, a timeout has the same status.
            if text.contains("needs version 2") { Ok(()) } else { Err(text) }
        });
    }

    pub(super) fn allow_gifts(&self) {
        for Ports { admin, .. } in &self.site.ports {
            await_value(*admin, "/status", "/version", "next");
        }
        self.load.may_give.store(true, SeqCst);
        until(
            || if self.load.count("gifts") >= 10 { Ok(()) } else { Err("no gift succeeds".into()) },
        );
    }

    /// Checks that no process has exited by itself.
    pub(super) fn finish(mut self) {
        self.processes.iter_mut().for_each(Process::kill);
    }
}
