//! The commands that run replicas: `dev` and `serve`.

use super::{Command, Outcome};
use crate::{
    Options, Program, Settings,
    actors::effects::check_name,
    demo::parsed,
    dev::{DevFlags, DevGroup, listen_for_all},
    machine::App,
    process::{self, Level, StopSignal},
    program::print,
    serve,
    settings::{ActorSettings, GatewaySettings, Layer, OptionsError, Overrides, WithOwn},
};
use clap::{ArgMatches, Args, parser::ValueSource};
use std::{process::ExitCode, sync::Arc};
use tokio::{
    runtime::{Builder, Handle},
    sync::watch,
};
use vsr_actor::{
    ErrorChain, ReplicaId,
    actors::{EffectError, Effects},
    observe::prometheus,
};

/// Makes the effects from the application's settings.
pub(crate) type MakeEffects<S> =
    Arc<dyn Fn(&Program, S) -> Result<Effects, EffectError> + Send + Sync>;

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

/// Runs one replica of a group, for production.
///
/// Each flag is also a key of the --config file, and an environment variable: the program's name and the
/// flag's, in upper case and joined by underscores. In a variable, commas separate the items of a list.
#[derive(Args)]
struct ServeCommand<T: Args> {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    more: T,
}

impl Command {
    /// Returns `dev` and `serve` for effects that are made from the settings `S`.
    pub(crate) fn with_effects_from<S: Layer + 'static>(make: MakeEffects<S>) -> [Self; 2] {
        [Self::dev(Some(make.clone())), Self::serve::<ActorSettings, S>(Some(make))]
    }

    pub(super) fn dev<S: Layer + 'static>(make: Option<MakeEffects<S>>) -> Self {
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

    pub(super) fn serve<T: Overrides + 'static, S: Layer + 'static>(
        make: Option<MakeEffects<S>>,
    ) -> Self {
        let run = move |app: &Arc<App>, matches: &ArgMatches| {
            let ServeCommand::<WithOwn<T, S>> { settings, more } = parsed(matches);
            let prepare = || {
                let (settings, WithOwn { overrides, own }, gateway) = if app.gateway.is_some() {
                    let all = WithOwn { overrides: parsed::<GatewaySettings>(matches), own: more };
                    settings
                        .load_with(all, &app.program)
                        .map(|(settings, all)| (settings, all.own, all.overrides))?
                } else {
                    settings
                        .load_with(more, &app.program)
                        .map(|(settings, more)| (settings, more, Default::default()))?
                };
                let app = with_holds(
                    with_effects(App::clone(app), make.as_ref(), own)?,
                    overrides.effect_holds(),
                )?;
                let (mut config, port) = (app.config.clone(), overrides.client_port());
                overrides.apply(&mut config);
                let mut options = settings.options(config)?;
                port.apply(&mut options);
                Ok::<_, OptionsError>((app, options, gateway))
            };
            prepare().map_or_else(
                |error| process::fail(&app.program, &error),
                |(app, options, gateway)| serve(app, options, gateway),
            )
        };
        Self {
            name: "serve",
            flags: ServeCommand::<WithOwn<T, S>>::augment_args,
            run: Arc::new(run),
        }
    }
}

pub(crate) fn with_effects<S>(
    mut app: App,
    make: Option<&MakeEffects<S>>,
    own: S,
) -> Result<App, OptionsError> {
    if let (Some(task), Some(make)) = (&mut app.effects, make) {
        let runtime = Handle::try_current().or_else(|_| lasting_runtime());
        let runtime = runtime.map_err(|error| OptionsError::Effects {
            reason: format!("cannot start their threads: {error}"),
        })?;
        let _context = runtime.enter();

        let made = make(&app.program, own);
        task.effects = made
            .map_err(|error| OptionsError::Effects { reason: ErrorChain(&*error).to_string() })?;
    }
    Ok(app)
}

/// Starts a runtime for what the effects share, such as the tasks of a database pool. It is not the replica's, whose
/// heartbeats those could delay, and it lasts as long as the process.
fn lasting_runtime() -> std::io::Result<Handle> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(2)
        .thread_name("vsr-resources")
        .enable_all()
        .build()?;
    Ok(Box::leak(Box::new(runtime)).handle().clone())
}

fn with_holds(mut app: App, holds: Vec<Option<String>>) -> Result<App, OptionsError> {
    if let Some(task) = &mut app.effects {
        let checked =
            holds.iter().flatten().try_for_each(|name| check_name(name, task.effects.names()));
        checked.map_err(|reason| OptionsError::Effects {
            reason: format!("--hold-effect-type: {reason}"),
        })?;
        task.holds = holds;
    }
    Ok(app)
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
            ReplicaId(0),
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

fn serve(app: App, options: Options, gateway: GatewaySettings) -> ExitCode {
    let (app, threads) = (Arc::new(app), options.threads);
    let start = async {
        serve::start_with_gateway(app.clone(), options, prometheus::record()?, gateway).await
    };
    process::serve_boxed(&app.program, threads, Box::pin(start))
}
