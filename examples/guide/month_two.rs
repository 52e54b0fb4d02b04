//! Chapter 10: a rolling upgrade of the branches of chapter 9. Build both binaries with
//! `cargo build -p vsr-examples --examples`, and run `cargo run -p vsr-examples --example guide_10`.
#![expect(unreachable_pub, reason = "the reader types `pub`, and gets no such warning")]
mod bank_in_two_currencies;
mod process;

use bank_in_two_currencies::{Bank, Currency, Operation};
use process::Process;
use std::{env, error::Error, net::SocketAddr, path::Path};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};
use vsr_actor::{ReplicaBuilder, ReplicaId, StaticAddresses, Tcp, TcpConfig};

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

fn address(id: ReplicaId) -> SocketAddr {
    ([127, 0, 0, 1], 7501 + id.0 as u16).into()
}

async fn branch(id: ReplicaId, data: &Path) -> Result<(), Box<dyn Error>> {
    let book = StaticAddresses::new(IDS.map(|id| (id, address(id))));
    let tcp = Tcp::bind(address(id), TcpConfig::new(id, IDS), book).await?;
    let data = data.join(format!("branch-{}", id.0));
    let replica = tcp.start(ReplicaBuilder::new(id, IDS, Bank::default()).data_dir(data)).await?;

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let words: Vec<&str> = line.split(' ').collect();
        let [name, cents, rest @ ..] = &words[..] else { return Err("a line is a name and cents".into()) };
        let currency = if rest == ["dollars"] { Currency::Dollar } else { Currency::Euro };
        let deposit = Operation::Deposit { to: name.to_string(), cents: cents.parse()?, currency };
        println!("{:?}", replica.client().request(deposit).await?);
    }
    replica.shutdown().await?;
    tcp.shutdown().await;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if let [id, data] = &arguments[..] {
        return branch(ReplicaId(id.parse()?), Path::new(data)).await;
    }

    let new = env::current_exe()?;
    let old = new.with_file_name(format!("guide_9{}", env::consts::EXE_SUFFIX));
    let data = env::temp_dir().join(format!("bank-{}", std::process::id()));
    let start = |program, id| Process::start(program, id, &data);
    let mut branches = IDS.into_iter().map(|id| start(&old, id)).collect::<Result<Vec<_>, _>>()?;

    assert_eq!(branches[0].say("Ada 1").await?, "Ada has 1"); // all three have started
    let mut paid = 1;
    for id in IDS {
        let mut leaving = branches.remove(0);
        drop(leaving.0.stdin.take()); // ends its input, so it hands over and exits
        for customer in 0..100 {
            paid += 1;
            branches[customer % 2].say("Ada 1").await?;
        }
        assert!(leaving.0.wait().await?.success());
        branches.push(start(&new, id)?);
    }

    assert_eq!(branches[0].say("Ada 5 dollars").await?, "Balance(5)");
    assert_eq!(branches[1].say("Ada 1").await?, format!("Balance({})", paid + 1));
    println!("chapter 10: Ada has {} cents, and 5 in dollars", paid + 1);

    for mut branch in branches {
        drop(branch.0.stdin.take());
        assert!(branch.0.wait().await?.success());
    }
    Ok(std::fs::remove_dir_all(&data)?)
}
