fn main() -> std::process::ExitCode {
    orders::server::<2>(orders::domain::workflows).run()
}
