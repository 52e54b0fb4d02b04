//! Checks that messages arrive unchanged and at the right replica.

use super::{
    any::Make,
    messages::{every_kind, largest_within, numbered},
    stage::{Letter, Stage, Wrong},
};
use vsr_actor::{Message, ReplicaId};

/// The number of messages sent at once. It is small because a transport may drop bursts.
const BATCH: usize = 8;

pub(super) async fn every_kind_arrives_intact(make: Make<'_>) -> Result<(), Wrong> {
    let mut stage = Stage::new(2, make).await;
    let (from, to) = (ReplicaId(0), ReplicaId(1));
    let mut messages = every_kind();
    messages.retain(|message| message.encode().len() <= stage.frame_bytes_max());

    let letters: Vec<_> = messages.into_iter().map(|message| signed(from, to, message)).collect();
    for batch in letters.chunks(BATCH) {
        stage.exchange(batch.to_vec()).await?;
    }
    Ok(())
}

pub(super) async fn the_largest_arrives(make: Make<'_>) -> Result<(), Wrong> {
    let mut stage = Stage::new(2, make).await;
    let largest = largest_within(stage.frame_bytes_max());
    stage.exchange(vec![signed(ReplicaId(0), ReplicaId(1), largest)]).await
}

pub(super) async fn only_the_addressee_gets_it(make: Make<'_>) -> Result<(), Wrong> {
    let n = 4;
    let mut stage = Stage::new(n, make).await;
    for round in 0..10 {
        let pairs = (0..n)
            .flat_map(|from| (0..n).map(move |to| (from, to)))
            .filter(|(from, to)| from != to);
        let letter = |(from, to): (u32, u32)| {
            let number = u64::from(round * 100 + from * 10 + to);
            signed(ReplicaId(from), ReplicaId(to), numbered(number))
        };
        stage.exchange(pairs.map(letter).collect()).await?;
    }
    Ok(())
}

/// Returns a letter whose message has `from` as its sender.
pub(super) fn signed(from: ReplicaId, to: ReplicaId, message: Message) -> Letter {
    Letter { from, to, message: Message { from, ..message } }
}
