//! Servers whose state machine hosts durable actors.

mod client;
mod commands;
pub(crate) mod effects;
mod erase;
mod export;
mod find;
mod input;
pub(crate) mod inquiry;
mod json;
pub(crate) mod monitor;
mod plain;
mod protocol;
mod recovery;
mod route;
mod send;
mod table;
mod workflows;

pub(crate) use client::write;
pub(crate) use json::word;
pub(crate) use table::rounded;

use crate::{
    Program, Server,
    command_line::{Command, Serving},
    machine::Route,
    members::Roster,
    progress,
    replica::handle,
    settings::{ActorSettings, Layer, NoSettings},
};
use effects::EffectsTask;
use std::sync::Arc;
use vsr_actor::{
    actors::{ActorSystem, ActorTypes, Actors, EffectError, Effects},
    archive::delay_of_effects,
};

impl<T: ActorTypes, const VERSION: u32> Server<Actors<T, VERSION>> {
    /// Creates a server for the [actor types](vsr_actor::actors) `T`. The primary runs `effects`, and the
    /// client port serves [`ActorSystem::remote`].
    ///
    /// The binary also gets the commands `actors`, `dead-letters`, `effects`, `export`, `recovery` and, if `T` has any, `workflows`. They use
    /// the [route](Self::route) `/actors`. The metrics and the live page show the actors and their pending work.
    /// A graceful shutdown first lets the attempts in flight [finish](Effects::shutdown_timeout).
    ///
    /// ```no_run,standalone_crate
    /// use vsr_actor::actors::{Actors, Effects};
    /// use vsr_server::Server;
    ///
    /// # use vsr_actor::actors::doc_example::{Account, Mail};
    /// fn main() -> std::process::ExitCode {
    ///     let effects = Effects::new().on(|mail: Mail, _| async move { Ok(println!("To: {}", mail.to)) });
    ///     Server::<Actors<Account>>::with_actors("bank", effects).run()
    /// }
    /// ```
    pub fn with_actors(name: &'static str, effects: Effects) -> Self {
        let mut server = Self::new(name, Actors::default);
        server.program.actors = Some(|replica| {
            let client = handle::<Actors<T, VERSION>>(replica).client();
            Box::pin(async move { Some(client.read_stale(Actors::stats).await.ok()?.value) })
        });
        server.machine.verify =
            Some(|file| Actors::<T, VERSION>::verify_backup(file, progress::reporter()));
        server.machine.declare_effects = Effects::__declare_to;
        server.effects = Some(EffectsTask::new::<T, VERSION>(effects));
        server.serving = Serving::new::<ActorSettings, NoSettings>(None);

        server.routes.push(Route {
            path: protocol::PATH,
            body_bytes_max: protocol::BODY_BYTES_MAX,
            change_in: Some(protocol::change_in),
            answer: Arc::new(|app, roster, record, body| {
                let replica = handle::<Actors<T, VERSION>>(&roster.replica);
                let system = operators::<T, VERSION>(roster);
                let names = app.effects.iter().flat_map(|task| task.effects.names()).collect();
                let group = route::Group {
                    system,
                    names,
                    types: send::Types::of::<T>(),
                    archive_delay: delay_of_effects(replica),
                    active_version: replica.members().now.version,
                };
                Box::pin(route::answer(app.program.clone(), group, record, body))
            }),
        });
        server.routes.push(Route {
            change_in: Some(erase::change_in),
            ..Route::new(
                erase::PATH,
                Arc::new(|app, roster, _, body| {
                    let system = operators::<T, VERSION>(roster);
                    Box::pin(erase::answer(
                        app.program.clone(),
                        roster.replica.clone(),
                        system,
                        body,
                    ))
                }),
            )
        });

        server.commands.extend(workflows::command::<T, VERSION, NoSettings>(None));
        server.commands.push(export::command::<T, VERSION>());
        server
            .command("actors", |program, command| {
                commands::actors(program, send::Types::of::<T>(), command)
            })
            .command("dead-letters", commands::dead_letters)
            .command("effects", commands::effects)
            .command("recovery", recovery::command)
    }

    /// Like [`with_actors`](Self::with_actors), for effects that need settings, such as the URL of a receiver.
    ///
    /// `serve`, `dev` and `workflows check` get the flags of `S`, and call `effects` with them once. `serve` also reads
    /// them from the environment and the configuration file. If `effects` fails, the process prints the error and exits with
    /// code 2. It is called within a tokio runtime, so it can create a lazy pool. [`spawn`](Self::spawn) reads
    /// the environment and the file too, and [`start`](Self::start) does not call `effects`.
    ///
    /// ```no_run,standalone_crate
    /// use vsr_actor::actors::{Actors, EffectError, Effects};
    /// use vsr_server::{Program, Server, settings::Layer};
    ///
    /// # use vsr_actor::actors::doc_example::{Account, Mail};
    /// #[derive(clap::Args, Default, serde::Deserialize)]
    /// #[serde(rename_all = "kebab-case")]
    /// struct MailSettings {
    ///     /// The sender of all mails.
    ///     #[arg(long)]
    ///     mail_from: Option<String>,
    /// }
    ///
    /// impl Layer for MailSettings {
    ///     fn over(self, lower: Self) -> Self {
    ///         Self { mail_from: self.mail_from.or(lower.mail_from) }
    ///     }
    /// }
    ///
    /// fn effects(_: &Program, settings: MailSettings) -> Result<Effects, EffectError> {
    ///     let from = settings.mail_from.ok_or("--mail-from is missing")?;
    ///     Ok(Effects::new().on(move |mail: Mail, _| {
    ///         let text = format!("From: {from}\nTo: {}", mail.to);
    ///         async move { Ok(println!("{text}")) }
    ///     }))
    /// }
    ///
    /// fn main() -> std::process::ExitCode {
    ///     Server::<Actors<Account>>::with_effects_from("bank", effects).run()
    /// }
    /// ```
    pub fn with_effects_from<S: Layer + 'static>(
        name: &'static str,
        effects: impl Fn(&Program, S) -> Result<Effects, EffectError> + Send + Sync + 'static,
    ) -> Self {
        let mut server = Self::with_actors(name, Effects::new());
        let effects = Arc::new(effects);
        server.serving = Serving::new::<ActorSettings, S>(Some(effects.clone()));
        server.commands.push(Command::dev::<S>(Some(effects.clone())));
        server.commands.extend(workflows::command::<T, VERSION, S>(Some(effects)));
        server
    }
}

fn operators<T: ActorTypes, const VERSION: u32>(roster: &Roster) -> ActorSystem {
    let replica = handle::<Actors<T, VERSION>>(&roster.replica);
    roster.operators.get_or_init(|| ActorSystem::new(replica.client())).clone()
}
