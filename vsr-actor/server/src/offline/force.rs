//! `force`: makes a replica a group of one after the majority is lost.

use super::{
    Force, OfflineError, confirm, names, print, restore::restore_from, survivors::Survivors,
    with_history,
};
use crate::{
    machine::App,
    progress,
    settings::{OptionsError, Settings, secrets},
};
use std::path::{Path, PathBuf};
use vsr_actor::{FileLog, Inspection, ReplicaId, vsr_core::Record};

/// All flags of `force`.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct ForceFlags {
    #[command(flatten)]
    force: Force,
    /// Proceeds although a process at this address accepts connections without identifying itself,
    /// as a proxy in front of a lost replica does. May be repeated. First make sure that no replica
    /// runs there.
    #[arg(long, value_name = "HOST:PORT")]
    assume_lost: Vec<String>,
    /// As for the replica. Needed to contact the other members, if the group uses a secret.
    #[arg(long, value_name = "FILE")]
    peer_secret_file: Option<PathBuf>,
    /// As for the replica. Needed to contact the other members, if the group uses certificates.
    #[arg(long, value_name = "FILE")]
    peer_cert_file: Option<PathBuf>,
    /// The private key of the peer certificate.
    #[arg(long, value_name = "FILE")]
    peer_key_file: Option<PathBuf>,
    /// The CA that signs peer certificates.
    #[arg(long, value_name = "FILE")]
    peer_ca_cert_file: Option<PathBuf>,
    /// Certificate revocation lists (CRLs) for peer certificates.
    #[arg(long, value_name = "FILE")]
    peer_crl_file: Option<PathBuf>,
    /// Also accepts peers that have no secret or certificate.
    #[arg(long)]
    peer_security_optional: bool,
}

impl From<Force> for ForceFlags {
    fn from(force: Force) -> Self {
        Self { force, ..Self::default() }
    }
}

impl ForceFlags {
    /// Makes a replica a group of one. Returns the next steps for the operator.
    pub(crate) async fn run(self, app: &App) -> Result<String, OfflineError> {
        let Force { config, data, peer, from, yes } = self.force;
        let flags = Settings {
            config,
            data,
            peer,
            peer_secret_file: self.peer_secret_file,
            peer_cert_file: self.peer_cert_file,
            peer_key_file: self.peer_key_file,
            peer_ca_cert_file: self.peer_ca_cert_file,
            peer_crl_file: self.peer_crl_file,
            peer_security_optional: self.peer_security_optional.then_some(true),
            ..Settings::default()
        };
        let flags = flags.load_own_keys(&app.program)?;
        let security = secrets::of_peers(&flags)?;
        let data = flags.data.ok_or(OptionsError::Missing { name: "data" })?;
        if let Some(from) = from {
            let [peer] = &flags.peer[..] else { return Err(OfflineError::NoAddress) };
            return restore_from(app, &data, &from, peer, yes).await;
        }
        let log = FileLog::new(&data);
        let found = super::inspect::read(&log)?;
        if log.is_interrupted() {
            print("An earlier force was interrupted after its commit point. Completing it now.\n");
            return force(app, &log).await;
        }
        secrets::check(&data, security.as_ref())?;
        let survivors =
            Survivors::new(&found, &flags.peer, &flags.join, self.assume_lost, security)?;
        if survivors.is_alone() && found.damage.is_none() {
            return Err(OfflineError::Alone { id: found.record.replica });
        }
        survivors.check().await?;
        print(&app.program.message(&consequences(&found, &survivors.other_voters(), &data)));
        if !yes {
            confirm()?;
            // The prompt may have been open for a long time.
            survivors.check().await?;
        }
        force(app, &log).await
    }
}

fn consequences(found: &Inspection, others: &[ReplicaId], data: &Path) -> String {
    let Record { replica, log_view, .. } = &found.record;
    let mut text = format!("{replica} has the log of {log_view} up to operation {}.\n", found.op.0);
    if let Some(what) = &found.damage {
        text += &format!("Its log is damaged: {what}.\n");
    }
    if let Some(what) = &found.records_damage {
        text += &format!(
            "Its actors are damaged, so this fails unless it can do without that part: {what}.\n"
        );
    }
    if let Some(reason) = &found.records_unchecked {
        text += &format!("Its actors could not be checked: {reason}.\n");
    }
    text += "It will become a group of one:\n";
    if !others.is_empty() {
        text += &format!(
            "- Writes that only {} had are lost. Members that return learn that they were removed; they can join again with empty directories.\n",
            names(others)
        );
    }
    text + &format!(
        "- Clients get an unknown outcome for their last requests.\n\
         - The old files are moved to {}.\n\
         Force only one replica: compare them with `inspect`, and choose the latest view, then the highest operation. If two are forced, \
         they are rivals: both log an error when they meet, and you must stop one.\n",
        data.join("before-e…").display()
    )
}

async fn force(app: &App, log: &FileLog) -> Result<String, OfflineError> {
    let _spinner = progress::spinner("applying the log");
    let record = app.machine.force(log).await?;
    Ok(app.program.after_new_group(format!(
        "{} is now a group of one{}. Start it as before, and let other replicas join it.\n{}",
        record.replica,
        with_history(&record),
        super::inspect::end_of_data(log)
    )))
}
