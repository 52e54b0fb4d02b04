//! Request ids that the caller chooses, for `docs/recipes.md`, and the state of one replica, for `docs/internals/parity.md`.

use std::{collections::BTreeMap, error::Error};
use vsr_actor::prelude::*;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Till {
    cents: u64,
    /// The last request id of each client, and its reply.
    last: BTreeMap<String, (u64, u64)>,
}

#[derive(Serialize, Deserialize)]
struct Deposit {
    client_id: String,
    request_id: u64,
    cents: u64,
}

impl StateMachine for Till {
    type Operation = Deposit;
    /// `None` for a request that is older than the client's last one.
    type Reply = Option<u64>;

    fn handle_commit(&mut self, _: &Commit, deposit: Deposit) -> Option<u64> {
        let Deposit { client_id, request_id, cents } = deposit;
        if let Some(&(last_id, reply)) = self.last.get(&client_id)
            && request_id <= last_id
        {
            return (request_id == last_id).then_some(reply);
        }

        self.cents += cents;
        self.last.insert(client_id, (request_id, self.cents));
        Some(self.cents)
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_id_gets_the_first_reply_from_any_client() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::in_process(3, Till::default).await?;
    let deposit = async |request_id| {
        cluster.client().request(Deposit { client_id: "ada".into(), request_id, cents: 5 }).await
    };

    assert_eq!(deposit(1).await?, Some(5));
    cluster.crash(cluster.primary().await?).await?;
    assert_eq!(deposit(1).await?, Some(5));
    assert_eq!(deposit(7).await?, Some(10));
    assert_eq!(deposit(1).await?, None);

    let replica = cluster.handle(cluster.primary().await?)?;
    cluster.isolate(replica.id())?;
    let state = replica.client().read_stale(Till::clone).await?.value;
    assert_eq!(state.cents, 10);
    Ok(())
}
