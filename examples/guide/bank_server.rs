//! Chapter 11: the bank as a service.
#![expect(dead_code, unreachable_pub, reason = "the bank of the other chapters, as it is there")]
mod balance;
mod bank;

fn main() -> std::process::ExitCode {
    vsr_server::Server::new("bank", bank::Bank::default).query::<balance::Balance>().run()
}
