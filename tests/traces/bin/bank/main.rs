//! The bank as a server.

mod rates;

use std::process::ExitCode;
use vsr_actor::actors::Actors;
use vsr_server::Server;

fn main() -> ExitCode {
    if std::env::var_os("OWN_SUBSCRIBER").is_some() {
        tracing_subscriber::fmt().init();
    }

    Server::<Actors<bank::Types>>::with_actors("bank", bank::effects())
        .command("rates", rates::compare)
        .command("load", rates::load)
        .run()
}
