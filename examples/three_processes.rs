//! The counter as three processes with a directory each. Run
//! `cargo run -p vsr-examples --example three_processes -- ID` in three terminals, with the ids 0, 1 and 2.
use std::{
    env,
    error::Error,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    sync::mpsc,
    thread,
    time::Duration,
};
use vsr_actor::{ReplicaBuilder, ReplicaId, StaticAddresses, Tcp, TcpConfig, prelude::*};

#[derive(Default, Serialize, Deserialize)]
struct Counter(i64);

impl StateMachine for Counter {
    type Operation = i64;
    type Reply = i64;

    fn handle_commit(&mut self, _commit: &Commit, add: i64) -> i64 {
        self.0 += add;
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let Some(id) = env::args().nth(1) else { return start_all() };
    let id = ReplicaId(id.parse()?);
    let ids = [0, 1, 2].map(ReplicaId);

    let addresses = ids.map(|id| (id, ([127, 0, 0, 1], 7400 + id.0 as u16).into()));
    let (_, own_address) = addresses[id.0 as usize];
    let tcp =
        Tcp::bind(own_address, TcpConfig::new(id, ids), StaticAddresses::new(addresses)).await?;

    // With a directory, the total survives when the process is killed and started again.
    let directory = env::temp_dir().join(format!("three_processes/{}", id.0));
    let replica =
        tcp.start(ReplicaBuilder::new(id, ids, Counter::default()).data_dir(directory)).await?;

    // The request has no deadline, because the other replicas may be started much later.
    let client = replica.client().with_deadline(Duration::MAX);
    let total = client.request(1).await?;
    println!("{id} added 1: the total is {total}");

    Ok(replica.join().await?)
}

/// Starts all three, and waits until each has printed a line or one has exited.
fn start_all() -> Result<(), Box<dyn Error>> {
    let mut children = Vec::new();
    for id in ["0", "1", "2"] {
        children.push(Command::new(env::current_exe()?).arg(id).stdout(Stdio::piped()).spawn()?);
    }

    // Each output has its own thread, so that a waiting process cannot hide the exit of another.
    let (sender, receiver) = mpsc::channel();
    for child in &mut children {
        let output = child.stdout.take().expect("the output is piped");
        let sender = sender.clone();
        thread::spawn(move || sender.send(BufReader::new(output).lines().next()));
    }
    drop(sender);
    let first_lines: Option<Vec<_>> = receiver.iter().take(children.len()).collect();

    for child in &mut children {
        child.kill()?;
    }

    for line in first_lines.ok_or("one could not start")? {
        println!("{}", line?);
    }
    Ok(())
}
