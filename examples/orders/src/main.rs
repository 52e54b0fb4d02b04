fn main() -> std::process::ExitCode {
    orders::server::<0>(orders::domain::workflows).run()
}
