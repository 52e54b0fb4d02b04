//! Servers whose state machine hosts durable actors.

mod commands;
mod json;
pub(crate) mod monitor;
mod route;
mod table;

use crate::{Server, replica::handle};
use vsr_actor::actors::{ActorSystem, ActorTypes, Actors, Effects};

/// The commands that only a server with actors has.
pub(crate) const COMMANDS: [&str; 3] = ["actors", "dead-letters", "effects"];

/// Tells the operator what to do about effects after a restore or a force.
pub(crate) const HELD: &str = "Effects are held after a restore or a force, because the original group may \
    have run them. Check `effects list`, drop unwanted ones with `effects discard`, \
    then run `effects resume`.";

impl<T: ActorTypes, const VERSION: u32> Server<Actors<T, VERSION>> {
    /// Creates a server for the [actor types](vsr_actor::actors) `T`. The primary runs `effects`, and the
    /// client port serves [`ActorSystem::remote`].
    ///
    /// The binary also gets the commands `actors`, `dead-letters` and `effects`, which use the
    /// [route](Self::route) `/actors`. The metrics and the live page show the actors and their pending work.
    ///
    /// ```no_run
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
        let program = server.program.clone();
        server
            .task(move |replica| effects.clone().run(replica))
            .route(route::PATH, move |replica, body| {
                route::answer(program.clone(), ActorSystem::new(replica.client()), body)
            })
            .command("actors", commands::actors)
            .command("dead-letters", commands::dead_letters)
            .command("effects", commands::effects)
    }
}
