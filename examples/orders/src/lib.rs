//! An order service on workflows. Start with [`domain`], which has all the rules.

mod demo;
pub mod domain;
mod feed;
pub mod mock;
pub mod provider;
pub mod support;

use domain::{Add, ChangeAddress, Delivery, Order, Product, Rejection, Types};
use provider::Provider;
use support::{ByCustomer, ByStatus, NeedsApproval, Summarize};
use vsr_actor::actors::{prelude::*, workflows::Run};
use vsr_gateway::Gateway;
use vsr_server::{Program, Server, process, settings::Layer};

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

/// Returns the server. The version and the code are parameters so that the tests can build a later release.
pub fn server<const VERSION: u32>(code: fn(Provider) -> Effects) -> Server<Actors<Types, VERSION>> {
    let effects = move |program: &Program, settings: Settings| {
        let url = match settings.provider_url {
            Some(url) => url,
            None => mock::spawn_for_dev(program)?,
        };
        Ok(code(Provider::at(&url)?))
    };

    Server::with_effects_from("orders", effects)
        .about("An order service on workflows")
        .version(env!("CARGO_PKG_VERSION"))
        .gateway(gateway())
        .demo(|demo::Demo {}, cluster| demo::place_orders(ActorSystem::new(cluster.client())))
        .command("feed", |program, flags| {
            process::run(program, process::Level::WARN, feed::run(flags))
        })
        .command("mock", mock::command)
}

fn gateway() -> Gateway {
    Gateway::new("orders")
        // For the warehouse. `Reserve` and `Release` are not listed, so only an order can send them.
        .try_invoke_as(|_caller, Delivery { count, cents }| Add { count, cents })
        .state::<Product>()
        // For one order. Its route `signal` approves it, so grant that only to clerks.
        .workflow::<Order>()
        .workflow_state::<Order>()
        .workflow_reason::<Order, Rejection>()
        .workflow_events::<Order>()
        .update::<Order, ChangeAddress>()
        // For the support staff.
        .query::<Run<Order>, Summarize>()
        .find::<ByCustomer, Summarize>()
        .find::<ByStatus, Summarize>()
        .find::<NeedsApproval, Summarize>()
}
