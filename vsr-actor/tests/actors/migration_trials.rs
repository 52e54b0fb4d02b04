//! A version becomes active only if a trial of its migration fails nothing and drops nothing.

use super::*;
use crate::common::Directory;
use std::{collections::BTreeSet, ops::RangeInclusive, path::Path};
use vsr_actor::{ErrorChain, actors::MigrationRules};

#[derive(Default, Serialize, Deserialize)]
struct Both {
    fax: Option<u64>,
    credit: Option<u64>,
}

#[derive(Default, Serialize, Deserialize)]
struct Neither {}

const VALUES: Both = Both { fax: Some(0), credit: Some(500) };
const CHECKED: MigrationRules = MigrationRules::CHECKED;

#[derive(Default, Serialize, Deserialize)]
struct First(Both);

impl Actor for First {
    const NAME: &str = "account";
    type Message = Both;
    type Reply = Option<u64>;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Both) -> Option<u64> {
        cx.set_timer("refund", 86_400 * SECOND, message);
        std::mem::replace(&mut self.0, VALUES).credit
    }
}

/// Declares a later release with its state, its message and its rules.
macro_rules! release {
    ($name:ident($state:ty, $message:ty), $rules:expr $(, $upgrade:item)?) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name($state);

        impl Actor for $name {
            const NAME: &str = "account";
            const MIGRATION: MigrationRules = $rules;
            type Message = $message;
            type Reply = ();

            fn handle_commit(&mut self, _: &mut ActorContext<Self>, _: $message) {}

            $($upgrade)?
        }
    };
}

/// Runs version 1, and returns the credit that it has found.
async fn serve_first(directory: &Directory, backup: &Path) -> Option<u64> {
    let replica: vsr_actor::Handle<Actors<First, 1>> = started(directory, false).await;
    let credit = ActorSystem::new(replica.client()).actor::<First>("ada").request(VALUES).await;
    replica.backup(backup, |_| ()).await.unwrap();
    replica.shutdown().await.unwrap();
    credit.unwrap()
}

