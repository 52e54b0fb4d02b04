//! One database pool for the steps and the routes of a server.
//!
//! SQLite keeps the test self-contained. Replicas on several machines need a database that they all reach.

use rusqlite::Connection;
use std::{path::PathBuf, sync::OnceLock};
use vsr_server::{Program, prelude::*, settings::Layer};

type App = Actors<Run<Sale>>;

/// Routes are added before the settings are known, so they find the pool here. It also saves each step a clone.
static POOL: OnceLock<bb8::Pool<Sqlite>> = OnceLock::new();

fn server() -> Server<App> {
    Server::with_effects_from("sales", effects)
        .route("/total", async |_, _| total().await.map_err(|error| error.to_string()))
}

fn effects(_: &Program, settings: Settings) -> Result<Effects, EffectError> {
    let path = settings.database.ok_or("--database is missing")?;

    // The pool connects on demand, so a replica also starts while the database is down.
    POOL.get_or_init(|| bb8::Pool::builder().build_unchecked(Sqlite { path }));
    Ok(App::workflows(()))
}

#[derive(Serialize, Deserialize)]
struct Sale {
    cents: u32,
}

#[workflow(name = "sale")]
impl Sale {
    async fn run(self, cx: WorkflowContext<Self>) -> Result<(), WorkflowError> {
        cx.step_with("book", self.cents, book).await
    }
}

async fn book(cents: u32, attempt: Attempt) -> Result<(), EffectError> {
    // A step may run twice, so its key is the primary key.
    let sql = "INSERT INTO sales VALUES (?, ?) ON CONFLICT DO NOTHING";
    with_database(move |db| db.execute(sql, (attempt.key, cents))).await?;
    Ok(())
}

async fn total() -> Result<String, EffectError> {
    let sql = "SELECT coalesce(sum(cents), 0) FROM sales";
    let cents: i64 = with_database(|db| db.query_row(sql, (), |row| row.get(0))).await?;
    Ok(format!("{cents} cents"))
}

/// Runs a query on a thread that may block.
async fn with_database<T: Send + 'static>(
    query: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
) -> Result<T, EffectError> {
    let connection = POOL.get().ok_or("the pool is not open")?.get().await?;
    Ok(tokio::task::spawn_blocking(move || query(&connection)).await??)
}

struct Sqlite {
    path: PathBuf,
}

impl bb8::ManageConnection for Sqlite {
    type Connection = Connection;
    type Error = rusqlite::Error;

    async fn connect(&self) -> rusqlite::Result<Connection> {
        Connection::open(&self.path)
    }

    async fn is_valid(&self, _: &mut Connection) -> rusqlite::Result<()> {
        Ok(())
    }

    fn has_broken(&self, _: &mut Connection) -> bool {
        false
    }
}

#[derive(clap::Args, Default, Deserialize)]
struct Settings {
    /// The database with the table `sales`.
    #[arg(long, value_name = "FILE")]
    database: Option<PathBuf>,
}

impl Layer for Settings {
    fn over(self, lower: Self) -> Self {
        Self { database: self.database.or(lower.database) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{env, process::ExitCode};
    use vsr_test_support::{Directory, Process, command, free_ports, http, until};

    /// The pool spawns a task when it is built, which panics without a runtime.
    ///
    /// The server is this program with the argument `serve`. That is also a filter of tests, so no other test may have
    /// the word in its name.
    #[test]
    fn the_pool_has_a_runtime_under_serve() -> ExitCode {
        if env::var_os("SALES_DATABASE").is_some() {
            return server().run();
        }

        let directory = Directory::default();
        let db = Connection::open(directory.join("sales.db")).unwrap();
        db.execute_batch("CREATE TABLE sales (key TEXT PRIMARY KEY, cents INTEGER)").unwrap();

        let [peer, clients, admin] = [(); 3].map(|()| format!("127.0.0.1:{}", free_ports(1)));
        let line = format!(
            "SALES_DATABASE=sales.db SALES_ID=0 SALES_DATA=data
             SALES_PEER=0={peer} SALES_CLIENTS={clients} SALES_ADMIN={admin} serve"
        );
        let mut server = Process::spawn(
            &mut command(env::current_exe().unwrap(), &line, &directory),
            &directory,
        );
        await_total(&mut server, &admin, 0);

        tokio::runtime::Runtime::new().unwrap().block_on(sell(clients, 250));
        await_total(&mut server, &admin, 250);
        ExitCode::SUCCESS
    }

    async fn sell(address: String, cents: u32) {
        let client = RemoteClient::<App>::connect([address], ClientSecurity::none());
        let system = ActorSystem::remote(client.await.unwrap());
        system.workflow::<Sale>("17").start(Sale { cents }).await.unwrap();
    }

    fn await_total(server: &mut Process, admin: &str, cents: u32) {
        let request = "POST /total HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        until(|| {
            server.assert_running();
            let answer = http(admin, request, None).map_err(|error| error.to_string())?;
            if answer.contains(&format!("\n{cents} cents")) { Ok(()) } else { Err(answer) }
        });
    }
}
