//! Checks that unauthenticated peers are rejected.

use super::{
    any::Make,
    messages::{describe, numbered},
    stage::{Stage, Wrong, ids},
    wire::signed,
};
use std::time::Duration;
use tokio::time::sleep;
use vsr_actor::ReplicaId;

/// The number of times each side tries to reach the other.
const ROUNDS: u64 = 20;
/// The pause between rounds, which allows time to connect.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) async fn strangers_are_shut_out(make: Make<'_>) -> Result<(), Wrong> {
    let mut stage = Stage::new(3, make).await;
    let (stranger, members) = (ReplicaId(2), ids(2));
    stage.disconnect(stranger).await;
    if !stage.intrude(stranger).await {
        return Ok(());
    }
    for round in 0..ROUNDS {
        for member in &members {
            let letter = signed(stranger, *member, numbered(round));
            stage.send(stranger, &[(*member, letter.message)])?;
            let letter = signed(*member, stranger, numbered(round));
            stage.send(*member, &[(stranger, letter.message)])?;
        }
        sleep(PAUSE).await;
        for member in &members {
            if let Some(message) = stage.take(*member).iter().find(|it| it.from == stranger) {
                let told = describe(message);
                return Err(format!(
                    "{member} accepted {told} from an unauthenticated peer that claims to be {stranger}"
                ));
            }
        }
        if let Some(message) = stage.take(stranger).first() {
            let (told, from) = (describe(message), message.from);
            return Err(format!(
                "{from} sent {told} to an unauthenticated peer that claims to be {stranger}"
            ));
        }
    }
    // The members must still be able to reach each other.
    let letter = |from: usize, to: usize| signed(members[from], members[to], numbered(ROUNDS));
    stage.exchange(vec![letter(0, 1), letter(1, 0)]).await
}
