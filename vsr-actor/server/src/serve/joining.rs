//! Discovers the cluster id and the id of the member at an address of `--join`.

use super::ServeError;
use crate::{
    admin::{Admin, Phase, ProcessState},
    live::{Live, journal::Journal},
    machine::App,
    settings::{Options, Peer},
};
use std::{collections::HashMap, io, sync::Arc, time::Duration};
use tokio::{net::TcpListener, time::sleep};
use tracing::warn;
use vsr_actor::{
    identify_for,
    observe::prometheus::Metrics,
    vsr_core::{ClusterId, Record},
};

/// The pause between two rounds through the addresses.
const RETRY: Duration = Duration::from_secs(1);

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
    let failed = |error| ServeError::Listen {
        address: options.admin.clone(),
        whom: "admin requests",
        flag: "admin",
        error,
    };
    let listener = duplicate(admin).map_err(failed)?;
    let state = Arc::new(ProcessState::new(&app.program, options, None));
    state.enter(Phase::Joining(format!("asking {}", options.join.join(", "))));
    let site = Admin::new(
        app.clone(),
        options,
        state.clone(),
        Live::new(app.program.clone(), Journal::default(), None, None),
        metrics,
    );
    let (cluster, member) = tokio::select! {
        found = wait_for_member(options, &state) => found,
        () = site.serve(listener) => unreachable!("the admin port is served until it is dropped"),
    };
    options.config.cluster = cluster;
    options.peers.push(member);
    Ok(())
}

/// A second handle to the socket, so that the port stays open when the replica takes it over.
fn duplicate(listener: &TcpListener) -> io::Result<TcpListener> {
    let socket = socket2::SockRef::from(listener).try_clone()?;
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket.into())
}

async fn wait_for_member(options: &Options, state: &ProcessState) -> (ClusterId, Peer) {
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
        state.enter(Phase::Joining(reasons.join("; ")));
        // An address that fails is worth a warning only if no other one answers.
        for (address, reason) in failures {
            if logged.get(address) != Some(&reason) {
                warn!("{reason}");
                logged.insert(address, reason);
            }
        }
        sleep(RETRY).await;
    }
}
