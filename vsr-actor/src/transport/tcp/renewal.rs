//! Reloads the certificate files while the transport runs, and reports when the certificates expire.

use super::state::TransportState;
use crate::{PeerSecurity, observe::TransportEvent, transport::security::Holder};
use std::{path::Path, sync::Arc};
use tokio::{task::spawn_blocking, time::sleep};

/// Checks the files periodically, until the transport shuts down.
pub(super) async fn keep(security: PeerSecurity, shared: Arc<TransportState>) {
    let replica = (shared.config.cluster, shared.config.id);
    let mut reported = None;
    loop {
        shared.telemetry.certificates(security.seconds_left(), reported.is_some());
        sleep(shared.config.renewal_interval).await;
        let reloading = security.clone();
        // This fails only when the runtime shuts down.
        let Ok(reload) = spawn_blocking(move || reloading.reload(Holder::Peer(Some(replica)))).await else {
            return;
        };
        let reason = reload.refused.map(|error| error.to_string());
        match &reason {
            None if reload.changed => {
                let certificate = security.certificate().map(Path::display).map(|it| it.to_string());
                let certificate = certificate.unwrap_or_default();
                shared.telemetry.tell(&TransportEvent::CertificatesRenewed { certificate });
            }
            Some(new) if reason != reported => {
                shared.telemetry.tell(&TransportEvent::CertificatesUnusable { reason: new.clone() });
            }
            _ => {}
        }
        reported = reason;
    }
}
