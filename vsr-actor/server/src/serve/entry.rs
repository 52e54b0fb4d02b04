//! Decides how a server gets into a group, before its replica starts.

use super::{DirectoryError, ServeError, founding, restoring, waiting::Waiting};
use crate::{machine::App, settings::Options};
use std::sync::Arc;
use tokio::net::TcpListener;
use tracing::warn;
use vsr_actor::{observe::prometheus::Metrics, vsr_core::Record};

/// What a server knows about its group.
#[derive(Clone, PartialEq)]
pub(super) enum Entry {
    /// Its directory holds the group.
    Member,
    /// The group may not exist yet.
    Unknown,
    /// Another server has the data.
    Joiner,
    /// The group has existed, but may have lost all its data. The text says what an operator can do then.
    Orphan(String),
}

/// The ports that a server has bound before it knows its group.
pub(super) struct Ports<'a> {
    pub(super) admin: &'a TcpListener,
    pub(super) peers: &'a TcpListener,
}

/// Restores the group if the settings ask for that. It may wait for the other servers, or for the archive.
pub(super) async fn find(
    app: &Arc<App>,
    options: &Options,
    record: Option<&Record>,
    Ports { admin, peers }: Ports<'_>,
    metrics: Option<Metrics>,
) -> Result<Entry, ServeError> {
    if record.is_some_and(|record| record.membership.is_some()) {
        restoring::check_restart(app, options)?;
        return Ok(Entry::Member);
    }
    restoring::forget_attempt(options)?;

    let waiting = Waiting::new(app, options);
    if let Some(restore) = &options.restore {
        let search = restoring::restore_or_find_group(app, options, restore, peers, &waiting);
        let has_restored = waiting.during((app, options), admin, metrics, search).await?;
        return Ok(if has_restored { Entry::Member } else { Entry::Joiner });
    }

    let Some(archive) = options.archive.as_ref().filter(|_| options.join.is_empty()) else {
        return Ok(Entry::Unknown);
    };
    let search = founding::obstacle(options, archive, record, &waiting);
    match waiting.during((app, options), admin, metrics, search).await? {
        None => Ok(Entry::Unknown),
        Some(ways_forward) if options.auto_replace => {
            warn!("{}", app.program.message(&ways_forward));
            Ok(Entry::Orphan(ways_forward))
        }
        Some(ways_forward) => {
            let reason = format!(
                "{ways_forward}. If the group still runs, mount this server's volume, or start it with --join and \
                 --listen instead of --peer, and run `members replace {0} {0}` at the primary",
                options.id.0
            );
            Err(DirectoryError::Refused { reason }.into())
        }
    }
}
