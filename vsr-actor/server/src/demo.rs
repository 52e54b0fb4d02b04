//! An application's own workload, which `demo` runs against a development group.

use clap::{ArgMatches, Args, FromArgMatches};
use std::{any::Any, error::Error, pin::Pin, sync::Arc};

type Starting = Pin<Box<dyn Future<Output = Result<String, Box<dyn Error>>>>>;
type StartDemo = dyn Fn(&ArgMatches, Arc<dyn Any + Send + Sync>) -> Starting + Send + Sync;

/// What [`Server::demo`](crate::Server::demo) adds to `dev`.
#[derive(Clone)]
pub(crate) struct Demo {
    flags: fn(clap::Command) -> clap::Command,
    pub(crate) start: Arc<StartDemo>,
}

impl Demo {
    pub(crate) fn new<A: Args, F>(
        start: impl Fn(A, Arc<dyn Any + Send + Sync>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<String, Box<dyn Error>>> + 'static,
    {
        let start = move |matches: &ArgMatches, cluster| {
            Box::pin(start(parsed(matches), cluster)) as Starting
        };
        Self { flags: A::augment_args, start: Arc::new(start) }
    }

    /// Adds the demo's flags and defaults to those of `dev`.
    pub(crate) fn flags(&self, dev: clap::Command) -> clap::Command {
        (self.flags)(dev).mut_args(|flag| match flag.get_id().as_str() {
            "port" => flag.default_value("0"),
            "data" => flag
                .hide_default_value(true)
                .help("The data directory. Without it, the data is in memory"),
            "memory" => flag.hide(true),
            _ => flag,
        })
    }
}

pub(crate) fn parsed<A: FromArgMatches>(matches: &ArgMatches) -> A {
    A::from_arg_matches(matches).unwrap_or_else(|error| error.exit())
}
