//! Describes the members of a group.

use crate::{Program, versions::Versions};
use vsr_actor::{Health, ReplicaError, Status, StatusName, vsr_core::Unready};

/// The members of a group, as one replica knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersReport {
    /// The epoch, which increases with each reconfiguration.
    pub epoch: u64,
    /// Whether the last reconfiguration is complete.
    pub settled: bool,
    /// The members, and the replicas that are waiting to join.
    pub members: Vec<MemberLine>,
}

/// A replica in a [`MembersReport`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberLine {
    /// The replica's id.
    pub id: u64,
    /// `voter`, `learner`, or `outside` for a replica that is waiting to join.
    pub role: &'static str,
    /// Its peer address, or an empty string if that is unknown.
    pub address: String,
    /// Whether a message from it was received recently.
    pub heard: bool,
    /// Whether it is the primary.
    pub is_primary: bool,
    /// How many operations it lags behind. Only the primary knows this.
    pub behind: Option<u64>,
}

impl MembersReport {
    /// Formats the report for `members list`.
    pub(crate) fn table(&self, versions: &Versions, program: &Program) -> String {
        let change = if self.settled { "" } else { ", reconfiguration in progress" };
        let width =
            self.members.iter().map(|it| it.address.len()).fold("address".len(), usize::max);
        let mut text = format!("epoch {}{change}\n", self.epoch);
        // New columns go last, because scripts may count them.
        text += &format!("id   role     state      behind   {:<width$}  offers\n", "address");
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_by_key(|member| member.id);
        for MemberLine { id, role, address, heard, is_primary, behind } in members {
            let role = if *is_primary && *heard { "primary" } else { role };
            let state = if *heard { "reachable" } else { "silent" };
            let behind = behind.map_or("-".to_owned(), |operations| operations.to_string());
            // A replica that waits to replace a lost disk has the id of a member, but not its binary.
            let offers = if role == "outside" { "-".to_owned() } else { versions.cell(*id) };
            let address = if address.is_empty() { "-" } else { address };
            text +=
                &format!("{id:<4} {role:<8} {state:<10} {behind:<8} {address:<width$}  {offers}\n");
        }
        format!("{text}\n{}\n", versions.summary(program).join("\n"))
    }
}

/// Returns a replica's state in a word, such as `normal`, `recovering` or `crashed`.
#[must_use]
#[cfg_attr(not(promised_api), doc(hidden))]
pub fn state(status: &Status) -> String {
    match (&status.health, status.protocol.status) {
        (Health::Failed(ReplicaError::Aborted), _) => "crashed".to_owned(),
        (Health::Running, _) if status.protocol.unready == Some(Unready::Damaged) => {
            "damaged".to_owned()
        }
        (Health::Running, StatusName::Bootstrapping) => "forming".to_owned(),
        (Health::Running, StatusName::Normal) => "normal".to_owned(),
        (Health::Running, StatusName::ViewChange) => "view-change".to_owned(),
        (Health::Running, StatusName::Recovering) => "recovering".to_owned(),
        (Health::Running, StatusName::Stopped) => "stopping".to_owned(),
        (other, _) => other.to_string(),
    }
}