/// The deploy and the check of a backup must agree.
async fn assert_trial<A: Actor, const VERSION: u32>(objection: Option<&str>) {
    let directory = Directory::new();
    let backups = vsr_test_support::Directory::default();
    serve_first(&directory, &backups.join("before")).await;
    let offline = Effects::new().check_backup::<A, VERSION>(backups.join("before"), |_, _| ());
    let replica: vsr_actor::Handle<Actors<A, VERSION>> = started(&directory, false).await;

    let Some(objection) = objection else {
        offline.unwrap();
        return assert_eq!(replica.members().now.version, VERSION);
    };
    for error in [offline.unwrap_err(), timeout(SECOND, replica.join()).await.unwrap().unwrap_err()]
    {
        let text = ErrorChain(&error).to_string();
        assert!(text.contains(objection) && text.contains("ada"), "{text}");
    }
    assert_eq!(serve_first(&directory, &backups.join("after")).await, Some(500));
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_that_panics_leaves_the_old_binary_serving() {
    release!(
        Faulty(Both, Both),
        MigrationRules::LENIENT,
        fn upgrade(&mut self, _: RangeInclusive<u32>) {
            panic!("a bug")
        }
    );
    assert_trial::<Faulty, 2>(Some("a bug")).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_declared_fields_are_dropped_from_actors_and_timers() {
    release!(OfActor(Neither, Both), CHECKED.removes(&["fax"]));
    release!(OfTimer(Both, Neither), CHECKED.removes(&["credit"]));
    release!(Declared(Neither, Neither), CHECKED.removes(&["fax", "credit"]));

    assert_trial::<OfActor, 2>(Some("`credit`")).await;
    assert_trial::<OfTimer, 2>(Some("`fax`")).await;
    assert_trial::<Declared, 2>(None).await;
}

#[tokio::test(start_paused = true)]
async fn a_skipped_number_must_be_declared() {
    release!(Silent(Both, Both), CHECKED);
    release!(Declared(Neither, Both), CHECKED.removes(&["fax", "credit"]).upgrades_from(1));

    assert_trial::<Silent, 3>(Some("upgrades_from(1)")).await;
    assert_trial::<Declared, 3>(None).await;
}

#[tokio::test(start_paused = true)]
async fn a_value_is_kept_only_if_it_is_written_again() {
    #[derive(Default, Serialize, Deserialize)]
    struct Renamed {
        #[serde(alias = "credit")]
        balance: Option<u64>,
    }

    #[derive(Default, Serialize, Deserialize)]
    struct Hidden {
        fax: Option<u64>,
        #[serde(rename = "credit", skip_serializing)]
        _credit: Option<u64>,
    }

    release!(WithAlias(Renamed, Both), CHECKED.removes(&["fax"]));
    release!(Unwritten(Hidden, Both), CHECKED);
    assert_trial::<WithAlias, 2>(None).await;
    assert_trial::<Unwritten, 2>(Some("`credit`")).await;
}

#[derive(Default, Serialize, Deserialize)]
struct Order<Rate, Sizes, Line> {
    rate: Rate,
    sizes: Sizes,
    lines: Vec<Line>,
}

#[derive(Default, Serialize, Deserialize)]
struct Noted<T> {
    note: Option<String>,
    #[serde(flatten)]
    rest: T,
}

type OldOrder = Noted<Order<f64, Vec<u32>, Noted<Neither>>>;

#[derive(Default, Serialize, Deserialize)]
struct Shop(OldOrder);

impl Actor for Shop {
    const NAME: &str = "account";
    type Message = OldOrder;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, order: OldOrder) {
        self.0 = order;
    }
}

/// Stores an order, and returns the finding of the trial of `A`, which is empty if it passes.
async fn finding<A: Actor>(rate: f64, sizes: &[u32]) -> String {
    let lines = vec![Noted { note: Some("fragile".into()), rest: Neither {} }];
    let order =
        Noted { note: Some("urgent".into()), rest: Order { rate, sizes: sizes.into(), lines } };

    let directory = Directory::new();
    let backups = vsr_test_support::Directory::default();
    let replica: vsr_actor::Handle<Actors<Shop, 1>> = started(&directory, false).await;
    ActorSystem::new(replica.client()).actor::<Shop>("ada").request(order).await.unwrap();
    replica.backup(backups.join("before"), |_| ()).await.unwrap();

    let checked = Effects::new().check_backup::<A, 2>(backups.join("before"), |_, _| ());
    checked.err().map(|error| ErrorChain(&error).to_string()).unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn a_narrower_type_must_keep_the_stored_values() {
    type Narrow = Noted<Order<f32, BTreeSet<u32>, Noted<Neither>>>;
    release!(Silent(Narrow, ()), CHECKED);
    release!(Declared(Narrow, ()), CHECKED.removes(&["rate", "sizes"]));

    assert_eq!(finding::<Silent>(0.5, &[2, 1]).await, "");
    assert!(finding::<Silent>(0.1, &[]).await.contains("`rate`"));
    assert!(finding::<Silent>(0.5, &[0, 0]).await.contains("`sizes`"));
    assert_eq!(finding::<Declared>(0.1, &[0, 0]).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_removal_does_not_cover_a_renamed_field_of_the_same_name() {
    #[derive(Default, Serialize, Deserialize)]
    struct Line {
        remark: Option<String>,
    }

    type With<Line> = Order<f64, Vec<u32>, Line>;
    release!(Renamed(With<Line>, ()), CHECKED.removes(&["note"]));
    release!(Replaced(With<Line>, ()), CHECKED.removes(&["note", "lines.note"]));
    release!(Removed(With<Neither>, ()), CHECKED.removes(&["note"]));

    assert!(finding::<Renamed>(0.5, &[]).await.contains("`lines.note`"));
    assert_eq!(finding::<Replaced>(0.5, &[]).await, "");
    assert_eq!(finding::<Removed>(0.5, &[]).await, "");
}
