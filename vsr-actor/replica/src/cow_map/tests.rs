use super::{shard::ARRAY_ENTRIES_MAX, *};
use bytes::Bytes;
use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap},
    sync::mpsc,
    thread::{self, ThreadId},
};
use vsr_core::checksum;

/// A key whose hash the test chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Chosen {
    // The derived order, by shard and then by number, is the map's iteration order.
    shard: u64,
    number: u64,
}

impl MapKey for Chosen {
    fn stable_hash(&self) -> u64 {
        // There are few tags, so that keys with equal tags are common.
        (self.number % 7) << 48 | self.shard
    }
}

fn numbers(count: u64) -> CowMap<u64, u64> {
    (0..count).map(|number| (number, number)).collect()
}

/// Grows and shrinks a map twice, and compares it and its earlier clones with a `BTreeMap`.
fn compare_with_a_tree(seed: u64, keys: u64, shards: u64) {
    let mut state = seed;
    let mut below = |bound: u64| {
        state += 1 << 8;
        state.stable_hash() % bound
    };
    let key = |number| Chosen {
        shard: number % shards * (SHARDS as u64 - 1) / (shards - 1).max(1),
        number,
    };
    let (mut map, mut model, mut held) = (CowMap::new(), BTreeMap::new(), Vec::new());
    for grows in [true, false, true, false] {
        for step in 0..2 * keys {
            // Shrinking visits every key, so that the map becomes empty.
            let (any, changed) =
                (key(below(keys)), key(if grows { below(keys) } else { step / 2 }));
            if grows && below(8) > 0 {
                assert_eq!(map.insert(changed, step), model.insert(changed, step));
            } else {
                assert_eq!(map.remove(&changed), model.remove(&changed));
            }
            assert_eq!(
                (map.len(), map.get_key_value(&any)),
                (model.len(), model.get_key_value(&any))
            );
            let replace = |value| mem::replace(value, step);
            assert_eq!(map.get_mut(&any).map(replace), model.get_mut(&any).map(replace));
            if below(keys / 8) == 0 {
                assert!(
                    map.iter_after(&any).eq(model.range((Excluded(any), Unbounded))),
                    "seed {seed}"
                );
                let in_shard = model.iter().filter(|(key, _)| key.shard == any.shard);
                assert!(map.shard(any.shard as usize).eq(in_shard), "seed {seed}");
                let mut later: Vec<_> =
                    model.keys().map(|key| key.shard).filter(|at| *at >= any.shard).collect();
                later.dedup();
                assert!(
                    map.shards_from(any.shard as usize).map(|(at, _)| at as u64).eq(later),
                    "seed {seed}"
                );
                map.prefetch([any, changed].iter(), |_| ());
                held.push((map.clone(), model.clone()));
            }
        }
    }
    assert!(map.is_empty() && map.shards.is_empty() && held.len() > 10);
    for (map, model) in held {
        assert!(map.len() == model.len() && map.iter().eq(&model), "seed {seed}");
    }
}

#[test]
fn a_small_map_and_its_clones_behave_like_a_btree_map() {
    (0..10).for_each(|seed| compare_with_a_tree(seed, 40, 1 + seed * 4));
}

#[test]
fn a_sharded_map_and_its_clones_behave_like_a_btree_map() {
    for (seed, shards) in [(1, 3), (2, 300), (3, 800)] {
        compare_with_a_tree(seed, 800, shards);
    }
}

#[test]
fn a_crowded_map_and_its_clones_behave_like_a_btree_map() {
    compare_with_a_tree(4, 4 * ARRAY_ENTRIES_MAX as u64, 2);
}

#[test]
fn a_crowded_shard_becomes_a_tree() {
    let map: CowMap<_, _> =
        (0..=ARRAY_ENTRIES_MAX as u64).map(|number| (Chosen { shard: 5, number }, ())).collect();
    assert!(
        matches!(map.shards[5].as_deref(), Some(Shard::Tree(_))),
        "an insertion would move every entry"
    );
}

