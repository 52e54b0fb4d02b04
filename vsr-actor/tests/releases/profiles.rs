//! Values whose loss in another binary is hard to detect: a `None` that is not the field's default, a
//! variant in the key of a map, and a field in the elements of an unordered set.

use crate::{
    V1, V2,
    group::{Exit, FOUNDERS, MixedGroup},
};
use std::collections::{BTreeMap, HashSet};
use vsr_actor::actors::prelude::*;

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum OldCurrency {
    Euro,
    #[serde(other)]
    Unknown,
}

#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct OldContact {
    id: u64,
    #[serde(default)]
    fax: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct OldProfile {
    logins: u64,
    limits: BTreeMap<OldCurrency, u64>,
    contacts: HashSet<OldContact>,
}

impl Actor for OldProfile {
    const NAME: &str = "profile";
    type Message = Self;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, additions: Self) {
        self.logins += additions.logins;
        self.limits.extend(additions.limits);
        self.contacts.extend(additions.contacts);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum NewCurrency {
    Euro,
    Franc,
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct NewContact {
    id: u64,
    #[serde(default)]
    is_muted: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NewProfile {
    logins: u64,
    limits: BTreeMap<NewCurrency, u64>,
    contacts: HashSet<NewContact>,
    /// The default is not encoded, so that the old binary sees this field only in the tests that set it.
    #[serde(skip_serializing_if = "is_default_expiry")]
    expiry_days: Option<u64>,
}

const DEFAULT_EXPIRY: Option<u64> = Some(30);

fn is_default_expiry(days: &Option<u64>) -> bool {
    *days == DEFAULT_EXPIRY
}

impl Default for NewProfile {
    fn default() -> Self {
        Self {
            logins: 0,
            limits: BTreeMap::new(),
            contacts: HashSet::new(),
            expiry_days: DEFAULT_EXPIRY,
        }
    }
}

impl Actor for NewProfile {
    const NAME: &str = "profile";
    type Message = Self;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, replacement: Self) {
        *self = replacement;
    }
}

/// Sends `profile` through a new backup. The old primary must store all of it, or fail the call.
async fn assert_an_old_primary_stores_all_or_nothing(profile: NewProfile) {
    let mut group = MixedGroup::founded_by(V1).await;
    group.restart(FOUNDERS[2], V2, Exit::Graceful).await.unwrap();

    let ada = group.through(FOUNDERS[2]).actor::<NewProfile>("ada");
    ada.request(NewProfile::default()).await.expect("a default profile loses nothing");
    let outcome = ada.request(profile.clone()).await;

    group.deploy(V2).await.unwrap();
    let expected = if outcome.is_ok() { profile } else { NewProfile::default() };
    assert_eq!(group.state::<NewProfile>("ada").await, expected, "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_none_in_a_new_field_whose_default_is_some() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.try_out(V2).await;
    let profile = NewProfile { expiry_days: None, ..Default::default() };
    group
        .actor::<NewProfile>("ada")
        .request(profile.clone())
        .await
        .expect("a group on trial serves");

    group.deploy(V1).await.expect("the active version starts");
    let login = OldProfile { logins: 1, ..Default::default() };
    group
        .actor::<OldProfile>("ada")
        .request(login)
        .await
        .expect("the old binary carries an empty field");

    group.deploy(V2).await.unwrap();
    assert_eq!(group.state::<NewProfile>("ada").await, NewProfile { logins: 1, ..profile });
}

#[tokio::test(start_paused = true)]
async fn a_removed_field_in_the_elements_of_a_hash_set_survives_a_trial_and_its_rollback() {
    let mut group = MixedGroup::founded_by(V1).await;
    let old_contacts = || (0..100).map(|id| OldContact { id, fax: 1000 + id }).collect();
    let profile = OldProfile { contacts: old_contacts(), ..Default::default() };
    group.actor::<OldProfile>("ada").request(profile).await.unwrap();

    group.try_out(V2).await;
    let mut profile = group.state::<NewProfile>("ada").await;
    profile.contacts.insert(NewContact { id: 100, is_muted: false });
    group.actor::<NewProfile>("ada").request(profile).await.expect("a group on trial serves");

    group.deploy(V1).await.expect("the active version starts");
    let mut expected = old_contacts();
    expected.insert(OldContact { id: 100, fax: 0 });
    assert_eq!(group.state::<OldProfile>("ada").await.contacts, expected);
}

#[tokio::test(start_paused = true)]
async fn an_old_primary_does_not_drop_none_in_a_new_field_whose_default_is_some() {
    assert_an_old_primary_stores_all_or_nothing(NewProfile {
        expiry_days: None,
        ..Default::default()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_old_primary_does_not_store_a_new_variant_in_a_map_key_as_serde_other() {
    let limits = [(NewCurrency::Franc, 70)].into();
    assert_an_old_primary_stores_all_or_nothing(NewProfile { limits, ..Default::default() }).await;
}
