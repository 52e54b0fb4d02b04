//! Runs a [command](crate::Server::command) as the built-in ones run: with logging, a runtime, signal
//! handlers and exit codes.

mod log_format;
mod log_queue;
mod logging;
mod memory;
mod signal;
mod traces;

pub use memory::available_memory;
pub use signal::StopSignal;
pub use tracing::Level;

use crate::{
    EmbeddedError, Program, Running, ServeError,
    offline::OfflineError,
    program::{error_message, print},
    serve::{WRONG_SETTINGS, hosted::Hosted},
    settings::OptionsError,
};
use logging::{end_log, log_through_queue, log_to_stderr};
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
    log_to_stderr(program, level.into());
    let result = Runtime::new().map_err(Into::into).and_then(|runtime| complete(runtime, work));
    end_log("");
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
    let start = async { Ok(start(prometheus::record()?).await?.process) };
    let (hosted, host) = Hosted::new();
    // `start` need not be `Send`, so this replica runs on the calling thread.
    let work =
        async { tokio::join!(biased; serve_or_exit(program, || Ok(hosted)), host.run(start)).0 };
    serve_on(program, threads, Box::pin(work))
}

/// Like [`serve`], for a replica on its own threads.
pub(crate) fn serve_spawned(
    program: &Program,
    spawn: impl FnOnce() -> Result<Hosted, ServeError>,
) -> ExitCode {
    serve_on(program, NonZeroUsize::MIN, Box::pin(serve_or_exit(program, spawn)))
}

fn serve_on(program: &Program, threads: NonZeroUsize, work: Work<'_, ExitCode>) -> ExitCode {
    match log_through_queue(program, Level::INFO.into()).and_then(|()| runtime(threads)) {
        Ok(runtime) => {
            let code = complete(runtime, work);
            end_log("");
            code
        }
        Err(error) => fail(program, &ServeError::Threads(error)),
    }
}

async fn serve_or_exit(
    program: &Program,
    start: impl FnOnce() -> Result<Hosted, ServeError>,
) -> ExitCode {
    if let Err(error) = serve_until_signal(start).await {
        // Exits at once, because other threads may be waiting for a disk that hangs.
        std::process::exit(explain(program, &error).into());
    }
    ExitCode::SUCCESS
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
/// [`ServeError`] or an [`EmbeddedError`], and otherwise 1.
pub fn fail(program: &Program, error: &(dyn Error + 'static)) -> ExitCode {
    explain(program, error).into()
}

fn explain(program: &Program, error: &(dyn Error + 'static)) -> u8 {
    if let Some(embedded) = error.downcast_ref::<EmbeddedError>() {
        end_log(&format!("error: {embedded}\n"));
        return embedded.reason().code();
    }
    if error.is::<OptionsError>() || matches!(error.downcast_ref(), Some(OfflineError::Options(_)))
    {
        // These errors quote keys and values in backticks, which are not commands.
        end_log(&format!("error: {}\n", error_message(error)));
        return WRONG_SETTINGS;
    }

    let of_server = error.downcast_ref::<ServeError>();
    let advice = of_server.and_then(ServeError::advice).map(|advice| format!("{advice}\n"));
    end_log(&format!("error: {}\n{}", program.error_message(error), advice.unwrap_or_default()));
    of_server.map_or(1, ServeError::code)
}

/// Runs `work`, then shuts the runtime down without waiting. A thread that is blocked on a DNS lookup or on
/// standard input must not keep the process alive.
fn complete<T>(runtime: Runtime, work: impl Future<Output = T>) -> T {
    let result = runtime.block_on(work);
    runtime.shutdown_background();
    result
}

async fn serve_until_signal(
    start: impl FnOnce() -> Result<Hosted, ServeError>,
) -> Result<(), ServeError> {
    let mut stop = StopSignal::new()?;
    #[cfg(unix)]
    let _hangups = signal::ignore_hangups()?;

    let mut replica = start()?;
    let failed = async {
        let started = replica.started().await?;
        traces::name_replica(started.cluster, started.replica.id());
        print(&format!("{}\n", started.banner));
        drop(started);

        Err(replica.failed().await)
    };
    tokio::select! {
        failed = failed => return failed,
        signal = stop.received() => signal?,
    }

    info!(
        "shutting down: refusing new connections, finishing requests, and handing over if primary"
    );
    tokio::select! {
        ended = replica.shutdown() => ended?,
        signal = stop.received() => {
            signal?;
            warn!("received a second signal: exiting immediately");
            end_log("");
            // Returning would wait for the graceful shutdown that the first signal started.
            std::process::exit(1);
        }
    }
    info!("shutdown complete");
    Ok(())
}
