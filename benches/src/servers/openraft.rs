//! Starts openraft 0.9 as three processes of this binary, with the log and state in memory.

use super::members::{Members, Timers, eventually};
use crate::{
    load::resp,
    processes::{Program, flags, free_ports},
    resp_client::Reply,
};
use std::path::Path;

const MEMBERS: usize = 3;

/// The maximum election timeout is twice the minimum, as in the crate's defaults (150 and 300 ms).
const SPREAD: u64 = 2;

/// Whether the common timeout is openraft's minimum or maximum. Its followers refuse to vote for the maximum,
/// and only then does their random timeout start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeoutIs {
    Least,
    Most,
}

/// Three processes that form a group, once all of them know its leader.
pub(super) async fn start(directory: &Path, timers: Timers, is: TimeoutIs) -> Result<Members, String> {
    let (least, most) = match is {
        TimeoutIs::Least => (timers.timeout_ms, SPREAD * timers.timeout_ms),
        TimeoutIs::Most => (timers.timeout_ms / SPREAD, timers.timeout_ms),
    };
    let path = std::env::current_exe().map_err(|error| error.to_string())?;
    let ports = free_ports(2 * MEMBERS as u16)?;
    let (peers, endpoints) = ports.split_at(MEMBERS);
    let at = |port: u16| format!("127.0.0.1:{port}");
    let mut programs = Vec::new();
    for (id, endpoint) in endpoints.iter().enumerate() {
        let mut arguments = vec!["openraft-node".to_owned()];
        arguments.extend(flags([
            ("--id", id.to_string()),
            ("--clients", at(*endpoint)),
            ("--heartbeat-ms", timers.heartbeat_ms.to_string()),
            ("--timeout-min-ms", least.to_string()),
            ("--timeout-max-ms", most.to_string()),
        ]));
        peers.iter().for_each(|peer| arguments.extend(flags([("--peer", at(*peer))])));
        let output = directory.join(format!("output-{id}"));
        programs.push(Program { path: path.clone(), arguments, output });
    }
    let members = Members::start(programs, endpoints)?;
    eventually("openraft has no leader", || leader(endpoints)).await?;
    Ok(members)
}

/// Which member leads: all must say the same.
pub(super) async fn leader(endpoints: &[u16]) -> Result<usize, String> {
    let mut said = Vec::new();
    for endpoint in endpoints {
        said.push(resp::ask(&mut resp::connect(*endpoint).await?, &["LEADER"]).await?);
    }
    said.dedup();
    match said.as_slice() {
        [Reply::Int(leader)] => usize::try_from(*leader).map_err(|error| error.to_string()),
        _ => Err("the members disagree about the leader".into()),
    }
}
