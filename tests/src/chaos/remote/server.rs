//! A replica process with a client port.

use super::{PROCESSES, security};
use crate::chaos::{
    Fallible,
    front::{Answer, Request, error_text},
    host::{Host, terminated},
    table::{Read, Table},
};
use std::net::SocketAddr;
use tokio::net::TcpListener;
use vsr_actor::{ClientPort, Handle, Query};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(in crate::chaos) host: Host,
    #[arg(long)]
    client_port: SocketAddr,
    /// Whether the client port requires TLS.
    #[arg(long)]
    tls: bool,
    /// The address at which clients reach each replica, in the order of their ids.
    #[arg(long)]
    client_address: Vec<String>,
}

impl Arguments {
    /// Runs until SIGTERM, or until the replica is removed or fails.
    pub(in crate::chaos) async fn run(self) -> Fallible {
        let terminated = terminated()?;
        let mut config = self.host.config();
        // Every further client evicts a session.
        config.replicated.sessions_max = PROCESSES as _;
        config.replicated.lease_ms = 100;
        let (replica, tcp) = self.host.start::<Table>(config).await?;

        let port = ClientPort::new(&replica)
            .query::<Read>()
            .addresses(move |id| self.client_address.get(id.0 as usize).cloned());
        let listener =
            port.listen_on(TcpListener::bind(self.client_port).await?, security(self.tls))?;

        let commanded = replica.clone();
        let answer = move |request| answer(commanded.clone(), request);
        let ended = self.host.serve(&replica, answer, terminated).await;

        drop(listener);
        tcp.shutdown().await;
        ended
    }
}

async fn answer(replica: Handle<Table>, request: Request) -> Answer {
    match request {
        Request::Read(read) => {
            let values =
                replica.client().read_linearizable(move |table| table.query(read.clone())).await;
            values.map_err(|error| error_text(&error, error.outcome()))
        }
        Request::Write(_) => Err("ERR only remote clients may write".to_owned()),
        Request::Other(words) => Err(format!("ERR unknown command {words:?}")),
    }
}
