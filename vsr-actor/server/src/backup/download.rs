//! Downloads a backup from an admin port, and times out if the replica stops responding.

use super::BackupError;
use crate::{
    admin_client::{self, AdminResponse, Failure},
    http::{BACKUP_STORED, CONFIRMED_BACKUP},
    progress,
    tls::ClientTls,
};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Bytes};
use indicatif::ProgressBar;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long the replica may be silent.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// How often the replica is checked while it prepares the backup.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A download in progress.
pub(super) struct Download {
    address: String,
    answer: AdminResponse,
    progress: ProgressBar,
}

impl Download {
    /// Requests a backup, and waits until the replica begins to send it.
    pub(super) async fn start(
        address: &str,
        tls: &ClientTls,
        secret: Option<&str>,
    ) -> Result<Self, BackupError> {
        let spinner = progress::spinner("the replica is copying its state");
        let asked = tokio::select! {
            asked = admin_client::get(address, tls, secret, CONFIRMED_BACKUP) => asked,
            () = silence(address, tls) => return Err(timed_out(address)),
        };
        drop(spinner);
        let address = address.to_owned();
        let answer = match asked {
            Ok(answer) => answer,
            Err(Failure::Unreachable(source)) => {
                return Err(BackupError::Unreachable { address, source });
            }
            Err(Failure::Broken(source)) => return Err(BackupError::Broken { address, source }),
            Err(Failure::Refused(reason) | Failure::Final(reason)) => {
                return Err(BackupError::Refused { address, reason });
            }
        };
        let progress = progress::bytes(answer.body.size_hint().lower());
        Ok(Self { address, answer, progress })
    }

    /// Returns the next chunk, or `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, BackupError> {
        let frame = timeout(SILENCE_MAX, self.answer.body.frame())
            .await
            .map_err(|_| timed_out(&self.address))?;
        let frame = frame
            .transpose()
            .map_err(|source| BackupError::Broken { address: self.address.clone(), source })?;
        let bytes = frame.map(|frame| frame.into_data().unwrap_or_default());
        self.progress.inc(bytes.as_ref().map_or(0, |bytes| bytes.len() as u64));
        Ok(bytes)
    }
}

/// Tells the replica's metrics that the backup is stored. If that fails, an alert fires needlessly at worst.
pub(super) async fn confirm(address: &str, tls: &ClientTls, secret: Option<&str>) {
    let request =
        admin_client::send(address, tls, secret, hyper::Method::POST, BACKUP_STORED, String::new());
    _ = timeout(SILENCE_MAX, request).await;
}

fn timed_out(address: &str) -> BackupError {
    BackupError::TimedOut { address: address.into(), waited: SILENCE_MAX }
}

/// Returns once the admin port has stopped answering.
///
/// The replica copies its state before it sends a byte, which may take any time, so the request itself has no
/// timeout. A replica that still answers closes the connection when the copy makes no progress.
async fn silence(address: &str, tls: &ClientTls) {
    let answered = || async {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Ok(_) | Err(Failure::Refused(_)) =
                admin_client::get(address, tls, None, "/healthz").await
            {
                return;
            }
        }
    };
    while timeout(SILENCE_MAX, answered()).await.is_ok() {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::fetch;
    use std::io::{Read as _, Write as _};
    use tokio::net::TcpListener;

    #[tokio::test(start_paused = true)]
    async fn a_frozen_replica_times_out_and_leaves_no_file() {
        // The kernel accepts connections for a frozen process, too.
        let frozen = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = frozen.local_addr().expect("it is bound").to_string();
        let directory = vsr_test_support::Directory::default();
        let fetched =
            timeout(2 * SILENCE_MAX, fetch(&address, None, None, &directory.join("backup"))).await;
        assert!(matches!(fetched, Ok(Err(BackupError::TimedOut { .. }))), "{fetched:?}");
        std::fs::remove_dir(&*directory).expect("it is empty");
    }

    #[tokio::test]
    async fn a_replica_that_freezes_while_it_sends_times_out() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        let replica = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            assert!(stream.read(&mut [0; 1024]).expect("a request") > 0);
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n").expect("it is open");
            stream
        });
        let mut download =
            Download::start(&address, &ClientTls::default(), None).await.expect("it begins");
        let _open = replica.join().expect("no panic");
        tokio::time::pause();
        assert!(matches!(download.next().await, Err(BackupError::TimedOut { .. })));
    }
}
