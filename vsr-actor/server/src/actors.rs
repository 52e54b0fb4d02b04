//! Servers whose state machine hosts durable actors.

use crate::Server;
use vsr_actor::actors::{ActorTypes, Actors, Effects};

impl<T: ActorTypes, const VERSION: u32> Server<Actors<T, VERSION>> {
    /// Creates a server for the [actor types](vsr_actor::actors) `T`. The primary runs `effects`, and the
    /// client port serves [`ActorSystem::remote`](vsr_actor::actors::ActorSystem::remote).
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
        Self::new(name, Actors::default).task(move |replica| effects.clone().run(replica))
    }
}
