//! Brings the end of each order into SQLite, exactly once.

use crate::domain::{Order, Receipt, Types};
use rusqlite::{Connection, ErrorCode};
use std::{
    error::Error,
    path::PathBuf,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use vsr_actor::{
    ClientSecurity, RemoteClient, RequestError,
    actors::{
        ActorError,
        feed::FeedItem,
        prelude::*,
        workflows::{Run, WorkflowError},
    },
};

type Ending = Result<Receipt, WorkflowError>;

/// Keeps the table `endings` of an SQLite database up to date. Kill it at any time, or run several.
#[derive(clap::Args)]
pub(crate) struct Feed {
    /// The database, which is created if it is missing.
    database: PathBuf,
    /// The client ports of the servers.
    #[arg(value_name = "HOST:PORT", required = true)]
    servers: Vec<String>,
}

const LOCKED_PAUSE: Duration = Duration::from_millis(100);

/// `stale` has the orders that the last copy lacks: they have expired, were deleted, or were lost in a restore.
const TABLES: &str = "
    PRAGMA journal_mode = WAL;
    CREATE TABLE IF NOT EXISTS cursor AS SELECT '' AS at;
    CREATE TABLE IF NOT EXISTS endings (key TEXT, cents INTEGER, error TEXT, ended_at REAL);
    CREATE INDEX IF NOT EXISTS endings_by_key ON endings (key);
    CREATE TABLE IF NOT EXISTS stale (key TEXT PRIMARY KEY);
";

pub(crate) async fn run(Feed { database, servers }: Feed) -> Result<(), Box<dyn Error>> {
    let mut shop = connect(&servers).await?;
    let mut db = Connection::open(database)?;

    loop {
        let Err(error) = follow(&shop, &mut db).await else { continue };
        let is_locked = error.downcast_ref().and_then(rusqlite::Error::sqlite_error_code)
            == Some(ErrorCode::DatabaseBusy);

        // A restored group refuses the clients of its predecessor.
        if let Some(ActorError::Request(RequestError::Refused { .. })) = error.downcast_ref() {
            shop = connect(&servers).await?;
        } else if is_locked {
            eprintln!("the database is locked, and the feeder keeps trying");
            tokio::time::sleep(LOCKED_PAUSE).await;
        } else {
            return Err(error);
        }
    }
}

async fn connect(servers: &[String]) -> Result<ActorSystem, Box<dyn Error>> {
    let client =
        RemoteClient::<Actors<Types>>::connect(servers.to_vec(), ClientSecurity::none()).await?;
    Ok(ActorSystem::remote(client))
}

/// Applies batches from the stored cursor on. Returns once another feeder has been faster.
async fn follow(shop: &ActorSystem, db: &mut Connection) -> Result<(), Box<dyn Error>> {
    db.execute_batch(TABLES)?;

    let cursor: String = db.query_row("SELECT at FROM cursor", (), |row| row.get(0))?;
    let mut feed = shop.feed::<Run<Order>>(cursor.parse()?);

    loop {
        let batch = feed.next().await?;

        // The cursor and the rows change in one transaction, so a crash neither loses nor repeats a batch.
        let transaction = db.transaction()?;
        let cursors = [batch.to.to_string(), batch.from.to_string()];
        let moved = transaction.execute("UPDATE cursor SET at = ? WHERE at = ?", cursors)?;
        if moved == 0 {
            return Ok(());
        }

        for item in batch.items {
            apply(&transaction, item)?;
        }
        transaction.commit()?;
    }
}

/// A `Reset` deletes nothing, because the copy that follows it lacks the orders that have expired or were deleted.
fn apply(db: &Connection, item: FeedItem<Run<Order>, Ending>) -> rusqlite::Result<()> {
    match item {
        FeedItem::Reset => db.execute_batch("INSERT OR IGNORE INTO stale SELECT key FROM endings"),
        FeedItem::Event { key, event, time, .. } => {
            // The customer has repeated an order that a restore lost.
            if unmark_stale(db, &key)? {
                db.execute("DELETE FROM endings WHERE key = ?", [&key])?;
            }
            insert(db, &key, event, time)
        }
        FeedItem::Actor { key, state, .. } => {
            unmark_stale(db, &key)?;
            // Without a status, only the key of an order is left.
            if state.status().is_some() { replace(db, &key, state.result()) } else { Ok(()) }
        }
        _ => Ok(()),
    }
}

/// Returns whether the order was stale.
fn unmark_stale(db: &Connection, key: &str) -> rusqlite::Result<bool> {
    Ok(db.execute("DELETE FROM stale WHERE key = ?", [key])? > 0)
}

/// Keeps the rows of an order if they have its ending, because a copy does not know the time of that.
fn replace(db: &Connection, key: &str, ending: Option<Ending>) -> rusqlite::Result<()> {
    if let Some((cents, error)) = ending.as_ref().map(columns) {
        let mut same =
            db.prepare("SELECT 1 FROM endings WHERE key = ? AND cents IS ? AND error IS ?")?;
        if same.exists((key, cents, error))? {
            return Ok(());
        }
    }

    db.execute("DELETE FROM endings WHERE key = ?", [key])?;
    if let Some(ending) = ending {
        insert(db, key, ending, None)?;
    }
    Ok(())
}

fn insert(
    db: &Connection,
    key: &str,
    ending: Ending,
    time: Option<SystemTime>,
) -> rusqlite::Result<()> {
    let (cents, error) = columns(&ending);
    let since_epoch = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let seconds = since_epoch.map(|duration| duration.as_secs_f64());

    db.execute("INSERT INTO endings VALUES (?, ?, ?, ?)", (key, cents, error, seconds))?;
    Ok(())
}

fn columns(ending: &Ending) -> (Option<u64>, Option<String>) {
    match ending {
        Ok(receipt) => (Some(receipt.cents), None),
        Err(error) => (None, Some(error.to_string())),
    }
}
