//! Durable actors in two releases, for practising upgrades and the recovery from a fatal timer or effect.
//!
//! The environment variable `RELEASE` (1 or 2) stands for the binary that is deployed. The admin route
//! `/alarm` takes a message, as in `curl -d ring 127.0.0.1:8400/alarm`.

use std::{env, process::ExitCode, time::Duration};
use vsr_actor::actors::{Effects, prelude::*};
use vsr_server::Server;

#[derive(Default, Serialize, Deserialize)]
struct Alarm {
    rings: u64,
}

impl Actor for Alarm {
    const NAME: &str = "alarm";
    type Message = String;
    type Reply = String;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: String) -> String {
        match message.as_str() {
            "ring" => self.rings += 1,
            // Unlike a panic, this cannot be caught. A stack overflow has the same effect.
            "abort" => std::process::abort(),
            "hang" => loop {
                std::thread::park();
            },
            "cancel" => cx.cancel_timer("later"),
            other => {
                if let Some(message) = other.strip_prefix("later ") {
                    cx.set_timer("later", Duration::from_millis(100), message.to_owned());
                } else if let Some(work) = other.strip_prefix("effect ") {
                    cx.effect(Siren(work.to_owned()));
                }
            }
        }

        format!("version {}, {} rings", cx.version(), self.rings)
    }
}

#[derive(Serialize, Deserialize)]
struct Siren(String);

impl Effect for Siren {
    const NAME: &str = "siren";
    type Actor = Alarm;
    type Output = ();

    fn into_message(self, result: Result<(), GaveUp>) -> Option<String> {
        result.is_ok().then(|| "ring".into())
    }
}

/// Aborts the process, or blocks its thread until a file with the effect's name exists.
async fn sound(Siren(work): Siren, _: Attempt) -> Result<(), EffectError> {
    eprintln!("the siren starts: {work}");
    if work == "abort" {
        std::process::abort();
    }

    while !std::fs::exists(&work)? {
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

fn run<const VERSION: u32>() -> ExitCode {
    Server::<Actors<Alarm, VERSION>>::with_actors("alarm", Effects::new().on(sound))
        .route("/alarm", |replica, message| async move {
            let alarm = ActorSystem::new(replica.client()).actor::<Alarm>("only");
            alarm.request(message).await.map_err(|error| error.to_string())
        })
        .run()
}

fn main() -> ExitCode {
    if env::var("RELEASE").is_ok_and(|release| release == "2") { run::<2>() } else { run::<1>() }
}
