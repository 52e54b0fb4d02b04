fn main() -> std::process::ExitCode {
    auction::run::<auction::Types, 1>(env!("CARGO_PKG_VERSION"), auction::web::routes)
}
