//! The signals that the process handles.

/// Ctrl-C or SIGTERM. The handlers are installed on creation, so a signal between two waits is not lost.
#[cfg(unix)]
#[derive(Debug)]
pub struct StopSignal {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl StopSignal {
    /// Installs the handlers.
    ///
    /// # Errors
    /// Fails if the operating system refuses.
    pub fn new() -> std::io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal.
    ///
    /// # Errors
    /// Fails if the operating system refuses.
    pub async fn received(&mut self) -> std::io::Result<()> {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
        Ok(())
    }
}

/// Keeps SIGHUP from killing the process, and logs it until the returned value is dropped. Log rotation,
/// certificate hooks and closed terminals send it to all replicas at about the same time.
#[cfg(unix)]
pub(crate) fn ignore_hangups() -> std::io::Result<tokio::task::JoinSet<()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut hangups = signal(SignalKind::hangup())?;
    let mut task = tokio::task::JoinSet::new();
    task.spawn(async move {
        while hangups.recv().await.is_some() {
            tracing::info!("SIGHUP is ignored: certificates are reloaded automatically, and other settings need a restart");
        }
    });
    Ok(task)
}

/// Ctrl-C.
#[cfg(not(unix))]
#[derive(Debug)]
#[non_exhaustive]
pub struct StopSignal;

#[cfg(not(unix))]
impl StopSignal {
    /// Installs the handlers.
    ///
    /// # Errors
    /// Fails if the operating system refuses.
    pub fn new() -> std::io::Result<Self> {
        Ok(Self)
    }

    /// Waits for the next signal.
    ///
    /// # Errors
    /// Fails if the operating system refuses.
    pub async fn received(&mut self) -> std::io::Result<()> {
        tokio::signal::ctrl_c().await
    }
}
