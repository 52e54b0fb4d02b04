//! Chapter 4: a client in a process of its own.
#![expect(unreachable_pub, reason = "the reader types `pub`, and gets no such warning")]
mod account;

use account::{Account, Bank, Deposit};
use vsr_server::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [addresses, name, deposits @ ..] = &arguments[..] else {
        return Err("usage: teller HOST:PORT[,HOST:PORT] NAME [CENTS]".into());
    };
    let client =
        RemoteClient::<Bank>::connect(addresses.split(','), ClientSecurity::none()).await?;
    let account = ActorSystem::remote(client).actor::<Account>(name);
    for cents in deposits {
        account.invoke(Deposit { cents: cents.parse()? }).await??;
    }
    println!("{name} has {}", account.state().await?.0.cents);
    Ok(())
}
