//! An order service on workflows. Start with [`domain`], which has all the rules.

mod demo;
pub mod domain;
pub mod mock;
mod provider;

pub use provider::Provider;

use domain::{Order, Receipt, Types};
use std::net::SocketAddr;
use vsr_actor::actors::{
    prelude::*,
    workflows::{WorkflowContext, WorkflowError},
};
use vsr_server::{
    Program, Server,
    process::{self, Level, StopSignal},
    settings::Layer,
};

#[derive(clap::Args, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Settings {
    /// The URL of the payment provider and the carrier. `dev` uses its mock by default.
    #[arg(long, value_name = "URL")]
    provider_url: Option<String>,
}

impl Layer for Settings {
    fn over(self, lower: Self) -> Self {
        Self { provider_url: self.provider_url.or(lower.provider_url) }
    }
}

/// Runs three replicas and the mock in this process, and places some orders. This is the default command.
#[derive(clap::Args)]
struct Demo {}

/// Runs a mock payment provider and carrier. It declines charges above 1000.00.
#[derive(clap::Args)]
struct Mock {
    /// The address to listen on.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:3200")]
    listen: SocketAddr,
}

/// Returns the server. The version and the code of an order are parameters so that the tests can build a later release.
pub fn server<const VERSION: u32, F>(
    code: fn(Order, WorkflowContext<Order>, Provider) -> F,
) -> Server<Actors<Types, VERSION>>
where
    F: Future<Output = Result<Receipt, WorkflowError>> + Send + 'static,
{
    let effects = move |program: &Program, settings: Settings| {
        let provider = Provider::new(&match settings.provider_url {
            Some(url) => url,
            None if program.is_dev() => mock::spawn(([127, 0, 0, 1], 0).into())?,
            None => return Err("--provider-url is missing: `orders mock` prints one for a trial".into()),
        });
        Ok(Effects::new()
            .workflow(move |order, cx| code(order, cx, provider.clone()))
            .workflow(domain::subscription))
    };
    Server::with_effects_from("orders", effects)
        .about("An order service on workflows")
        .demo(|Demo {}, cluster| demo::place_orders(ActorSystem::new(cluster.client())))
        .command("mock", |program, Mock { listen }| {
            process::run(program, Level::WARN, async {
                let mut stop = StopSignal::new()?;
                println!("Use --provider-url {}", mock::spawn(listen).map_err(|error| error.to_string())?);
                Ok(stop.received().await?)
            })
        })
}
