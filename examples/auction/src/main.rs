fn main() -> std::process::ExitCode {
    auction::run::<auction::Types, 0>(env!("CARGO_PKG_VERSION"), auction::web::routes)
}
