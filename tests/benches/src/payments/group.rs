//! One measurement of this project: three servers with an encrypted archive, and otherwise default settings.

use super::{
    callers::{self, HttpCaller, TOKEN_HASH},
    service,
    workload::{Books, Load, Outcome},
};
use crate::service_group::{
    Primary, Servers,
    connection::{Connection, Request},
    status_at, until,
};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
    time::Instant,
};
use tokio::time::sleep;
use vsr_actor::archive::Catalog;
use vsr_benches::{
    archiving::{KEY, archive_in},
    callers::warm_up_for,
    deployment::Fallible,
};

pub(super) async fn in_process(directory: &Path, load: Load) -> Fallible<Outcome> {
    let group = Group::start(directory, load).await?;
    let port = group.primary.admin_port;

    call::<()>(port, "/start", load).await?;
    sleep(warm_up_for(load.time) + load.time).await;
    let ask =
        async || call::<Option<Result<Outcome, String>>>(port, "/outcome", load).await.ok()?;
    let outcome = until("the callers have not stopped", ask).await??;

    group.finish(load, outcome).await
}

pub(super) async fn over_http(directory: &Path, load: Load) -> Fallible<Outcome> {
    let group = Group::start(directory, load).await?;

    let mut callers = Vec::new();
    for _ in 0..load.callers {
        callers.push(HttpCaller { connection: Connection::open(group.primary.port).await?, load });
    }
    let outcome = callers::run(callers, load.time).await?;

    group.finish(load, outcome).await
}

struct Group {
    servers: Servers,
    /// As of the start of the measurement.
    primary: Primary,
    archive: PathBuf,
}

impl Group {
    /// Returns once the accounts are open and archived.
    async fn start(directory: &Path, load: Load) -> Fallible<Self> {
        let archive = directory.join("archive");
        let key_file = directory.join("archive-key");
        let token_file = directory.join("tokens.toml");
        let grant = "routes = ['payment/post']\nkey-prefixes = ['']";
        fs::write(&key_file, KEY)?;
        fs::write(
            &token_file,
            format!("[[token]]\nname = 'shop'\nsha256 = '{TOKEN_HASH}'\n{grant}"),
        )?;

        let settings = [
            format!("--archive={}", archive.display()),
            format!("--archive-key-file={}", key_file.display()),
            format!("--http-tokens={}", token_file.display()),
        ];
        let servers = Servers::start(service::NAME, directory, &settings).await?;
        call::<()>(servers.primary().await?.admin_port, "/open", load).await?;

        let group = Self { primary: servers.primary().await?, servers, archive };
        group.await_copies().await?;
        Ok(group)
    }

    /// Waits until the replicas and the archive have all that is committed. Returns the primary's status from then.
    async fn await_copies(&self) -> Fallible<Value> {
        let primary = self.primary.admin_port;
        let status = status_at(primary).await.ok_or("the primary has no status")?;
        let commit = status["protocol"]["commit"].as_u64().ok_or("the status has no commit")?;
        let status_once = async |port, [part, field]: [&str; 2]| {
            status_at(port).await.filter(|status| status[part][field].as_u64() >= Some(commit))
        };

        for port in self.servers.admin_ports() {
            until("a replica is behind", async || status_once(port, ["protocol", "applied"]).await)
                .await?;
        }
        until("the archive is behind", async || {
            status_once(primary, ["archive", "restorable_op"]).await
        })
        .await
    }

    /// Times the catching up, and checks the archive and the books.
    async fn finish(&self, load: Load, mut outcome: Outcome) -> Fallible<Outcome> {
        let stopped = Instant::now();
        let status = self.await_copies().await?;
        outcome.catch_up = stopped.elapsed();

        // Before the books are read, which can block a replica long enough for a failover.
        if self.servers.primary().await?.view != self.primary.view {
            return Err("the primary has changed during the measurement".into());
        }

        // With a gap, the rate would not include all of the archive's work.
        let line = status["archive"]["line"].as_str().ok_or("the archive has no line")?.parse()?;
        let ranges = Catalog::read(&archive_in(&self.archive), line).await?.ranges();
        if ranges.len() != 1 {
            return Err(format!("the archive has a gap: {ranges:?}").into());
        }

        for port in self.servers.admin_ports() {
            call::<Books>(port, "/books", load).await?.check(load, &outcome)?;
        }
        Ok(outcome)
    }
}

/// Calls one of the [service's](service) admin routes.
async fn call<T: DeserializeOwned>(admin_port: u16, path: &str, load: Load) -> Fallible<T> {
    let request = Request::post(path, &serde_json::to_string(&load)?);
    let mut body = Vec::new();
    match Connection::open(admin_port).await?.ask(&request, &mut body).await? {
        200 => Ok(serde_json::from_slice(&body)?),
        status => Err(format!("{path} returned {status}: {}", body.escape_ascii()).into()),
    }
}
