//! The command line: the commands of `vsr-server`, with `front` and `mock` added.

use crate::{effects::effects, mock};
use axum::{Router, serve::ListenerExt};
use clap::Args;
use std::{error::Error, io, net::SocketAddr, path::PathBuf, process::ExitCode, time::Duration};
use tokio::net::TcpListener;
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{ActorSystem, ActorTypes, Actors},
};
use vsr_server::{
    Server,
    process::{self, Level, StopSignal},
};

type Outcome = Result<(), Box<dyn Error>>;
type Routes = fn() -> Router<ActorSystem>;

const DEFAULT_ADDRESS: &str = "127.0.0.1:3000";

/// Runs the command in the arguments of this process, or `dev` if there is none.
///
/// The actor types and the routes are parameters so that the chaos test can build a later release.
pub fn run<T: ActorTypes, const VERSION: u32>(release: &'static str, routes: Routes) -> ExitCode {
    Server::<Actors<T, VERSION>>::with_effects_from("auction", effects)
        .about("An auction site on durable actors")
        .version(release)
        .demo(move |flags, cluster| {
            let system = ActorSystem::new(cluster.client());
            demo(flags, routes().with_state(system))
        })
        .command("front", move |program, flags| {
            process::run(program, Level::WARN, front::<T, VERSION>(routes, flags))
        })
        .command("mock", |program, flags| process::run(program, Level::WARN, mock(flags)))
        .run()
}

/// Runs three replicas, a front end and the mock in this process. This is the default command.
#[derive(Args)]
struct Demo {
    /// The address of the site. Default: 127.0.0.1:3000, or a free port if that is in use.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
}

async fn demo(Demo { listen }: Demo, site: Router) -> Result<String, Box<dyn Error>> {
    let listener = match bind(listen.unwrap_or(DEFAULT_ADDRESS.parse()?)).await {
        Err(_) if listen.is_none() => bind(([127, 0, 0, 1], 0).into()).await?,
        listener => listener?,
    };
    let banner = site_banner(&listener)?;
    tokio::spawn(serve(listener, site));
    Ok(banner)
}

/// Runs a stateless web front end for a group of servers.
#[derive(Args)]
struct Front {
    /// The client ports of the servers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    servers: Vec<String>,
    /// The address of the site, which has no login.
    #[arg(long, value_name = "ADDRESS", default_value = DEFAULT_ADDRESS)]
    listen: SocketAddr,
    /// The file with the secret of the servers' client ports.
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// How long a request waits for the servers before it fails with status 503.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = humantime::parse_duration)]
    deadline: Duration,
}

async fn front<T: ActorTypes, const VERSION: u32>(routes: Routes, flags: Front) -> Outcome {
    let security = match flags.client_secret_file {
        Some(path) => {
            let secret = std::fs::read(&path)
                .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
            ClientSecurity::shared_secret(secret)?
        }
        None => ClientSecurity::none(),
    };

    let client = RemoteClient::<Actors<T, VERSION>>::connect(flags.servers, security).await?;
    let system = ActorSystem::remote(client.with_deadline(flags.deadline));

    let listener = bind(flags.listen).await?;
    let banner = site_banner(&listener)?;
    serve_until_signal(listener, routes().with_state(system), &banner).await
}

/// Runs a mock payment provider and webhook receiver. It declines charges above 1000.00.
#[derive(Args)]
struct Mock {
    /// The address to listen on.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:3100")]
    listen: SocketAddr,
    /// Answers every third new request with an error, after it has taken effect.
    #[arg(long)]
    flaky: bool,
}

async fn mock(Mock { listen, flaky }: Mock) -> Outcome {
    let listener = bind(listen).await?;
    let url = format!("http://{}/", listener.local_addr()?);
    let banner = format!("Mock: {url}\nUse --payment-url {url}charges --webhook-url {url}webhooks");
    serve_until_signal(listener, mock::routes(flaky), &banner).await
}

async fn bind(address: SocketAddr) -> Result<TcpListener, String> {
    let explain =
        |error: io::Error| format!("cannot listen on {address}: {error}; change --listen");
    TcpListener::bind(address).await.map_err(explain)
}

fn site_banner(listener: &TcpListener) -> io::Result<String> {
    let warning = "The site has no login: every visitor can use every wallet.";
    Ok(format!("Auctions: http://{}/\n{warning}", listener.local_addr()?))
}

async fn serve(listener: TcpListener, routes: Router) -> io::Result<()> {
    // Nagle's algorithm would delay an event that closely follows another.
    axum::serve(listener.tap_io(|stream| _ = stream.set_nodelay(true)), routes).await
}

/// Does not wait for open requests: event streams never end, and clients retry everything else.
async fn serve_until_signal(listener: TcpListener, routes: Router, banner: &str) -> Outcome {
    let mut stop = StopSignal::new()?;
    println!("{banner}");

    tokio::select! {
        result = serve(listener, routes) => Ok(result?),
        result = stop.received() => Ok(result?),
    }
}
