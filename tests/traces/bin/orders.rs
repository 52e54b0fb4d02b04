//! The order service. Cargo gives a test only the binaries of its own package.

fn main() -> std::process::ExitCode {
    orders::server::<2>(orders::domain::workflows).run()
}
