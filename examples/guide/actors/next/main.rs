//! The server of chapter 4, with the account of chapter 5.
#![expect(unreachable_pub, reason = "the reader types `pub`, and gets no such warning")]
mod account;
#[path = "../mail.rs"]
mod mail;

use vsr_server::prelude::*;

fn main() -> std::process::ExitCode {
    Server::<account::Bank>::with_actors("bank", Effects::new().on(mail::send)).run()
}
