//! Reloads the certificate files while the transport runs, and reports when the certificates expire.

use super::state::TransportState;
use crate::{PeerSecurity, observe::TransportEvent, pki::Reloaded, transport::security::Holder};
use std::sync::Arc;

/// Checks the files periodically, until the transport shuts down.
pub(super) async fn keep(security: PeerSecurity, shared: Arc<TransportState>) {
    let (holder, telemetry) =
        (Holder::Peer(Some((shared.config.cluster, shared.config.id))), &shared.telemetry);
    let report = |reloaded: Reloaded| {
        if reloaded.is_renewed {
            let certificate =
                security.certificate().map(|it| it.display().to_string()).unwrap_or_default();
            telemetry.tell(&TransportEvent::CertificatesRenewed { certificate });
        }
        if let Some(reason) = reloaded.new_reason {
            telemetry.tell(&TransportEvent::CertificatesUnusable { reason });
        }
        telemetry.certificates(security.seconds_left(), reloaded.is_failing);
    };
    security.keep_reloading(holder, shared.config.renewal_interval, report).await;
}
