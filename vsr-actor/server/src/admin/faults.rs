//! The route `/do` of `dev`, through which the live page injects faults.

use crate::replica::{AnyCluster, Fault};
use vsr_actor::ReplicaId;

/// Executes an action such as `crash 1`.
pub(super) async fn inject(cluster: &AnyCluster, order: &str) -> Result<String, String> {
    let (what, who) = order.split_once(' ').unwrap_or((order, "0"));
    let id = ReplicaId(who.parse().map_err(|_| format!("'{who}' is not a replica id"))?);
    let fault = match what {
        "crash" => Fault::Crash,
        "restart" => Fault::Restart,
        "pause" => Fault::Pause,
        "resume" => Fault::Resume,
        "cut" => Fault::Cut,
        "heal" => Fault::Heal,
        _ => {
            return Err(format!(
                "unknown action '{what}': use crash, restart, pause, resume, cut or heal"
            ));
        }
    };
    cluster.inject(fault, id).await.map(|()| "done".to_owned()).map_err(|error| error.to_string())
}
