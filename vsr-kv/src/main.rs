//! The `vsr-kv` binary. All of its code is in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    vsr_kv::command_line::run()
}
