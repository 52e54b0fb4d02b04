//! The bank as a server.

mod rates;

use std::process::ExitCode;
use vsr_actor::actors::Actors;
use vsr_server::Server;

fn main() -> ExitCode {
    Server::<Actors<bank::Types>>::with_actors("bank", bank::effects())
        .command("rates", rates::compare)
        .command("load", rates::load)
        .run()
}
