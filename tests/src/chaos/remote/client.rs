//! A client process, which executes the workload's operations with a `RemoteClient`.

use super::security;
use crate::chaos::{
    Broken, Fallible,
    front::{self, Answer, Request, error_text},
    table::{Read, Table, Value, Write},
};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{net::TcpListener, time::sleep};
use vsr_actor::{ClientSecurity, Outcome, RemoteClient, RequestError};
use vsr_test::Prng;

const DEADLINE: Duration = Duration::from_secs(2);
/// The writes whose deadline is about as long as a commit takes, so that it passes at every stage.
const HASTY_PER_MILLE: u64 = 30;
const HASTY_MICROS_MAX: u64 = 3000;
/// The writes that use a new client, whose session evicts another one.
const SHORT_LIVED_PER_MILLE: u64 = 5;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[arg(long)]
    redis: SocketAddr,
    #[arg(long)]
    admin: SocketAddr,
    /// The address of a replica's client port.
    #[arg(long)]
    replica: Vec<String>,
    #[arg(long)]
    tls: bool,
    #[arg(long, value_enum)]
    broken: Option<Broken>,
}

impl Arguments {
    pub(in crate::chaos) async fn run(self) -> Fallible {
        let security = security(self.tls);
        // The process may start while no replica can be reached.
        let client = loop {
            match connect(&self.replica, &security).await {
                Ok(client) => break client,
                Err(error) => eprintln!("{error}"),
            }
            sleep(Duration::from_millis(50)).await;
        };
        let caller =
            Arc::new(Caller { client, addresses: self.replica, security, broken: self.broken });
        let answer = move |request| caller.clone().answer(request);
        tokio::try_join!(
            front::serve_commands(TcpListener::bind(self.redis).await?, answer),
            front::serve_probes(TcpListener::bind(self.admin).await?, |_| Ok(String::new())),
        )?;
        Ok(())
    }
}

async fn connect(
    addresses: &[String],
    security: &ClientSecurity,
) -> Result<RemoteClient<Table>, String> {
    let client = RemoteClient::connect(addresses.to_vec(), security.clone()).await;
    client.map(|client| client.with_deadline(DEADLINE)).map_err(|error| error.to_string())
}

struct Caller {
    client: RemoteClient<Table>,
    addresses: Vec<String>,
    security: ClientSecurity,
    broken: Option<Broken>,
}

impl Caller {
    async fn answer(self: Arc<Self>, request: Request) -> Answer {
        let mut random = Prng::new(crate::entropy());
        let result = match request {
            Request::Read(read) => self.read(read, &mut random).await,
            Request::Write(writes) => self.write(writes, &mut random).await,
            Request::Other(words) => return Err(format!("ERR unknown command {words:?}")),
        };
        result.map_err(|error| {
            eprintln!("{error}");
            let lies = self.broken == Some(Broken::FalseRefusals);
            error_text(&error, if lies { Outcome::NotExecuted } else { error.outcome() })
        })
    }

    async fn read(&self, read: Read, random: &mut Prng) -> Result<Vec<Value>, RequestError> {
        if random.chance(500) {
            self.client.query(read).await
        } else {
            self.client.query_leased(read).await
        }
    }

    async fn write(
        &self,
        writes: Vec<Write>,
        random: &mut Prng,
    ) -> Result<Vec<Value>, RequestError> {
        let mut client = self.client.clone();
        if random.chance(SHORT_LIVED_PER_MILLE)
            && let Ok(Ok(fresh)) =
                tokio::time::timeout(DEADLINE / 4, connect(&self.addresses, &self.security)).await
        {
            client = fresh;
        }
        // The deliberate bugs need unknown outcomes, and must show in a run of a few seconds.
        let has_bug = matches!(self.broken, Some(Broken::Resubmits | Broken::FalseRefusals));
        let is_hasty = random.chance(if has_bug { 10 * HASTY_PER_MILLE } else { HASTY_PER_MILLE });
        let deadline =
            if is_hasty { Duration::from_micros(random.below(HASTY_MICROS_MAX)) } else { DEADLINE };
        let first = client.with_deadline(deadline);
        let result = if random.chance(500) {
            first.request(writes.clone()).await
        } else {
            async { first.submit(writes.clone()).await?.await }.await
        };
        let Err(error) = &result else { return result };
        match (error.request(), error.outcome()) {
            (_, Outcome::Unknown) if self.broken == Some(Broken::Resubmits) => {
                client.request(writes).await
            }
            // The other requests are abandoned, which must not disturb the session.
            (Some(request), _) if random.chance(700) => client.resolve(request).await,
            _ => result,
        }
    }
}