#[test]
fn hashes_are_the_checksums_of_the_bytes() {
    let hashes = [
        "abc".stable_hash(),
        String::from("abc").stable_hash(),
        Box::<str>::from("abc").stable_hash(),
        Arc::<[u8]>::from(*b"abc").stable_hash(),
        b"abc".stable_hash(),
        b"abc".to_vec().stable_hash(),
        Bytes::from("abc").stable_hash(),
    ];
    assert_eq!(
        hashes, [0x78af_5f94_892f_3950; 7],
        "replicas of different versions must agree on the order"
    );
    assert_eq!(0x0102_u32.stable_hash(), checksum(&[2, 1, 0, 0]));
    assert_eq!((-2_i16).stable_hash(), checksum(&[0xfe, 0xff]));
}

#[test]
fn the_order_depends_only_on_the_keys() {
    let mut shrunk = numbers(1000);
    (100..1000).for_each(|number| assert_eq!(shrunk.remove(&number), Some(number)));
    let small: CowMap<_, _> = (0..100).rev().map(|number| (number, number)).collect();
    assert!(small.shards.is_empty() && !shrunk.shards.is_empty());
    assert_eq!(small, shrunk);
    assert_ne!(small, numbers(99));
    assert!(small.keys().is_sorted_by_key(|key| (key.stable_hash() % (1 << 14), key)));
    for map in [CowMap::new(), small, shrunk] {
        for index in [SHARDS, usize::MAX] {
            assert!(map.shard(index).next().is_none() && map.shards_from(index).next().is_none());
        }
        assert_eq!(
            map.iter_after(&5).count(),
            map.keys().skip_while(|key| **key != 5).skip(1).count()
        );
    }
}

#[test]
fn a_write_after_a_clone_copies_one_shard_and_a_miss_none() {
    let mut map = numbers(20_000);
    let clone = map.clone();
    let pointer = |slot: &Slot<_, _>| slot.as_ref().map(Arc::as_ptr);
    let copied = |map: &CowMap<_, _>| {
        map.shards.iter().zip(&clone.shards).filter(|(a, b)| pointer(a) != pointer(b)).count()
    };
    assert!((20_000..20_100).all(|key| map.remove(&key).is_none() && map.get_mut(&key).is_none()));
    assert_eq!(copied(&map), 0);
    map.insert(7, 8);
    assert_eq!((copied(&map), clone.get(&7)), (1, Some(&7)));
}

#[test]
fn prefetch_touches_the_first_keys() {
    let (map, touched) = (numbers(1000), RefCell::new(Vec::new()));
    let keys: Vec<u64> = [5000].into_iter().chain(0..100).collect();
    map.prefetch(keys.iter(), |value| touched.borrow_mut().push(*value));
    assert_eq!(touched.into_inner(), keys[1..PREFETCH_MAX]);
}

#[test]
fn a_cow_map_is_encoded_like_a_hash_map() {
    for count in [0, 10, 1000] {
        let (map, hash_map) =
            (numbers(count), (0..count).map(|at| (at, at)).collect::<HashMap<_, _>>());
        let old = rmp_serde::to_vec(&hash_map).expect("a map is encoded");
        assert_eq!(rmp_serde::from_slice(&old).ok().as_ref(), Some(&map));
        assert!(rmp_serde::from_slice::<CowMap<u64, u64>>(&old[..old.len() - 1]).is_err());
        let new = rmp_serde::to_vec(&map).expect("a map is encoded");
        assert_eq!(rmp_serde::from_slice(&new).ok(), Some(hash_map));
    }
}

/// Reports the thread that drops it.
#[derive(Clone)]
struct Reporter(mpsc::Sender<ThreadId>);

impl Drop for Reporter {
    fn drop(&mut self) {
        let _ = self.0.send(thread::current().id());
    }
}

#[test]
fn only_a_large_map_is_dropped_in_the_background() {
    for (count, here) in [(SMALL_MAX, true), (SMALL_MAX + 1, false)] {
        let (sender, dropped) = mpsc::channel();
        drop(
            (0..count as u64).map(|key| (key, Reporter(sender.clone()))).collect::<CowMap<_, _>>(),
        );
        drop(sender);
        assert_eq!(
            dropped.iter().filter(|id| (*id == thread::current().id()) == here).count(),
            count
        );
    }
}
