//! An order service on workflows. Start with [`domain`], which has all the rules.

mod demo;
pub mod domain;
mod feed;
pub mod mock;
pub mod provider;
pub mod support;

use domain::*;
use vsr_actor::actors::{prelude::*, workflows::Run};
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
pub fn server<const VERSION: u32>(code: fn(provider::Provider) -> Effects) -> Server<Actors<Types, VERSION>> {
    let effects = move |program: &Program, Settings { provider_url }| {
        Ok(code(provider::Provider::new(&provider_url.map_or_else(|| mock::spawn_for_dev(program), Ok)?)))
    };
    // `Reserve` and `Release` are not listed, so only an order can send them.
    let gateway = vsr_gateway::Gateway::new("orders")
        .try_call::<Product, _>("add", |Delivery { count, cents }| Stock::Add { count, cents })
        .state::<Product>()
        .workflow::<Order>()
        .workflow_events::<Order>()
        .query::<Run<Order>, support::Summarize>()
        .find::<support::ByCustomer, support::Summarize>()
        .find::<support::ByStatus, support::Summarize>();
    Server::with_effects_from("orders", effects)
        .about("An order service on workflows")
        .gateway(gateway)
        .demo(|demo::Demo {}, cluster| demo::place_orders(ActorSystem::new(cluster.client())))
        .command("feed", |program, flags| process::run(program, process::Level::WARN, feed::run(flags)))
        .command("mock", mock::command)
}
