//! The commands that run replicas: `dev` and `serve`.

use super::{
    Command, Outcome,
    serving::{MakeEffects, Serving, with_effects},
};
use crate::{
    Program, Settings,
    demo::parsed,
    dev::{DevFlags, DevGroup, listen_for_all},
    machine::App,
    process::{self, Level, StopSignal},
    program::print,
    settings::Layer,
};
use clap::{ArgMatches, Args, parser::ValueSource};
use std::sync::Arc;
use tokio::sync::watch;
use vsr_actor::observe::prometheus;

/// Runs a group of three replicas in this process, for development.
#[derive(Args)]
struct DevCommand<S: Args> {
    /// The client port of the first replica; the other two use the next two ports. 0 picks free ports.
    #[arg(long, default_value_t = 7500, value_parser = clap::value_parser!(u16).range(0..=65533))]
    port: u16,
    #[command(flatten)]
    flags: DevFlags,
    #[command(flatten)]
    own: S,
}

impl Command {
    pub(crate) fn dev<S: Layer + 'static>(make: Option<MakeEffects<S>>) -> Self {
        let run = move |app: &Arc<App>, matches: &ArgMatches| {
            let DevCommand::<S> { port, flags, own } = parsed(matches);
            process::run(&app.program, Level::WARN, async {
                let app = App {
                    program: Program { is_dev: true, ..app.program.clone() },
                    ..App::clone(app)
                };
                dev(with_effects(app, make.as_ref(), own)?, port, flags, matches).await
            })
        };
        Self { name: "dev", flags: DevCommand::<S>::augment_args, run: Arc::new(run) }
    }

    pub(super) fn serve(serving: Serving) -> Self {
        let flags = serving.flags;
        let run = move |app: &Arc<App>, matches: &ArgMatches| match serving.prepare(
            app,
            matches,
            Settings::default(),
        ) {
            Ok(replica) => {
                process::serve_spawned(&app.program, || replica.spawn(Some(prometheus::record()?)))
            }
            Err(error) => process::fail(&app.program, &error),
        };
        Self { name: "serve", flags, run: Arc::new(run) }
    }
}

const NO_TOKEN_IN_DEV: &str =
    "this page has no token in development, so put no proxy in front of it";

async fn dev(mut app: App, port: u16, flags: DevFlags, matches: &ArgMatches) -> Outcome {
    let mut stop = StopSignal::new()?;
    let (metrics, demo) = (prometheus::record()?, app.demo.clone());
    // Bound first, so that the group never runs with a port missing.
    let listeners = listen_for_all(port).await?;
    let gateway = match &app.gateway {
        Some(gateway) => {
            Some(((gateway.open)(&app.program, parsed(matches)).await?, gateway.of_cluster))
        }
        None => None,
    };
    app.program.open_ports.push(NO_TOKEN_IN_DEV);
    app.program.open_ports.extend(gateway.as_ref().and_then(|(port, _)| port.warning));
    let addresses: Vec<_> =
        listeners.iter().map(|(_, address)| format!("clients {address}")).collect();
    let is_in_memory = flags.memory
        || demo.is_some() && matches.value_source("data") == Some(ValueSource::DefaultValue);
    let mut dev = DevGroup::start(Arc::new(app), (!is_in_memory).then_some(flags.data)).await?;
    dev.serve_clients(listeners)?;
    dev.open_page(flags.admin_port, Some(metrics)).await?;
    let (mut hints, gateway_runs) = (String::new(), watch::Sender::new(false));
    if let Some((port, system_of)) = gateway {
        let warning = port.warning.map(|warning| format!("Note: {warning}.\n")).unwrap_or_default();
        hints = format!("HTTP API:   {}://{}/openapi.json\n{warning}\n", port.scheme, port.address);
        tokio::spawn((port.serve)(
            system_of(dev.cluster.clone()),
            None,
            port.connections,
            gateway_runs.subscribe(),
        ));
    }
    tokio::select! {
        primary = dev.cluster.primary() => {
            // The addresses come first, because a demo takes time and may log.
            print(&(dev.overview(primary?, &|index| addresses[index].clone()) + &hints));
            if let Some(demo) = demo {
                print(&((demo.start)(matches, dev.cluster.clone()).await? + "\n\n"));
            }
            print(&format!("{}\n", dev.how_to_stop()));
            stop.received().await?;
        }
        result = stop.received() => result?,
    }
    print("\nShutting down.\n");
    drop(gateway_runs);
    Ok(dev.shutdown().await?)
}
