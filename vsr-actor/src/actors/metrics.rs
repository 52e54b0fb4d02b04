//! Copies the numbers of a replica's actors into its metrics. Sampling them costs nothing per message.

use super::{ActorTypes, Actors, types::for_each};
use crate::{Handle, observe::ActorGauges};
use std::{convert::Infallible, time::Duration};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Updates the gauges until the future is dropped.
pub(super) async fn record<T: ActorTypes, const VERSION: u32>(
    replica: &Handle<Actors<T, VERSION>>,
) -> Infallible {
    let mut types = Vec::new();
    for_each::<T>(|actor_type| types.push(actor_type.name));
    let (mut gauges, client) = (ActorGauges::new(replica.group(), replica.id()), replica.client());
    loop {
        if let Ok(mut stats) = client.read_stale(Actors::stats).await {
            stats.value.deliveries_paused |= replica.holds_deliveries();
            gauges.set(&types, &stats.value);
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}
