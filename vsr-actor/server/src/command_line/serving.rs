//! Turns the flags of `serve` into a running replica, for that command and for `Server::spawn`.

use crate::{
    Options, Program, ServeError, Settings,
    actors::effects::check_name,
    demo::parsed,
    machine::App,
    process,
    serve::{self, hosted::Hosted},
    settings::{
        ArchiveSettings, Beside, GatewaySettings, Layer, OptionsError, Overrides,
        ReadTokenSettings, WithOwn,
    },
};
use clap::{ArgMatches, Args};
use std::sync::Arc;
use tokio::runtime::{Builder, Handle};
use vsr_actor::{
    ErrorChain,
    actors::{EffectError, Effects},
    observe::prometheus::Metrics,
};

/// Makes the effects from the application's settings.
pub(crate) type MakeEffects<S> =
    Arc<dyn Fn(&Program, S) -> Result<Effects, EffectError> + Send + Sync>;

type Prepare = dyn Fn(&App, &ArgMatches, Settings) -> Result<Prepared, OptionsError> + Send + Sync;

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

/// `T` are the flags of this kind of server, and `S` those of the application's effects.
type More<T, S> = WithOwn<WithOwn<T, Added<S>>, S>;

/// The settings that give way to the application's.
type Added<S> = WithOwn<Beside<ArchiveSettings, S>, Beside<ReadTokenSettings, S>>;

/// The flags of one server's replicas, without their types.
#[derive(Clone)]
pub(crate) struct Serving {
    pub(crate) flags: fn(clap::Command) -> clap::Command,
    prepare: Arc<Prepare>,
}

impl Serving {
    pub(crate) fn new<T: Overrides + 'static, S: Layer + 'static>(
        make: Option<MakeEffects<S>>,
    ) -> Self {
        Self {
            flags: ServeCommand::<More<T, S>>::augment_args,
            prepare: Arc::new(move |app, matches, given| {
                prepare::<T, S>(app, matches, given, make.as_ref())
            }),
        }
    }

    /// Completes the flags from `given`, the environment and the file, and makes the effects.
    pub(crate) fn prepare(
        &self,
        app: &App,
        flags: &ArgMatches,
        given: Settings,
    ) -> Result<Prepared, OptionsError> {
        (self.prepare)(app, flags, given)
    }
}

/// A replica whose settings are complete.
pub(crate) struct Prepared {
    app: App,
    options: Options,
    gateway: GatewaySettings,
}

impl Prepared {
    pub(crate) fn spawn(self, metrics: Option<Metrics>) -> Result<Hosted, ServeError> {
        let Self { app, options, gateway } = self;
        let threads = options.threads;
        let start = serve::start_with_gateway(Arc::new(app), options, metrics, gateway);
        Hosted::spawn(move || process::runtime(threads), start)
    }
}

fn prepare<T: Overrides, S: Layer>(
    app: &App,
    matches: &ArgMatches,
    given: Settings,
    make: Option<&MakeEffects<S>>,
) -> Result<Prepared, OptionsError> {
    let ServeCommand::<More<T, S>> { settings, more } = parsed(matches);
    let settings = settings.over(given);
    let (settings, WithOwn { overrides, own }, gateway) = if app.gateway.is_some() {
        let all = WithOwn { overrides: parsed::<GatewaySettings>(matches), own: more };
        let (settings, all) = settings.load_with(all, &app.program)?;
        (settings, all.own, all.overrides)
    } else {
        let (settings, more) = settings.load_with(more, &app.program)?;
        (settings, more, GatewaySettings::default())
    };
    let WithOwn { overrides, own: WithOwn { overrides: archive, own: read_token } } = overrides;

    let app = with_effects(app.clone(), make, own)?;
    let app = with_holds(app, overrides.effect_holds())?;

    let port = overrides.client_port();
    let mut config = app.config.clone();
    overrides.apply(&mut config);
    let mut options = settings.options(config)?;
    port.apply(&mut options);
    read_token.0.apply(&mut options)?;
    archive.0.apply(&mut options)?;
    Ok(Prepared { app, options, gateway })
}

/// Adds the flags of the application's gateway, if it has one.
pub(crate) fn with_gateway_flags(command: clap::Command, app: &App) -> clap::Command {
    if app.gateway.is_none() {
        return command;
    }
    command.args(GatewaySettings::augment_args(clap::Command::new("gateway")).get_arguments())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{ActorSettings, NoSettings};

    /// What an application may have had before this library had these names.
    #[derive(Default, Args, serde::Deserialize)]
    struct Own {
        /// The application's own.
        #[arg(long)]
        archive: Option<String>,
        /// The application's own.
        #[arg(long)]
        admin_read_token_file: Option<String>,
    }

    impl Layer for Own {
        fn over(self, _: Self) -> Self {
            self
        }
    }

    /// Returns for each flag of this name whether it is the application's.
    fn owners<S: Layer + 'static>(name: &str) -> Vec<bool> {
        let serve = (Serving::new::<ActorSettings, S>(None).flags)(clap::Command::new("serve"));
        let flags = serve.get_arguments().filter(|flag| flag.get_long() == Some(name));
        flags.map(|flag| flag.get_help().unwrap().to_string() == "The application's own").collect()
    }

    #[test]
    fn an_application_keeps_its_own_flag_that_has_the_name_of_an_added_setting() {
        for name in ["archive", "admin-read-token-file"] {
            assert_eq!(owners::<NoSettings>(name), [false], "{name}");
            assert_eq!(owners::<Own>(name), [true], "{name}");
        }
    }
}
