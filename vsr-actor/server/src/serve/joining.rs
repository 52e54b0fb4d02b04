//! Discovers the cluster id and the id of the member at an address of `--join`.

use super::{ServeError, waiting::Waiting};
use crate::{
    machine::App,
    settings::{Options, Peer},
};
use std::{collections::HashMap, sync::Arc};
use tokio::net::TcpListener;
use tracing::warn;
use vsr_actor::{
    identify_for,
    observe::prometheus::Metrics,
    vsr_core::{ClusterId, Record},
};

/// Completes the options. A replica that has been a member finds its group in its record. Any other waits
/// until a member answers, and serves probes on `admin` meanwhile.
pub(super) async fn find_group(
    app: &Arc<App>,
    options: &mut Options,
    record: Option<&Record>,
    admin: &TcpListener,
    metrics: Option<Metrics>,
) -> Result<(), ServeError> {
    if let Some(Record { cluster, membership: Some(members), .. }) = record {
        options.config.cluster = *cluster;
        let others = members.everybody().map(|it| it.id).filter(|id| *id != options.id);
        let place = |id| members.place(id).map(|it| Peer { id, address: it.replicas.clone() });
        options.peers.extend(others.filter_map(place));
        return Ok(());
    }

    let waiting = Waiting::new(app, options);
    waiting.show(format!("asking {}", options.join.join(", ")));
    let search = async { Ok(wait_for_member(options, &waiting).await) };
    let (cluster, member) = waiting.during((app, options), admin, metrics, search).await?;
    options.config.cluster = cluster;
    options.peers.push(member);
    Ok(())
}

async fn wait_for_member(options: &Options, waiting: &Waiting) -> (ClusterId, Peer) {
    let mut logged = HashMap::new();
    loop {
        let mut failures = Vec::new();
        for address in &options.join {
            match identify_for(address, &options.tcp([])).await {
                Ok((cluster, id)) => return (cluster, Peer { id, address: address.clone() }),
                Err(error) => {
                    failures.push((
                        address,
                        format!("no member of a group answers at {address} (--join): {error}"),
                    ));
                }
            }
        }
        let reasons: Vec<_> = failures.iter().map(|(_, reason)| reason.as_str()).collect();
        waiting.show(reasons.join("; "));
        // An address that fails is worth a warning only if no other one answers.
        for (address, reason) in failures {
            if logged.get(address) != Some(&reason) {
                warn!("{reason}");
                logged.insert(address, reason);
            }
        }
        waiting.pause().await;
    }
}
