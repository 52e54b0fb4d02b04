//! Keeps servers without data from founding an empty group over the history in their archive.

use super::{DirectoryError, ServeError, waiting::Waiting};
use crate::{archive::ArchiveOptions, settings::Options};
use vsr_actor::{
    Probe,
    archive::{Archive, Keys},
    probe,
    vsr_core::Record,
};

/// Returns why this server must not found a group, or `None` if it may try.
///
/// It waits while the archive cannot be listed, unless a peer has data. The protocol then founds nothing.
pub(super) async fn obstacle(
    options: &Options,
    own: &ArchiveOptions,
    record: Option<&Record>,
    waiting: &Waiting,
) -> Result<Option<String>, ServeError> {
    // The writer's connections must not belong to this runtime, so it gets a store of its own.
    let store = own.location.open().map_err(|reason| DirectoryError::Refused { reason })?;
    let archive = Archive::new(store, Keys::default());

    let marks = loop {
        match archive.marks().await {
            Ok(marks) => break marks,
            Err(_) if has_member_among_peers(options).await => return Ok(None),
            Err(error) => waiting.say(format!(
                "this server has no data, and founds no group before it has seen that its archive is empty: {error}"
            )),
        }
        waiting.pause().await;
    };

    // The other founders may have begun their line just before this server was restarted.
    let is_founder = record
        .is_some_and(|record| marks.iter().any(|(_, marked)| *marked == record.incarnation.0));
    Ok((!marks.is_empty() && !is_founder).then(|| ways_forward(options, own)))
}

async fn has_member_among_peers(options: &Options) -> bool {
    let config = options.tcp([]);
    for peer in options.others() {
        if let Ok(Probe { cluster, is_empty: false, incarnation: Some(_), .. }) =
            probe(&peer.address, &config).await
            && cluster == config.cluster
        {
            return true;
        }
    }
    false
}

fn ways_forward(options: &Options, ArchiveOptions { location, .. }: &ArchiveOptions) -> String {
    format!(
        "{} holds no group, but the archive {location} has the history of one, so this server founds no empty group. \
         If all disks are lost, start all servers with --restore-from {location}. For a new and empty group, give \
         --archive another path",
        options.data.display()
    )
}
