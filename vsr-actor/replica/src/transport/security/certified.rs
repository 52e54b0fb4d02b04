//! A replica's certificate and CAs, and the checks that a renewal must pass.

use super::{files::CertificateFiles, proof::PeerProof};
use crate::transport::pki::{Certificate, FileError, Identity, Trust, Verifier, explain_rejection};
use std::{sync::Arc, time::SystemTime};
use tokio_rustls::rustls::{
    Error,
    client::danger::ServerCertVerifier as _,
    pki_types::{ServerName, UnixTime},
    server::danger::ClientCertVerifier as _,
};
use vsr_core::{ClusterId, ReplicaId};

/// What a certificate is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    /// A replica's peer port. If the replica is not known, a new certificate must be for the same cluster as
    /// the current one.
    Peer(Option<(ClusterId, ReplicaId)>),
    ClientPort,
    Client,
}

/// The contents of [`CertificateFiles`].
pub(super) struct Certified {
    pub(super) identity: Identity,
    pub(super) trust: Trust,
    pub(super) verifier: Arc<Verifier>,
}

impl Certified {
    pub(super) fn read(files: &CertificateFiles) -> Result<Self, FileError> {
        let identity = Identity::read(&files.certificate, &files.key)?;
        let trust = Trust::read(&files.authorities, files.revoked.as_deref(), identity.chain())?;
        Self::new(identity, trust, files)
    }

    fn new(identity: Identity, trust: Trust, files: &CertificateFiles) -> Result<Self, FileError> {
        let verifier = Arc::new(trust.verifier(&files.authorities)?.with_any_name());
        Ok(Self { identity, trust, verifier })
    }

    /// Reads the files again, and verifies the certificate as a peer with the same CAs and CRLs would.
    pub(super) fn renewed(
        &self,
        files: &CertificateFiles,
        holder: Holder,
    ) -> Result<Self, FileError> {
        let new = Self::read(files)?;
        let verified = new.verify_chain(holder).and_then(|()| match holder {
            Holder::Peer(replica) => new.verify_name(self.identity.leaf(), replica),
            Holder::ClientPort => new.verify_name(self.identity.leaf(), None),
            Holder::Client => Ok(()),
        });
        let rejected = |why| {
            FileError::new(
                &files.certificate,
                format!("peers would reject the certificate, because it {why}"),
            )
        };
        verified.map(|()| new).map_err(rejected)
    }

    /// Returns the current certificate and CAs with the new CRLs of the files, if there are any. A bad
    /// certificate must not delay a revocation.
    pub(super) fn with_new_crls(&self, files: &CertificateFiles) -> Option<Self> {
        let newer =
            Trust::read(&files.authorities, files.revoked.as_deref(), self.identity.chain())
                .ok()?;
        Self::new(self.identity.clone(), self.trust.with_crls_of(&newer)?, files).ok()
    }

    /// Replicas dial each other, so their certificates must be good for both roles.
    fn verify_chain(&self, holder: Holder) -> Result<(), String> {
        let (leaf, now) = (self.identity.leaf().der(), UnixTime::now());
        let issuers: Vec<_> =
            self.identity.chain()[1..].iter().map(|it| it.der().clone()).collect();
        let any_name = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
        let as_server =
            || self.verifier.verify_server_cert(leaf, &issuers, &any_name, &[], now).map(drop);
        let as_client = || self.verifier.verify_client_cert(leaf, &issuers, now).map(drop);
        let verified = match holder {
            Holder::Peer(_) => as_server().and_then(|()| as_client()),
            Holder::ClientPort => as_server(),
            Holder::Client => as_client(),
        };
        match verified {
            Ok(()) => Ok(()),
            Err(Error::InvalidCertificate(error)) => {
                // The verifier's error does not say which certificate of the chain is out of date.
                let mut dates =
                    self.identity.chain().iter().map(|it| it.invalid_at(SystemTime::now()));
                Err(match (dates.next().flatten(), dates.flatten().next()) {
                    (None, Some(why)) => format!("comes with a CA certificate that {why}"),
                    _ => explain_rejection(&error),
                })
            }
            Err(error) => Err(format!("is invalid: {error}")),
        }
    }

    fn verify_name(
        &self,
        current: &Certificate,
        replica: Option<(ClusterId, ReplicaId)>,
    ) -> Result<(), String> {
        let names = self.identity.leaf().names();
        let needed = match replica {
            Some((cluster, id))
                if PeerProof::of(Some(self.identity.leaf().der())).check(cluster, id).is_err() =>
            {
                format!("{cluster} or r{}.{cluster}", id.0)
            }
            Some(_) => return Ok(()),
            None => {
                let current = current.names();
                match clusters(&current).find(|old| clusters(&names).all(|new| new != *old)) {
                    Some(cluster) => cluster.to_owned(),
                    None => return Ok(()),
                }
            }
        };
        Err(format!("is for [{}]: its subjectAltName needs {needed}", names.join(", ")))
    }
}

/// Returns `cluster-7` for each name such as `cluster-7` or `r2.cluster-7`.
fn clusters(names: &[String]) -> impl Iterator<Item = &str> {
    names
        .iter()
        .filter_map(|name| name.rsplit('.').next())
        .filter(|name| name.starts_with("cluster-"))
}
