//! A replica process that hosts the actors on disk, and runs the workflows while it is the primary.

use super::{
    application::{Application, Payment, Row},
    bank::{Bank, Kind},
    books::Books,
};
use crate::{
    chaos::{
        Broken, Fallible,
        front::{self, Answer, Request},
        host::{Host, terminated},
        nemesis::text,
        table::Value,
    },
    resp_client::{Connection, Reply},
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::{io, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::time::timeout;
use vsr_actor::{
    Config, Query,
    actors::{ActorError, ActorSystem, EffectConfig, Effects, Failure},
};

const REPLY_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(in crate::chaos) host: Host,
    /// The bank's file.
    #[arg(long)]
    bank: PathBuf,
    #[arg(long, value_enum)]
    broken: Option<Broken>,
}

impl Arguments {
    /// Runs until SIGTERM, or until the replica is removed or fails.
    pub(in crate::chaos) async fn run(self) -> Fallible {
        let terminated = terminated()?;
        let (replica, tcp) = self.host.start::<Application>(self.config()).await?;

        let system = ActorSystem::new(replica.client());
        let answer = move |request| answer(system.clone(), request);
        let effects = self.effects()?.run_until(replica.clone(), terminated);
        let ended = self.host.serve(&replica, answer, effects).await;

        tcp.shutdown().await;
        ended
    }

    fn config(&self) -> Config {
        let mut config = self.host.config();
        // Checkpoints are frequent, and the actors do not fit into the cache.
        config.actor_memory_bytes = 128 << 10;
        // After a short outage, a replica needs the whole state, in several chunks.
        config.limits.log_keep_ops = 64;
        config.limits.transfer_bytes_max = 32 << 10;
        config
    }

    fn effects(&self) -> io::Result<Effects> {
        let broken = self.broken;
        let bank = Arc::new(Bank::open(&self.bank, broken)?);
        let effects = Effects::new()
            .shutdown_timeout(Duration::from_secs(1))
            .workflow(move |payment: Payment, cx| payment.run(cx, bank.clone(), broken));

        // With the default backoff, an unlucky step would outlast the audit.
        let config =
            EffectConfig::new().backoff(Duration::from_millis(50), Duration::from_millis(500));
        Ok(Kind::ALL
            .iter()
            .fold(effects, |effects, kind| effects.step_config::<Payment>(kind.name(), config)))
    }
}

/// A request of the payers or the audit. It travels as one word of JSON.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    Start(Payment),
    Review { id: u64, is_approved: bool },
    Cancel { id: u64 },
    ReadBooks,
}

impl Command {
    /// Sends the command to a replica, and returns the JSON of its reply.
    pub(super) async fn send(self, address: SocketAddr) -> Result<Vec<u8>, String> {
        let words = [json!(self).to_string()];
        let asked = async { Connection::open(address).await?.ask(&[&words]).await };

        match timeout(REPLY_WITHIN, asked).await.map_err(text)?.map_err(text)?.pop() {
            Some(Reply::Bulk(reply)) => Ok(reply),
            Some(Reply::Error(error)) => Err(error),
            other => Err(format!("unexpected reply {other:?}")),
        }
    }

    async fn execute(self, system: &ActorSystem) -> Result<serde_json::Value, ActorError> {
        let workflow = |id: u64| system.workflow::<Payment>(id.to_string());
        Ok(match self {
            Self::Start(payment) => workflow(payment.id).start(payment).await?.into(),
            Self::Review { id, is_approved } => workflow(id).signal(is_approved).await?.into(),
            Self::Cancel { id } => workflow(id).cancel().await?.into(),
            Self::ReadBooks => json!(Books::read(system).await?),
        })
    }
}

async fn answer(system: ActorSystem, request: Request) -> Answer {
    // The first key names the actor, so that both halves of a pair change in one call.
    let result = match request {
        Request::Read(read) => {
            let row = system.actor::<Row>(read.0.first().ok_or("ERR no key")?);
            row.state().await.map(|(row, _)| row.table.query(read))
        }
        Request::Write(writes) => {
            let row = system.actor::<Row>(writes.first().ok_or("ERR no key")?.key());
            row.request(writes).await
        }
        Request::Other(words) => {
            let command: Command = serde_json::from_str(&words.concat())
                .map_err(|_| format!("ERR unknown command {words:?}"))?;
            command.execute(&system).await.map(|reply| vec![Value::Text(reply.to_string())])
        }
    };

    result.map_err(|error| match error {
        ActorError::Request(error) => front::error_text(&error, error.outcome()),
        ActorError::Failed(Failure::Overloaded { ref limit }) if limit == "disk_reserve_bytes" => {
            format!("NOSPACE {error}")
        }
        // No fault explains these for a row, so their text makes the run fail.
        error => format!("ERR {error}"),
    })
}
