//! Chapter 4: the bank as a service.
#![expect(unreachable_pub, reason = "the reader types `pub`, and gets no such warning")]
mod account;
mod mail;
#[cfg(test)]
mod tests;

use vsr_server::prelude::*;

fn main() -> std::process::ExitCode {
    Server::<account::Bank>::with_actors("bank", Effects::new().on(mail::send)).run()
}
