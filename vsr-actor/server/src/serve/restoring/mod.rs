//! `--restore-from`: turns servers without data into one restored group.
//!
//! 1. Each such server [waits](rendezvous) until all its peers do the same, with the same settings.
//! 2. The *founder*, which has the lowest id, restores the [source] into a group of one.
//! 3. The others join it, and the founder [admits](admission) them.
//!
//! There is never a second group, because only the founder restores, and only while no peer has data. The group keeps
//! the cluster id of its settings, so that certificates and later replacements need no change.

pub(super) mod admission;
mod progress;
mod rendezvous;
mod source;

pub(super) use progress::is_unfinished;

use super::{DirectoryError, ServeError, waiting::Waiting};
use crate::{archive::RestoreOptions, machine::App, settings::Options};
use rendezvous::{Outcome, Rendezvous};
use tokio::net::TcpListener;
use tracing::{info, warn};
use vsr_actor::{FileLog, ReplicaError};

/// Returns a hash of all that the servers of one restore must agree on.
fn fingerprint(restore: &RestoreOptions, options: &Options) -> u64 {
    let from = restore.from.to_string_lossy();
    let until = restore.until.map(|cut| cut.to_string()).unwrap_or_default();
    let ids: Vec<_> = options.peers.iter().map(|peer| peer.id.0).collect();

    let text =
        format!("{}\n{until}\n{ids:?}\n{}", from.trim_end_matches('/'), options.config.cluster);
    xxhash_rust::xxh3::xxh3_64(text.as_bytes())
}

/// Whether this server is the one that restores.
pub(super) fn is_founder(options: &Options) -> bool {
    options.restore.is_some() && options.peers.first().is_some_and(|peer| peer.id == options.id)
}

/// Returns `true` once this server has restored the group, or `false` once a peer has one that it must join.
pub(super) async fn restore_or_find_group(
    app: &App,
    options: &Options,
    restore: &RestoreOptions,
    peers: &TcpListener,
    waiting: &Waiting,
) -> Result<bool, ServeError> {
    let fingerprint = fingerprint(restore, options);
    let rendezvous = Rendezvous::open(options, fingerprint, peers)?;
    if rendezvous.wait(is_founder(options), waiting).await? == Outcome::GroupExists {
        return Ok(false);
    }

    let source = source::choose(options, restore, waiting).await?;
    waiting.say(format!("restoring {source}"));

    // An earlier start may have prepared the directory for a group that it has never entered.
    let log = FileLog::new(&options.data);
    if log.record().map_err(ReplicaError::from)?.is_some() {
        log.wipe().map_err(ReplicaError::from)?;
    }
    progress::begin(&options.data, fingerprint)?;
    source.restore(app, options, &log).await?;

    info!("this server has restored {source}, and now admits the others");
    Ok(true)
}

/// Looks at the settings of a server whose directory has data.
pub(super) fn check_restart(app: &App, options: &Options) -> Result<(), ServeError> {
    let Some(restore) = &options.restore else { return Ok(()) };

    match progress::fingerprint(&options.data)? {
        Some(begun) if begun != fingerprint(restore, options) => Err(refused(format!(
            "{} holds an unfinished restore with other settings. To finish it, set --restore-from, --restore-until and \
             the peers back. To start over, stop all servers, and empty their data directories",
            options.data.display()
        ))),
        Some(_) => Ok(()),
        None => {
            let warning = "--restore-from is ignored, because the data directory holds a group. If that is the restored \
                one, you can remove the setting. To restore now, stop all servers, and empty their data directories";
            warn!("{}", app.program.message(warning));
            Ok(())
        }
    }
}

/// Forgets a restore that has not got as far as a group.
pub(super) fn forget_attempt(options: &Options) -> Result<(), ServeError> {
    Ok(progress::finish(&options.data)?)
}

fn refused(reason: String) -> ServeError {
    DirectoryError::Refused { reason }.into()
}
