//! Runs a [command](crate::Server::command) as the built-in ones run: with logging, a runtime, signal
//! handlers and exit codes.

mod logging;
mod signal;

pub use signal::StopSignal;
pub use tracing::Level;

use crate::{
    Program, Running, ServeError,
    offline::OfflineError,
    program::{error_message, print},
    serve::{Process, WRONG_SETTINGS},
    settings::OptionsError,
};
use logging::log_to_stderr;
use std::{error::Error, io, num::NonZeroUsize, pin::Pin, process::ExitCode};
use tokio::runtime::{self, Runtime};
use tracing::{info, warn};
use vsr_actor::observe::prometheus::{self, Metrics};

type Work<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Runs `work` on a multi-threaded runtime, and prints its error as [`fail`] does. Messages up to `level` are
/// logged to standard error, unless `RUST_LOG` is set.
pub fn run(
    program: &Program,
    level: Level,
    work: impl Future<Output = Result<(), Box<dyn Error>>>,
) -> ExitCode {
    run_boxed(program, level, Box::pin(work))
}

fn run_boxed(
    program: &Program,
    level: Level,
    work: Work<'_, Result<(), Box<dyn Error>>>,
) -> ExitCode {
    log_to_stderr(level.into());
    let result = Runtime::new().map_err(Into::into).and_then(|runtime| complete(runtime, work));
    result.map_or_else(|error| fail(program, &*error), |()| ExitCode::SUCCESS)
}

/// Runs the replica that `start` starts until it fails or the process receives a stop signal, as `serve`
/// does. `start` is given the metrics of the process.
pub fn serve<M, F>(
    program: &Program,
    threads: NonZeroUsize,
    start: impl FnOnce(Metrics) -> F,
) -> ExitCode
where
    F: Future<Output = Result<Running<M>, ServeError>>,
{
    serve_boxed(
        program,
        threads,
        Box::pin(async { Ok(start(prometheus::record()?).await?.process) }),
    )
}

pub(crate) fn serve_boxed(
    program: &Program,
    threads: NonZeroUsize,
    start: Work<'_, Result<Process, ServeError>>,
) -> ExitCode {
    log_to_stderr(Level::INFO.into());
    let served = async {
        if let Err(error) = serve_until_signal(start).await {
            // Exits at once, because other threads may be waiting for a disk that hangs.
            std::process::exit(explain(program, &error).into());
        }
        ExitCode::SUCCESS
    };
    match runtime(threads) {
        Ok(runtime) => complete(runtime, served),
        Err(error) => fail(program, &ServeError::Threads(error)),
    }
}

/// Builds a runtime for a replica with this many [threads](crate::Options::threads).
///
/// # Errors
/// Fails if the system is out of threads or file descriptors.
pub fn runtime(threads: NonZeroUsize) -> io::Result<Runtime> {
    // A current-thread runtime avoids the wake-ups of work stealing.
    let mut runtime = match threads.get() {
        1 => runtime::Builder::new_current_thread(),
        several => {
            let mut runtime = runtime::Builder::new_multi_thread();
            runtime.worker_threads(several);
            runtime
        }
    };
    runtime.enable_all().build()
}

/// Prints an error to standard error, and returns its exit code: 2 for invalid settings, that of a
/// [`ServeError`], and otherwise 1.
#[must_use]
pub fn fail(program: &Program, error: &(dyn Error + 'static)) -> ExitCode {
    explain(program, error).into()
}

fn explain(program: &Program, error: &(dyn Error + 'static)) -> u8 {
    if error.is::<OptionsError>() || matches!(error.downcast_ref(), Some(OfflineError::Options(_)))
    {
        // These errors quote keys and values in backticks, which are not commands.
        eprintln!("error: {}", error_message(error));
        return WRONG_SETTINGS;
    }
    eprintln!("error: {}", program.error_message(error));
    let Some(error) = error.downcast_ref::<ServeError>() else { return 1 };
    if let Some(advice) = error.advice() {
        eprintln!("{advice}");
    }
    error.code()
}

/// Runs `work`, then shuts the runtime down without waiting. A thread that is blocked on a DNS lookup or on
/// standard input must not keep the process alive.
fn complete<T>(runtime: Runtime, work: impl Future<Output = T>) -> T {
    let result = runtime.block_on(work);
    runtime.shutdown_background();
    result
}

async fn serve_until_signal(
    start: Work<'_, Result<Process, ServeError>>,
) -> Result<(), ServeError> {
    let mut stop = StopSignal::new()?;
    #[cfg(unix)]
    let _hangups = signal::ignore_hangups()?;
    let serve = tokio::select! {
        started = start => started?,
        signal = stop.received() => return Ok(signal?),
    };
    print(&format!("{}\n", serve.banner()));
    tokio::select! {
        error = serve.failed() => return Err(error),
        signal = stop.received() => signal?,
    }
    info!(
        "shutting down: refusing new connections, finishing requests, and handing over if primary"
    );
    tokio::select! {
        ended = serve.shutdown() => ended?,
        signal = stop.received() => {
            signal?;
            warn!("received a second signal: exiting immediately");
            // Returning would wait for the graceful shutdown that the first signal started.
            std::process::exit(1);
        }
    }
    info!("shutdown complete");
    Ok(())
}
