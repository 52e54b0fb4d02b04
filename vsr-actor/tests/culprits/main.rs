//! Application code that panics, hangs or overflows the stack costs only its own message, read, index or
//! workflow. The actor or workflow for which it does so is the *culprit*.
//!
//! This binary starts itself as three replica processes, and restarts those that end. By default it runs a
//! sample of the table. `CELLS` selects cells by a substring of their names, such as `Timer/Hang/8`:
//!
//! ```sh
//! CELLS=/Hang/ cargo test --test slow_culprits -- --ignored every_cell
//! ```
#![cfg(unix)]

mod application;
mod callees;
mod crashes;
mod fault;
mod group;
mod in_process;
mod kills;
mod scenario;
mod server;
mod table;

use application::{Account, Message};
use fault::{Bug, Fault, Place};
use group::{SupervisedGroup, WAIT};
use table::Cell;
use vsr_test_support::PATIENCE;

#[test]
fn sample_of_cells() {
    let sample = [
        (Place::WorkflowCode, Fault::Overflow, 1),
        (Place::Effect, Fault::Hang, 30),
        (Place::Call, Fault::Overflow, 1),
        (Place::Query, Fault::Overflow, 1),
        (Place::DeserializeState, Fault::Overflow, 1),
        (Place::Message, Fault::Hang, 1),
        (Place::IndexPass, Fault::Hang, 1),
        (Place::UpgradeInRead, Fault::Hang, 1),
        (Place::IntoMessage, Fault::Hang, 1),
        (Place::Drop, Fault::Panic, 1),
        (Place::Timer, Fault::Panic, 30),
    ];

    table::run(sample.map(|(place, fault, culprits)| Cell { bug: Bug { place, fault }, culprits }));
}

/// Returns a number of culprits that are still blamed one by one. More would pause their function for the bystanders too.
fn most_without_pause(Bug { place, fault }: Bug) -> Option<usize> {
    match (place, fault) {
        (_, Fault::Panic) | (Place::UpgradeInRead | Place::IndexPass, _) => Some(30),
        (
            Place::Query
            | Place::IntoMessage
            | Place::WorkflowCode
            | Place::Effect
            | Place::WorkflowStep,
            _,
        ) => matches!(fault, Fault::Hang).then_some(30),
        (_, Fault::Hang) => Some(8),
        _ => Some(2),
    }
}

#[test]
#[ignore = "takes many minutes"]
fn every_cell() {
    let cells = Bug::all().flat_map(|bug| {
        std::iter::once(1)
            .chain(most_without_pause(bug))
            .map(move |culprits| Cell { bug, culprits })
    });

    assert!(table::run(cells) > 0, "CELLS matches no cell");
}

#[tokio::test]
async fn dead_letter_of_a_crashing_timer_succeeds_once_its_cause_is_gone() {
    let group = SupervisedGroup::start(Some(Bug { place: Place::Timer, fault: Fault::Overflow }));

    let scenario = async {
        let system = group.connect().await;
        let culprit = system.actor::<Account>(fault::culprit(0));
        group.add_cause();
        culprit.request(Message::SetTimer).await.unwrap();

        group.begin("the timer becomes a dead letter");
        let letter = WAIT
            .until_some("there is a dead letter", async || {
                system.dead_letters(None).await.ok()?.pop()
            })
            .await;
        assert_eq!(letter.to.key(), fault::culprit(0));
        assert!(group.ended() > 0, "the timer has ended no process");

        group.begin("the retried timer is handled");
        group.remove_cause();
        assert_eq!(system.retry_dead_letters(Some(letter.id)).await.unwrap(), 1);

        let account = culprit.wait_until(|account| account.timers > 0).await.unwrap();
        assert_eq!(account.timers, 1);
        assert_eq!(system.dead_letters(None).await.unwrap(), []);
    };

    group.supervise(scenario, PATIENCE, table::ENDED_PER_CULPRIT_MAX).await;
}
