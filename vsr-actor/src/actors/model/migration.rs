//! What a type allows the migration to a new version to do.

/// The value of [`Actor::MIGRATION`](super::Actor::MIGRATION). A version does not become active if its trial breaks these rules.
///
/// ```
/// use vsr_actor::actors::MigrationRules;
///
/// const MIGRATION: MigrationRules = MigrationRules::CHECKED.removes(&["fax"]).upgrades_from(3);
/// ```
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
#[must_use]
pub struct MigrationRules {
    /// `None` if any field may be dropped.
    pub(in crate::actors) removed: Option<&'static [&'static str]>,
    /// `None` stands for the version before that of the binary.
    pub(in crate::actors) oldest: Option<u32>,
}

impl MigrationRules {
    /// A version drops no stored value, and skips no number. This is the default of [`#[actor]`](macro@crate::actor).
    ///
    /// A call, a message, an effect or a read also fails if a value has both an unknown field that is set and a missing
    /// field, because that field may have been renamed.
    pub const CHECKED: Self = Self { removed: Some(&[]), oldest: None };

    /// A version drops the fields that it does not know, and may skip numbers if it drops none.
    pub const LENIENT: Self = Self { removed: None, oldest: Some(0) };

    /// Names the only fields that may be dropped or narrowed, at any depth of the actor and of its messages, queries,
    /// replies, effects and events. A path such as `lines.note` names only the `note` within `lines`.
    pub const fn removes(self, fields: &'static [&'static str]) -> Self {
        Self { removed: Some(fields), ..self }
    }

    /// Declares that [`upgrade`](super::Actor::upgrade) still has all the code for data of this version and later ones.
    pub const fn upgrades_from(self, version: u32) -> Self {
        Self { oldest: Some(version), ..self }
    }

    pub(in crate::actors) fn declared(self) -> &'static [&'static str] {
        self.removed.unwrap_or_default()
    }
}
