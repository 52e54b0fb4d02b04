//! Measures a hiqlite cluster once, in the same way as `vsr-benches deployed-primary` measures this project,
//! and prints the same JSON.
//!
//! This process only starts the three nodes and talks to them in lines over stdin and stdout. The callers run
//! in the leader's process. A node exits when it finds its stdin closed.

#[path = "../../src/callers.rs"]
mod callers;
mod node;
#[expect(dead_code, reason = "hiqlite has its own table")]
#[path = "../../src/workload.rs"]
mod workload;

use crate::{
    callers::Figures,
    node::{Load, Progress, Request, Settings},
};
use clap::Parser;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    env,
    error::Error,
    io::{self, BufRead, BufReader, Write},
    net::TcpListener,
    path::PathBuf,
    process::{Child, Command, ExitCode, Stdio},
};

/// The only argument of a node's process.
const NODE: &str = "node";

type Fallible<T> = Result<T, Box<dyn Error>>;

/// Measures three hiqlite processes that fsync before each acknowledgement, and prints the figures as JSON.
#[derive(Debug, Parser)]
struct Options {
    /// Where the nodes keep their logs: the disk that is measured.
    #[arg(long, default_value = ".")]
    directory: PathBuf,
    #[command(flatten)]
    load: Load,
}

fn main() -> ExitCode {
    let is_node = env::args_os().nth(1).is_some_and(|argument| argument == NODE);
    match if is_node { node::serve() } else { measure(&Options::parse()) } {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn measure(options: &Options) -> Fallible<()> {
    let directory = tempfile::tempdir_in(&options.directory)?;
    let members = members()?;
    let mut nodes = Vec::new();
    for &hiqlite::Node { id, .. } in &members {
        let directory = directory.path().join(format!("node-{id}"));
        nodes.push(NodeProcess::start(&Settings { id, members: members.clone(), directory })?);
    }
    for node in &mut nodes {
        node.receive::<()>()?;
    }

    // Node 1 creates the cluster, so it is the first leader.
    let before: Progress = nodes[0].ask(&Request::Progress { index: 0 })?;
    if before.leader != Some(nodes[0].id) {
        return Err(
            "the leader changed while the cluster was starting; repeat it on an idle machine"
                .into(),
        );
    }
    let (figures, acknowledged): (Figures, u64) = nodes[0].ask(&Request::Run(options.load))?;
    check(&mut nodes, &before, acknowledged)?;
    eprintln!("hiqlite: all nodes applied the {acknowledged} acknowledged writes");
    println!("{}", serde_json::to_string(&figures)?);
    Ok(())
}

/// Checks that every node applied exactly the acknowledged writes, all in one term, and has the same table.
fn check(nodes: &mut [NodeProcess], before: &Progress, acknowledged: u64) -> Fallible<()> {
    let mut first_checksum = None;
    for node in nodes {
        // Each write is one log entry, and only elections and membership changes add others.
        let after: Progress =
            node.ask(&Request::Progress { index: before.applied + acknowledged })?;
        let (id, applied) = (node.id, after.applied.saturating_sub(before.applied));
        if after.term != before.term {
            return Err(format!(
                "node {id} saw an election during the run; repeat it on an idle machine"
            )
            .into());
        }
        if applied != acknowledged {
            return Err(format!(
                "node {id} applied {applied} writes, but {acknowledged} were acknowledged"
            )
            .into());
        }
        if after.keys == 0 || *first_checksum.get_or_insert(after.checksum) != after.checksum {
            return Err(
                format!("the table of node {id} is empty or differs from the leader's").into()
            );
        }
    }
    Ok(())
}

/// Returns three members with loopback ports that were free. hiqlite cannot take over a bound listener.
fn members() -> io::Result<Vec<hiqlite::Node>> {
    // The listeners stay open until the end, so that no port is chosen twice.
    let mut listeners = Vec::new();
    let mut address = || {
        let listener = TcpListener::bind((node::HOST, 0))?;
        let address = listener.local_addr()?.to_string();
        listeners.push(listener);
        io::Result::Ok(address)
    };
    (1..=3)
        .map(|id| Ok(hiqlite::Node { id, addr_raft: address()?, addr_api: address()? }))
        .collect()
}

/// A process that runs [`node::serve`]. Dropping this kills it.
struct NodeProcess {
    id: u64,
    child: Child,
}

impl NodeProcess {
    fn start(settings: &Settings) -> Fallible<Self> {
        let mut command = Command::new(env::current_exe()?);
        // hiqlite reads `HQL_*` variables, and its HTTP client would send requests to a configured proxy.
        command.arg(NODE).env_clear().stdin(Stdio::piped()).stdout(Stdio::piped());
        // The runtime has as many threads as that of the other subjects.
        command.envs(env::vars_os().filter(|(name, _)| name == "TOKIO_WORKER_THREADS"));
        let mut node = Self { id: settings.id, child: command.spawn()? };
        node.send(settings)?;
        Ok(node)
    }

    fn ask<T: DeserializeOwned>(&mut self, request: &Request) -> Fallible<T> {
        self.send(request)?;
        self.receive()
    }

    fn send(&mut self, message: &impl Serialize) -> Fallible<()> {
        let stdin = self.child.stdin.as_mut().ok_or("a node has no stdin")?;
        Ok(writeln!(stdin, "{}", serde_json::to_string(message)?)?)
    }

    /// Reads one line. A node writes one line per line that it receives, so no buffered input is lost.
    fn receive<T: DeserializeOwned>(&mut self) -> Fallible<T> {
        let stdout = self.child.stdout.as_mut().ok_or("a node has no stdout")?;
        let line = BufReader::new(stdout)
            .lines()
            .next()
            .ok_or_else(|| format!("node {} has exited", self.id))?;
        Ok(serde_json::from_str(&line?)?)
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // The node must be gone before its directory is removed. It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
