//! The group of a history. Only a history with a recovery pays for an archive.

use super::code::{Types, effects};
use crate::{archived::ArchivedGroup, group::SagaGroup};
use vsr_actor::actors::ActorSystem;
use vsr_test_support::Directory;

pub(super) enum Group<'a> {
    Plain(&'a mut SagaGroup<Types>),
    Archived(&'a mut ArchivedGroup<Types>),
}

impl Group<'_> {
    pub(super) fn system(&self) -> &ActorSystem {
        match self {
            Self::Plain(group) => &group.system,
            Self::Archived(group) => &group.system,
        }
    }

    pub(super) async fn backup(&self) -> Directory {
        match self {
            Self::Plain(group) => group.backup().await,
            Self::Archived(group) => group.backup().await,
        }
    }

    pub(super) fn deploy(&mut self) {
        match self {
            Self::Plain(group) => group.deploy(effects()),
            Self::Archived(group) => group.deploy(effects()),
        }
    }

    pub(super) async fn fail_over(&mut self) {
        match self {
            Self::Plain(group) => group.fail_over().await,
            Self::Archived(group) => group.fail_over().await,
        }
    }
}
