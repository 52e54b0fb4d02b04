//! `actors erase`: begins an erasure in the whole group, and follows it at one replica.

use crate::{
    AdminClient, Program,
    auth::Change,
    process::{self, Level},
    program::print,
    progress,
    replica::AnyReplica,
};
use serde::{Deserialize, Serialize};
use std::{
    error::Error,
    process::ExitCode,
    time::{Duration, UNIX_EPOCH},
};
use vsr_actor::{ErrorChain, actors::ActorSystem};

pub(super) const PATH: &str = "/actors/erase";

const POLL: Duration = Duration::from_millis(250);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Request {
    Begin,
    Follow,
}

#[derive(Serialize, Deserialize)]
struct Progress {
    /// The last erasure of the group, and the last that this replica has finished.
    begun: u64,
    finished: Option<u64>,
    rewritten_bytes: Option<u64>,
    stored_bytes: u64,
    /// Why the replica makes no progress.
    obstacle: Option<String>,
}

pub(super) fn change_in(body: &str) -> Option<Change> {
    match serde_json::from_str(body) {
        Ok(Request::Follow) => None,
        Ok(Request::Begin) | Err(_) => Some(Change {
            subject: "the replicas' files",
            command: "actors erase".into(),
            has_actors: false,
        }),
    }
}

pub(super) async fn answer(
    program: Program,
    replica: AnyReplica,
    system: ActorSystem,
    body: String,
) -> Result<String, String> {
    let request =
        serde_json::from_str(&body).map_err(|error| format!("the request is invalid: {error}"))?;
    let read = program.actors.ok_or("this server has no actors")?;

    let begun = match request {
        Request::Begin => system.erase().await.map(Some),
        Request::Follow => system.stats().await.map(|stats| stats.last_erasure),
    };
    let begun = begun.map_err(|error| ErrorChain(&error).to_string())?;
    let begun = begun.ok_or("the group has begun no erasure yet: run `actors erase`")?;

    let own =
        read(&replica).await.ok_or("this replica does not answer reads yet: try again later")?;
    if !own.is_on_disk {
        return Err("this replica does not keep its actors on disk, so it erases nothing".into());
    }

    let stall = replica.status().storage_stalled.map(|error| ErrorChain(&error).to_string());
    let progress = Progress {
        begun,
        finished: own.disk.erased_through,
        rewritten_bytes: own.disk.rewritten_bytes,
        stored_bytes: own.stored_bytes,
        obstacle: stall.or(own.disk.obstacle),
    };
    serde_json::to_string(&progress).map_err(|error| error.to_string())
}

pub(super) fn run(program: &Program, client: &AdminClient, only_follows: bool) -> ExitCode {
    let ask = async |request: Request| -> Result<Progress, Box<dyn Error>> {
        let text = client.call(program, PATH, serde_json::to_string(&request)?).await?;
        Ok(serde_json::from_str(&text)?)
    };

    process::run(program, Level::WARN, async {
        let mut latest = ask(if only_follows { Request::Follow } else { Request::Begin }).await?;
        let erasure = latest.begun;

        let mut report = progress::reporter();
        let mut shown = String::new();
        while latest.finished < Some(erasure) {
            if let Some(obstacle) = latest.obstacle.filter(|obstacle| *obstacle != shown) {
                eprintln!("waiting: {obstacle}");
                shown = obstacle;
            }
            if let Some(bytes) = latest.rewritten_bytes {
                report(bytes.min(latest.stored_bytes), latest.stored_bytes);
            }

            tokio::time::sleep(POLL).await;
            latest = ask(Request::Follow).await.map_err(|error| {
                format!("{error}. The erasure continues: see `actors erase --follow`")
            })?;
        }
        drop(report);

        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_nanos(erasure));
        print(&format!("this replica has erased what was deleted before {time}\n"));
        if !only_follows {
            let advice =
                "All replicas do the same. `actors erase --follow` at each one waits for it.";
            eprintln!("{}", program.message(advice));
        }
        Ok(())
    })
}
