//! Seeded mutations of valid inputs, and the inputs that once broke a parser.

use super::{
    archive, directory,
    files::Scratch,
    input::{join, take_part},
    messages, payloads, snapshots, types, with_bounded_memory,
};
use std::{
    fs, iter,
    sync::{Mutex, MutexGuard, PoisonError},
};
use vsr_actor::{FileLog, LogStorage, Payload, Persisted, Snapshot};
use vsr_core::{
    ClusterId, EpochNumber, GroupId, Incarnation, Membership, OpNumber, Record, ReplicaId,
    ViewNumber,
};
use vsr_kv_store::Store;
use vsr_test::prng::Prng;

/// The count of allocations and the temporary directory belong to the whole process, so one test runs at a
/// time.
fn alone() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn mutate(prng: &mut Prng, input: &mut Vec<u8>) {
    let at = prng.index(input.len());
    match prng.below(6) {
        0 => input[at] ^= 1 << prng.below(8),
        1 => input[at] = prng.bits() as u8,
        2 => input.insert(at, prng.bits() as u8),
        3 => input.truncate(at + 1),
        _ => {
            let number = prng.pick(&[0, 1, 1 << 24, 1 << 32, u64::MAX / 2, u64::MAX]);
            input[at..].iter_mut().zip(number.to_le_bytes()).for_each(|(byte, new)| *byte = new);
        }
    }
}

fn survives_mutations(
    seeds: fn() -> Vec<Vec<u8>>,
    check: fn(&[u8]) -> bool,
    passes: usize,
    count: usize,
) {
    let _turn = alone();
    let (seeds, mut prng) = (seeds(), Prng::new(1));
    for seed in &seeds {
        assert!(
            with_bounded_memory(check, seed, passes),
            "a seed was refused: {}",
            seed.escape_ascii()
        );
    }
    let mut accepted = 0;
    for seed in seeds.iter().cycle().take(count) {
        let mut input = seed.clone();
        (0..prng.range(1, 2)).for_each(|_| mutate(&mut prng, &mut input));
        accepted += usize::from(with_bounded_memory(check, &input, passes));
    }
    // If few are accepted, a checksum hides the parser.
    assert!(
        (count / 20..count * 19 / 20).contains(&accepted),
        "{accepted} of {count} were accepted"
    );
}

#[test]
fn mutated_messages() {
    survives_mutations(messages::seeds, messages::check, 1, 20_000);
}

#[test]
fn mutated_directories() {
    survives_mutations(directory::seeds, directory::check, directory::PASSES, 200);
}

#[test]
fn mutated_snapshots() {
    survives_mutations(snapshots::seeds, snapshots::check, 1, 2000);
}

#[test]
fn mutated_archives() {
    survives_mutations(archive::seeds, archive::check, 1, 10_000);
}

#[test]
fn mutated_payloads() {
    survives_mutations(payloads::seeds, payloads::check, 1, 10_000);
}

/// Returns the encoding of a record of epoch 1 whose only address is `address`.
fn record() -> Vec<u8> {
    let places = vec![(ReplicaId(3), "address".into())];
    let record = Record {
        cluster: ClusterId(0),
        group: GroupId(0),
        replica: ReplicaId(0),
        incarnation: Incarnation(0),
        membership: Some(Membership { epoch: EpochNumber(1), places, ..Membership::default() }),
        formed: false,
        view: ViewNumber(0),
        log_view: ViewNumber(0),
        start_op: OpNumber(0),
    };
    record.encode().to_vec()
}

#[test]
fn the_announced_length_of_an_address_allocates_nothing() {
    let _turn = alone();
    let mut bytes = record();
    let at =
        bytes.windows(7).position(|it| it == b"address").expect("the address is encoded as it is");
    bytes[at - 8..at].copy_from_slice(&(100_u64 << 20).to_le_bytes());
    assert!(!with_bounded_memory(|bytes| Record::decode(bytes).is_ok(), &bytes, 1));
}

#[test]
fn a_history_in_the_first_epoch_is_refused() {
    let _turn = alone();
    let mut bytes = record();
    // The epoch follows four ids and the mark of an option. Bit 32 announces a history, which has 28 bytes.
    bytes.extend([0; 28]);
    bytes[29..37].copy_from_slice(&(1_u64 << 32 | 1).to_le_bytes());
    assert!(Record::decode(&bytes).is_ok());
    bytes[29] = 0;
    let error = Record::decode(&bytes).expect_err("encoding it again would drop the history");
    assert!(error.to_string().contains("first epoch"), "{error}");
}

