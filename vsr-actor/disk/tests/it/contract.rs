//! Both engines keep the promises of the trait.

use crate::history::{CACHE, History, Records, compact_fully, key, last_number, scanned};
use fastrand::Rng;
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread,
};
use vsr_disk::{Bytes, Engine, Expired, KEY_BYTES_MAX, LsmEngine, MemoryEngine};

const HISTORY: History = History { keys: 200, changes: 30, value_bytes_max: 300 };

fn on_both(test: impl Fn(&dyn Engine)) {
    test(&MemoryEngine::default());
    for cache in [0, CACHE] {
        let parent = tempfile::tempdir().unwrap();
        test(&LsmEngine::create(parent.path().join("records"), cache).unwrap());
    }
}

#[test]
fn reads_see_the_last_commit_and_scans_their_own_whenever_compaction_runs() {
    on_both(|engine| {
        let (mut random, mut scans) = (Rng::with_seed(1), Vec::new());
        for number in 1..=40 {
            HISTORY.commit(engine, number).unwrap();
            let from = key(random.u32(..HISTORY.keys));
            scans.push((engine.scan(&from, None), HISTORY.after(number).split_off(&from)));
            let end = key(random.u32(..HISTORY.keys));
            let within =
                HISTORY.after(number).into_iter().filter(|(key, _)| (&from..&end).contains(&key));
            scans.push((engine.scan(&from, Some(&end)), within.collect()));
            if random.bool() {
                engine.compact(&Expired::default()).unwrap();
            }
            assert_eq!(HISTORY.check(engine), number);
        }
        for (scan, records) in scans {
            assert!(scan.map(Result::unwrap).eq(records));
        }
    });
}

#[test]
fn a_scan_during_commits_and_compaction_sees_whole_commits() {
    on_both(|engine| {
        thread::scope(|scope| {
            let writer =
                scope.spawn(|| (1..=60).for_each(|number| HISTORY.commit(engine, number).unwrap()));
            let mut last = 0;
            while !writer.is_finished() {
                engine.compact(&Expired::default()).unwrap();
                let records = scanned(engine).unwrap();
                let number =
                    (last..=last_number(engine)).find(|number| HISTORY.after(*number) == records);
                last = number.expect("the scan matches no commit since the last scan");
            }
        });
        assert_eq!(HISTORY.check(engine), 60);
    });
}

#[test]
fn the_shortest_and_longest_keys_and_values_are_kept() {
    on_both(|engine| {
        let longest = Bytes::from(vec![7; KEY_BYTES_MAX]);
        let records = Records::from([
            ([0].into(), [].into()),
            (longest, vec![1; 3 << 20].into()),
            ([8].into(), [2].into()),
        ]);
        engine.commit(&mut [].into_iter()).unwrap();
        assert!(scanned(engine).unwrap().is_empty());
        for _ in 0..5 {
            engine
                .commit(&mut records.clone().into_iter().map(|(key, value)| (key, Some(value))))
                .unwrap();
            compact_fully(engine, &Expired::default());
            assert!(scanned(engine).unwrap() == records);
            assert!(
                records.iter().all(|(key, value)| engine.get(key).unwrap().as_ref() == Some(value))
            );
        }
        let too_long = vec![7; KEY_BYTES_MAX + 1];
        assert_eq!((engine.get(&[]).unwrap(), engine.get(&too_long).unwrap()), (None, None));
        assert!(engine.scan(&too_long, None).map(|record| record.unwrap().0).eq([[8].into()]));
        let count =
            |from: &[u8], end: &[u8]| engine.scan(from, Some(end)).map(Result::unwrap).count();
        assert_eq!([count(&[], &too_long), count(&[], &too_long[1..]), count(&[], &[])], [2, 1, 0]);
        assert_eq!(
            [
                count(&[8], &[8]),
                count(&[9], &[0]),
                count(&too_long, &[&too_long[..], &[0]].concat())
            ],
            [0; 3]
        );
    });
}

#[test]
fn a_commit_with_a_bad_key_stores_nothing() {
    on_both(|engine| {
        for bad in [key(1), key(0), [].into(), vec![7; KEY_BYTES_MAX + 1].into()] {
            let mut changes = [key(1), bad].into_iter().map(|key| (key, Some([1].into())));
            assert!(catch_unwind(AssertUnwindSafe(|| engine.commit(&mut changes))).is_err());
        }
        HISTORY.commit(engine, 1).unwrap();
        assert_eq!(HISTORY.check(engine), 1);
    });
}

#[test]
fn expired_records_are_removed_and_uncover_no_older_value() {
    on_both(|engine| {
        let put = |keys: &[u32], value: u8| {
            engine.commit(&mut keys.iter().map(|it| (key(*it), Some([value].into())))).unwrap();
        };
        put(&[1, 2, 3], 0);
        compact_fully(engine, &Expired::default());
        put(&[2], 1);
        (0..4).for_each(|_| put(&[1, 4], 2));
        let mut expired = Expired::default();
        expired.records = Some(Arc::new(|_, value| value == [1]));
        compact_fully(engine, &expired);
        assert!(scanned(engine).unwrap().into_keys().eq([1, 3, 4].map(key)));
    });
}

#[test]
fn an_expired_range_is_removed_although_nothing_overwrites_it() {
    on_both(|engine| {
        for start in [0, 10, 20] {
            engine.commit(&mut (start..start + 10).map(|it| (key(it), Some([].into())))).unwrap();
            compact_fully(engine, &Expired::default());
        }
        let mut expired = Expired::default();
        expired.ranges.push(key(0)..key(19));
        compact_fully(engine, &expired);
        let left = scanned(engine).unwrap();
        assert!(
            left.range(..key(10)).next().is_none()
                && (19..30).all(|it| left.contains_key(&key(it)))
        );
    });
}
