//! The command line: the commands of `vsr-server`, with `front` and `mock` added.

use crate::{
    effects::{Receiver, effects},
    mock,
};
use axum::{Router, serve::ListenerExt};
use clap::Args;
use serde::Deserialize;
use std::{error::Error, io, net::SocketAddr, path::PathBuf, process::ExitCode, time::Duration};
use tokio::net::TcpListener;
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{ActorSystem, ActorTypes, Actors, Effects},
    observe::prometheus,
};
use vsr_server::{
    Program, Server, Settings,
    process::{self, Level, StopSignal},
    settings::{ClientPortSettings, Layer, refuse_empty_variable},
};

type Outcome = Result<(), Box<dyn Error>>;
type Routes = fn() -> Router<ActorSystem>;

const DEFAULT_ADDRESS: &str = "127.0.0.1:3000";

/// Runs the command in the arguments of this process, or `dev` if there is none.
///
/// The actor types and the routes are parameters so that the chaos test can build a later release.
pub fn run<T: ActorTypes, const VERSION: u32>(release: &'static str, routes: Routes) -> ExitCode {
    let server = move |effects: Effects| {
        Server::<Actors<T, VERSION>>::with_actors("auction", effects)
            .about("An auction site on durable actors")
            .version(release)
    };
    let dev = move |program: &Program, flags| process::run(program, Level::WARN, dev(server, routes, flags));
    // The effects depend on the flags, so `dev` and `serve` each build a server of their own.
    let commands = server(Effects::new());
    if std::env::args_os().len() == 1 {
        return dev(commands.program(), Dev::default());
    }
    commands
        .command("dev", dev)
        .command("serve", move |program, flags| serve(server, program, flags))
        .command("front", move |program, flags| {
            process::run(program, Level::WARN, front::<T, VERSION>(routes, flags))
        })
        .command("mock", |program, flags| process::run(program, Level::WARN, mock(flags)))
        .run()
}

/// Runs three replicas, a front end and the mock in this process. This is the default command.
#[derive(Args, Default)]
struct Dev {
    /// The address of the site. Default: 127.0.0.1:3000, or a free port if that is in use.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// The data directory. Without it, the data is lost when the process exits.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

async fn dev<T: ActorTypes, const VERSION: u32>(
    server: impl Fn(Effects) -> Server<Actors<T, VERSION>>,
    routes: Routes,
    Dev { listen, data }: Dev,
) -> Outcome {
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let site = match bind(listen.unwrap_or(DEFAULT_ADDRESS.parse()?)).await {
        Err(_) if listen.is_none() => bind(any_port).await?,
        site => site?,
    };
    let mock = bind(any_port).await?;
    let mock_url = format!("http://{}/", mock.local_addr()?);
    tokio::spawn(axum::serve(mock, mock::routes(false)).into_future());

    let receiver = |path| Receiver::new(&format!("{mock_url}{path}"));
    let metrics = prometheus::record()?;
    let mut group = server(effects(receiver("charges")?, receiver("webhooks")?)).start_dev(data).await?;
    println!("Replicas, which you can crash: http://{}/", group.open_page(None, Some(metrics)).await?);
    println!("Mock charges and webhooks: {mock_url}");
    serve_site(site, routes().with_state(ActorSystem::new(group.cluster().client()))).await?;
    Ok(group.shutdown().await?)
}

/// Runs one replica of a group.
///
/// Each flag is also a key of the --config file, and an environment variable such as AUCTION_PAYMENT_URL.
#[derive(Args)]
struct Serve {
    #[command(flatten)]
    own: OwnSettings,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Args, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[command(about = None, long_about = None)]
struct OwnSettings {
    /// The URL of the payment provider, to which top-ups are posted.
    #[arg(long, value_name = "URL")]
    payment_url: Option<String>,
    /// The URL to which closed auctions are posted.
    #[arg(long, value_name = "URL")]
    webhook_url: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    client_port: ClientPortSettings,
}

impl Layer for OwnSettings {
    fn over(self, lower: Self) -> Self {
        Self {
            payment_url: self.payment_url.or(lower.payment_url),
            webhook_url: self.webhook_url.or(lower.webhook_url),
            client_port: self.client_port.over(lower.client_port),
        }
    }
}

fn serve<T: ActorTypes, const VERSION: u32>(
    server: impl Fn(Effects) -> Server<Actors<T, VERSION>>,
    program: &Program,
    Serve { own, settings }: Serve,
) -> ExitCode {
    let receiver = |flag: &str, url: Option<String>| {
        refuse_empty_variable(program, flag, url.as_deref()).map_err(|error| error.to_string())?;
        let url = url.ok_or_else(|| format!("--{flag} is missing: `auction mock` prints one for a trial"))?;
        Receiver::new(&url).map_err(|reason| format!("--{flag} is invalid: {reason}"))
    };
    let prepare = || -> Result<_, Box<dyn Error>> {
        let (settings, own) = settings.load_with(own, program)?;
        let payments = receiver("payment-url", own.payment_url)?;
        let server = server(effects(payments, receiver("webhook-url", own.webhook_url)?));
        let mut options = server.options(settings)?;
        options.client_connections = own.client_port.client_connections;
        Ok((options, server))
    };
    match prepare() {
        Ok((options, server)) => {
            process::serve(program, options.threads, |metrics| server.start(options, Some(metrics)))
        }
        Err(error) => {
            let _ = process::fail(program, &*error);
            // The code for wrong settings, after which a supervisor need not restart the process.
            ExitCode::from(2)
        }
    }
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
        Some(path) => ClientSecurity::shared_secret(
            std::fs::read(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))?,
        )?,
        None => ClientSecurity::none(),
    };
    let client = RemoteClient::<Actors<T, VERSION>>::connect(flags.servers, security).await?;
    let system = ActorSystem::remote(client.with_deadline(flags.deadline));
    serve_site(bind(flags.listen).await?, routes().with_state(system)).await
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
    let explain = |error: io::Error| format!("cannot listen on {address}: {error}; change --listen");
    TcpListener::bind(address).await.map_err(explain)
}

async fn serve_site(listener: TcpListener, site: Router) -> Outcome {
    let warning = "The site has no login: every visitor can use every wallet.";
    let banner = format!("Auctions: http://{}/\n{warning}", listener.local_addr()?);
    serve_until_signal(listener, site, &banner).await
}

/// Does not wait for open requests: event streams never end, and clients retry everything else.
async fn serve_until_signal(listener: TcpListener, routes: Router, banner: &str) -> Outcome {
    let mut stop = StopSignal::new()?;
    println!("{banner}");
    // Nagle's algorithm would delay an event that closely follows another.
    let listener = listener.tap_io(|stream| _ = stream.set_nodelay(true));
    tokio::select! {
        result = axum::serve(listener, routes) => Ok(result?),
        result = stop.received() => Ok(result?),
    }
}
