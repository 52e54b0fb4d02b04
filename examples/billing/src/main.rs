//! An axum application with its own `main`, which embeds one replica of a billing service.
#![expect(unreachable_pub, reason = "the reader types `pub`, and gets no such warning")]
mod domain;

use axum::{Extension, Router, extract::Path, extract::State, http::StatusCode, routing::get};
use clap::{CommandFactory, FromArgMatches, Parser};
use domain::{App, Balance, Billing, Customer, Invoice, TopUp};
use std::{error::Error, process::ExitCode, sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::watch, time::sleep};
use vsr_server::{prelude::*, process};

#[derive(Parser)]
#[command(disable_help_subcommand = true)]
enum Command {
    /// Serves the application, with one replica.
    Web {
        #[arg(long, default_value = "127.0.0.1:3000")]
        listen: String,
        #[command(flatten)]
        replica: ReplicaFlags,
    },
    /// Prints the version that this binary offers.
    #[command(long_flag = "version")]
    Version,
    #[command(external_subcommand)]
    Operator(Vec<String>),
}

#[tokio::main]
async fn main() -> ExitCode {
    let app = Arc::new(App { sender: "billing@example.org".into() });
    let server = Server::with_actors("billing", Billing::workflows(app)).serve_command("web");

    let arguments = Command::command().after_help(server.commands_help()).get_matches();
    match Command::from_arg_matches(&arguments).unwrap_or_else(|error| error.exit()) {
        Command::Web { listen, replica } => match web(&server, &listen, replica).await {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => process::fail(server.program(), &*error),
        },
        Command::Version => server.run_command(["--version"]).await,
        Command::Operator(words) => server.run_command(words).await,
    }
}

async fn web(
    server: &Server<Billing>,
    address: &str,
    flags: ReplicaFlags,
) -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let listener = TcpListener::bind(address).await?;
    let replica = server.spawn(flags).await?;
    let mut signal = process::StopSignal::new()?;
    println!("serving at http://{}", listener.local_addr()?);

    // This also ends the gateway's long polls, for which axum would wait.
    let (stop, mut is_stopping) = watch::channel(false);
    let routes = routes(replica.system()).layer(Extension(Shutdown::new(is_stopping.clone())));
    let stopping = async move { _ = is_stopping.changed().await };

    let deadline = async move {
        _ = signal.received().await;
        stop.send_replace(true);
        sleep(Duration::from_secs(5)).await; // a stalled client must not keep the process alive
    };
    let web = async {
        tokio::select! {
            served = axum::serve(listener, routes).with_graceful_shutdown(stopping) => served,
            () = deadline => Ok(()),
        }
    };
    Ok(replica.run_until(web).await??)
}

fn routes(system: ActorSystem) -> Router {
    let gateway = Gateway::new("billing").strict().try_invoke::<TopUp>().workflow::<Invoice>();
    let api = gateway.router(system.clone(), async |_access| Ok("anybody".into())); // check the login here

    Router::new().route("/balance/{customer}", get(balance)).with_state(system).nest("/api", api)
}

async fn balance(
    State(system): State<ActorSystem>,
    Path(customer): Path<String>,
) -> Result<String, (StatusCode, String)> {
    match system.actor::<Customer>(customer).query(Balance).await {
        Ok(cents) => Ok(format!("{cents} cents\n")),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
    }
}
