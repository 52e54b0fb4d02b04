//! The `vsr-test explore` command.

use super::{Bounds, explore_damaged};
use std::process::ExitCode;
use vsr_core::{Mutation, Mutations};

/// The command-line arguments of `vsr-test explore`.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The number of replicas.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(2..=4))]
    replicas: u64,
    /// The number of crashes that may lose the log and keep only the replica's metadata.
    #[arg(long, default_value_t = 0)]
    losses: u32,
    /// The number of crashes that may damage the state and keep the log.
    #[arg(long, default_value_t = 0)]
    damages: u32,
    /// The number of client operations.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(0..=6))]
    operations: u32,
    /// The number of views, including the first.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=60))]
    views: u64,
    /// The number of crashes, each followed by a restart.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=100))]
    crashes: u32,
    /// Allows one reconfiguration, which removes the last replica.
    #[arg(long)]
    change: bool,
    /// Completes writes immediately. By default each write is a separate step, and a crash loses pending
    /// writes.
    #[arg(long)]
    writes_at_once: bool,
    /// Lets backups also retransmit unanswered messages.
    #[arg(long)]
    repeats: bool,
    /// The maximum number of steps from the initial state.
    #[arg(long)]
    depth: Option<usize>,
    /// The maximum number of states to store.
    #[arg(long, default_value_t = Bounds::default().states)]
    states: usize,
    /// The memory limit, in MiB.
    #[arg(long, default_value_t = Bounds::default().memory_mib)]
    memory: u64,
    /// Disables a rule by the name of its switch, to test how quickly the search detects that.
    #[arg(long, value_parser = mutation)]
    mutate: Option<Mutation>,
}

impl Arguments {
    /// Runs the search and prints the result.
    pub fn run(self) -> ExitCode {
        let mutations = self
            .mutate
            .map_or(Mutations::default(), |mutation| Mutations::default().with(mutation));
        let Self {
            replicas,
            losses,
            damages,
            operations,
            views,
            crashes,
            change,
            writes_at_once,
            depth,
            states,
            memory: memory_mib,
            repeats,
            ..
        } = self;
        let bounds = Bounds {
            operations,
            views,
            crashes,
            change,
            writes_at_once,
            repeats,
            depth,
            states,
            memory_mib,
            mutations,
        };
        // A panic counts as a violation, and is reported with the steps that led to it.
        std::panic::set_hook(Box::new(|_| {}));
        println!(
            "{replicas} replicas, {operations} operations, {views} views, {crashes} crashes, {losses} lost logs, \
             {damages} damaged states"
        );
        let report = explore_damaged(replicas as usize, losses, damages, bounds)
            .expect("other sizes are refused above");
        println!("{report}");
        if report.counterexample.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

fn mutation(name: &str) -> Result<Mutation, String> {
    Mutation::ALL.iter().copied().find(|mutation| mutation.name() == name).ok_or_else(|| {
        let names: Vec<_> = Mutation::ALL.iter().map(|mutation| mutation.name()).collect();
        format!("the valid names are: {}", names.join(", "))
    })
}
