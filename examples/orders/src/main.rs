fn main() -> std::process::ExitCode {
    orders::server::<0, _>(orders::domain::order).run()
}
