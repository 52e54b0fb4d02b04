//! Brings the end of each order into SQLite, exactly once.

use crate::domain::{Order, Types};
use std::{error::Error, path::PathBuf, time::UNIX_EPOCH};
use vsr_actor::{ClientSecurity, RemoteClient, actors::feed::*, actors::prelude::*, actors::workflows::Run};

/// Keeps the table `endings` of an SQLite database up to date. Kill it at any time, or run several.
#[derive(clap::Args)]
pub(crate) struct Feed {
    /// The database, which is created if it is missing.
    database: PathBuf,
    /// The client ports of the servers.
    #[arg(value_name = "HOST:PORT", required = true)]
    servers: Vec<String>,
}

const TABLES: &str = "PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS cursor AS SELECT '' AS at;
    CREATE TABLE IF NOT EXISTS endings (key TEXT, cents INTEGER, error TEXT, ended_at REAL)";

pub(crate) async fn run(Feed { database, servers }: Feed) -> Result<(), Box<dyn Error>> {
    let client = RemoteClient::<Actors<Types>>::connect(servers, ClientSecurity::none());
    let (shop, mut db) = (ActorSystem::remote(client.await?), rusqlite::Connection::open(database)?);
    db.execute_batch(TABLES)?;
    loop {
        let from: String = db.query_row("SELECT at FROM cursor", (), |row| row.get(0))?;
        let mut feed = shop.feed::<Run<Order>>(from.parse()?);
        // The update matches no row if another feeder was faster.
        while let (batch, tx) = (feed.next().await?, db.transaction()?)
            && let ends = [batch.to.to_string(), batch.from.to_string()]
            && tx.execute("UPDATE cursor SET at = ? WHERE at = ?", ends)? == 1
        {
            for item in batch.items {
                let ending = match item {
                    FeedItem::Event { key, event, time, .. } => Some((key, event, time)),
                    FeedItem::Actor { key, state, .. } => state.result().map(|result| (key, result, None)),
                    FeedItem::Reset => tx.execute("DELETE FROM endings", ()).map(|_| None)?,
                    _ => None,
                };
                let Some((key, end, time)) = ending else { continue };
                let at = time.and_then(|time| Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs_f64()));
                let (cents, error) = (end.as_ref().map(|it| it.cents).ok(), end.err().map(|e| e.to_string()));
                tx.execute("INSERT INTO endings VALUES (?, ?, ?, ?)", (key, cents, error, at))?;
            }
            tx.commit()?;
        }
    }
}