#[test]
fn the_announced_length_of_a_key_allocates_little() {
    let _turn = alone();
    // Version, timestamp, op, no shards that lost keys, one key; its op, no expiry, its length.
    let snapshot =
        [&[3][..], &[0; 24], &1_u64.to_le_bytes(), &[0; 9], &(16_u32 << 20).to_le_bytes()].concat();
    assert!(!with_bounded_memory(
        |mut bytes| Store::default().restore(&mut bytes).is_ok(),
        &snapshot,
        1
    ));
}

#[test]
fn the_announced_length_of_a_string_in_an_operation_allocates_nothing() {
    let _turn = alone();
    // Below the size limit of an operation, which would otherwise refuse it.
    let length = (32_u64 << 20).to_le_bytes();
    assert!(!with_bounded_memory(
        |bytes| String::decode(bytes.to_vec().into()).is_ok(),
        &length,
        1
    ));
    assert!(!with_bounded_memory(
        |bytes| bytes::Bytes::decode(bytes.to_vec().into()).is_ok(),
        &length,
        1
    ));
}

#[test]
fn restoring_a_number_as_a_string_is_an_error() {
    let _turn = alone();
    let mut snapshot = Vec::new();
    (1_u64 << 60).snapshot().write(&mut snapshot).expect("writing to memory cannot fail");
    assert!(!with_bounded_memory(
        |mut bytes| String::new().restore(&mut bytes).is_ok(),
        &snapshot,
        1
    ));
}

#[test]
fn strings_that_are_read_in_several_steps_are_restored_whole() {
    let _turn = alone();
    let state = ("0123456".repeat(500_000), 7_u8);
    let (mut snapshot, mut restored) = (Vec::new(), (String::new(), 0));
    state.snapshot().write(&mut snapshot).expect("writing to memory cannot fail");
    restored.restore(&mut &snapshot[..]).expect("the snapshot is whole");
    assert!(restored == state);
}

#[test]
fn repeated_names_in_a_description_of_format_1_allocate_little() {
    let _turn = alone();
    let description = format!("State struct{}\nState.a.4000 u8\n", " a".repeat(100));
    assert!(!with_bounded_memory(types::check, description.as_bytes(), 1));
}

/// Returns a directory in which every part with this tag has the highest number at `offset`.
fn directory_with_highest_number(tag: u8, offset: usize) -> Vec<u8> {
    let seed = directory::seeds().swap_remove(1);
    let (mode, mut rest) = seed.split_at(1);
    let parts = iter::from_fn(|| (!rest.is_empty()).then(|| take_part(&mut rest).to_vec()));
    let mut parts: Vec<_> = parts.collect();
    for part in parts.iter_mut().filter(|part| part[0] == tag) {
        part[1 + offset..][..8].fill(0xff);
    }
    [mode, &join(&parts.iter().map(Vec::as_slice).collect::<Vec<_>>())].concat()
}

#[test]
fn the_highest_number_of_a_frame_is_refused() {
    let _turn = alone();
    assert!(!directory::check(&directory_with_highest_number(b'f', 16)));
}

#[test]
fn the_highest_numbers_in_the_record_are_refused() {
    let _turn = alone();
    for offset in [4, 12] {
        assert!(!directory::check(&directory_with_highest_number(b'r', offset)));
    }
}

#[test]
fn the_highest_op_number_of_an_entry_is_refused() {
    let _turn = alone();
    // The frame's header, a write's flags and count of entries, and the length of the first entry's heads.
    assert!(!directory::check(&directory_with_highest_number(b'f', 88 + 1 + 4 + 4)));
}

#[tokio::test]
#[expect(clippy::await_holding_lock, reason = "the runtime has no other task")]
async fn the_highest_number_of_a_segment_is_refused() {
    let _turn = alone();
    let Scratch(path) = &Scratch::new();
    fs::write(path.join("log-ffffffffffffffff"), []).expect("cannot write a file");
    let error =
        FileLog::new(path).open(Persisted::default()).await.expect_err("no segment can follow it");
    assert!(
        error
            .to_string()
            .contains("log-ffffffffffffffff is invalid: it gives a segment the number"),
        "{error}"
    );
}
