//! A `VsrServer` as a service, with its own admin route, subcommand, background task and panel.
//!
//! Run `cargo run -p vsr-example-servers --bin tally -- dev`, and then `… -- add 5` in another terminal.

use std::{process::ExitCode, time::Duration};
use vsr_actor::{Handle, prelude::*};
use vsr_server::{
    AdminClient, Program, Server,
    process::{self, Level},
};

#[derive(Default, Serialize, Deserialize)]
struct Tally {
    total: u64,
}

impl StateMachine for Tally {
    type Operation = u32;
    type Reply = u64;

    fn handle_commit(&mut self, _commit: &Commit, amount: u32) -> u64 {
        self.total += u64::from(amount);
        self.total
    }
}

impl VsrServer for Tally {}

struct Add(u32);

impl HandleCall<Add> for Tally {
    type Answer = u64;

    fn handle_call(
        &mut self,
        Add(amount): Add,
        from: ReplyToken<u64>,
        ctx: &mut Context<Self>,
    ) -> Next {
        ctx.request(amount, from, |total| total)
    }
}

/// Answers the admin route `/add`.
async fn add(replica: Handle<Tally>, body: String) -> Result<String, String> {
    let amount = body
        .trim()
        .parse()
        .map_err(|_| format!("{body:?} is not an amount: give a whole number"))?;
    let total = replica.server().call(Add(amount)).await.map_err(|error| error.to_string())?;
    Ok(total.to_string())
}

/// Adds an amount, and prints the new total.
#[derive(clap::Args)]
struct AddCommand {
    /// The amount to add.
    amount: String,
    #[command(flatten)]
    admin: AdminClient,
}

fn add_command(program: &Program, AddCommand { amount, admin }: AddCommand) -> ExitCode {
    process::run(program, Level::WARN, async {
        println!("{}", admin.call(program, "/add", amount).await?);
        Ok(())
    })
}

/// Copies the total of one replica into a metric.
async fn measure(replica: Handle<Tally>) {
    let gauge = metrics::gauge!("tally_total", "replica" => replica.id().0.to_string());
    let client = replica.client();
    loop {
        if let Ok(total) = client.read_stale(|tally| tally.total).await {
            gauge.set(total.value as f64);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

fn main() -> ExitCode {
    Server::with_callbacks("tally", Tally::default)
        .about("A replicated sum")
        .version(env!("CARGO_PKG_VERSION"))
        .summary(|tally| format!("the total is {}", tally.total))
        .route("/add", add)
        .command("add", add_command)
        .task(measure)
        .panel("Tally", &[("total", "tally_total")])
        .run()
}
