//! Chapter 13: runtime timers and spawned work.
use crate::bank::{Bank, Operation, Receipt};
use std::{error::Error, time::Duration};
use vsr_actor::prelude::*;

#[derive(Default)]
pub struct Clerk {
    bank: Bank,
    /// Local to this replica.
    rate: Option<u32>,
    looks: u32,
}

impl StateMachine for Clerk {
    type Operation = Operation;
    type Reply = Receipt;

    fn handle_commit(&mut self, _commit: &Commit, operation: Operation) -> Receipt {
        self.bank.apply(operation)
    }
}

impl Snapshot for Clerk {
    delegate_snapshot!(bank);
}

#[derive(Clone)]
pub struct Look;

pub struct Rate(u32);

impl VsrServer for Clerk {
    async fn init(&mut self, ctx: &mut Context<Self>) -> Result<(), Stop> {
        ctx.send_interval(Duration::from_millis(5), Look);
        ctx.spawn(ask_the_central_bank());
        Ok(())
    }
}

async fn ask_the_central_bank() -> Rate {
    // A real program would call another service here.
    Rate(2)
}

impl HandleInfo<Rate> for Clerk {
    fn handle_info(&mut self, Rate(percent): Rate, _: &mut Context<Self>) -> Next {
        self.rate = Some(percent);
        Next::Wait
    }
}

impl HandleInfo<Look> for Clerk {
    fn handle_info(&mut self, _: Look, _: &mut Context<Self>) -> Next {
        self.looks += 1;
        Next::Wait
    }
}

/// Answered with this replica's local state.
pub struct Report;

impl HandleCall<Report> for Clerk {
    type Answer = String;

    fn handle_call(&mut self, _: Report, from: ReplyToken<String>, _: &mut Context<Self>) -> Next {
        from.reply(format!("rate {:?} percent, looked {} times", self.rate, self.looks));
        Next::Wait
    }
}

pub async fn run() -> Result<(), Box<dyn Error>> {
    let office = Cluster::servers(3, Clerk::default).await?;
    tokio::time::sleep(Duration::from_millis(50)).await;
    println!("chapter 13: {}", office.handle(office.ids()[0])?.server().call(Report).await?);
    Ok(office.shutdown().await?)
}
