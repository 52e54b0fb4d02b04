//! A second copy of a replica's actors, which keeps them in an engine as a replica with a disk does.
//!
//! Between two results it draws a step of a checkpoint, a failure of one, a crash, a transfer or a backup. Its cache
//! has a drawn size, from 0, and its reads fail now and then. It must always equal the copy that has everything in
//! memory.

use super::faulty_disk::{Faults, FaultyEngineSet};
use crate::{
    Commit, Snapshot,
    actors::{
        handler::type_list::ActorTypes,
        machine::Actors,
        model::{ActorId, limits::nanoseconds},
        state::{State, keys::INDEXES, layers::idempotency_key},
    },
    encoding::on_disk::{Failed, OnDisk, Plan, ReadError},
};
use std::{
    fmt::Display,
    sync::{Arc, atomic::Ordering::Relaxed},
};
use vsr_core::StateDigest;
use vsr_disk::{Checkpoint, MemoryEngineSet, RecordsConfig};

/// Records are read again after this many failures in a row.
const SURVIVED_FAILURES: u64 = 2;

pub struct Twin<T, const VERSION: u32> {
    pub actors: Actors<T, VERSION>,
    records_config: RecordsConfig,
    faults: Arc<Faults>,
    /// The durable snapshot, and the results behind it.
    snapshot: Vec<u8>,
    log: Vec<(Commit, Vec<u8>)>,
    durable: Option<Arc<Checkpoint>>,
    /// The next checkpoint, and how many results of `log` it covers.
    next: Option<(Next, usize)>,
}

enum Next {
    Frozen(Plan),
    Written(Arc<Checkpoint>, Vec<u8>),
}

impl<T: ActorTypes, const VERSION: u32> Twin<T, VERSION> {
    /// Starts from a whole snapshot of `original`, as a migration does.
    pub fn of(original: &Actors<T, VERSION>, seed: u64) -> Result<Self, Failed> {
        let faults = Arc::new(Faults::new(seed));
        let engine_set = Arc::new(FaultyEngineSet(MemoryEngineSet::default(), faults.clone()));
        let records_config = RecordsConfig {
            engine_set,
            cache_bytes: [0, 0, 3000, 1 << 20][faults.below(4) as usize],
        };
        let mut twin = Self {
            actors: Actors::default(),
            records_config,
            faults,
            snapshot: Vec::new(),
            log: Vec::new(),
            durable: None,
            next: None,
        };

        original.snapshot().write(&mut twin.snapshot)?;
        twin.restart()?;
        Ok(twin)
    }

    /// Follows a result that `original` has applied. Returns the name of what has happened to it then, if anything.
    pub fn apply(
        &mut self,
        commit: &Commit,
        result: &[u8],
        original: &Actors<T, VERSION>,
    ) -> Result<Option<&'static str>, Failed> {
        self.actors.listed.take();
        self.actors.state.apply(commit, result)?;
        self.log.push((*commit, result.to_vec()));

        check_next_tick(&self.actors.state, &original.state, commit.timestamp)?;
        self.take_random_step(&original.state)
    }

    fn take_random_step(&mut self, original: &State) -> Result<Option<&'static str>, Failed> {
        match self.faults.below(24) {
            0..=9 => self.advance(),
            10 => Ok(self.next.take().map(|_| "checkpoint failed")),
            11..=13 => Ok(self.settle()),
            14 => {
                let step = if self.next.is_some() {
                    "crash during a checkpoint"
                } else {
                    "crash after a checkpoint"
                };
                self.restart()?;
                Ok(Some(step))
            }
            15 => self.transfer(),
            16 => self.back_up(original).map(|()| Some("backup from disk")),
            17..=19 => self.compare_with_faults(original),
            _ => Ok(None),
        }
    }

    fn restart(&mut self) -> Result<(), Failed> {
        self.faults.run_max.store(0, Relaxed);
        if let Some(records) = self.actors.records() {
            records.close();
        }
        self.actors = Actors::default();
        self.next = None;

        let is_checkpoint = self.snapshot.starts_with(&Checkpoint::MAGIC);
        self.durable = is_checkpoint
            .then(|| Checkpoint::open(&self.records_config, &mut &self.snapshot[..], true))
            .transpose()?;
        self.actors.attach(self.records_config.clone(), self.durable.clone());
        self.actors.restore(&mut &self.snapshot[..])?;

        for (commit, result) in &self.log {
            self.actors.state.apply(commit, result)?;
        }
        self.faults.run_max.store(SURVIVED_FAILURES, Relaxed);
        Ok(())
    }

    /// Takes the next step towards a durable checkpoint.
    fn advance(&mut self) -> Result<Option<&'static str>, Failed> {
        match self.next.take() {
            None => {
                self.next =
                    self.actors.checkpoint().map(|plan| (Next::Frozen(plan), self.log.len()))
            }
            Some((Next::Frozen(plan), covered)) => {
                if let Some(durable) = &self.durable {
                    durable.publish();
                }

                let planned = plan();
                if let Some(fault) = self.actors.records().and_then(|records| records.fault()) {
                    return Err(fault.clone().into());
                }
                let Ok(checkpoint) = planned else { return Ok(Some("checkpoint met a full disk")) };

                let mut bytes = Vec::new();
                checkpoint.write(&mut bytes)?;
                self.next = Some((Next::Written(checkpoint, bytes), covered));
            }
            Some((Next::Written(checkpoint, bytes), covered)) => {
                self.snapshot = bytes;
                self.durable = Some(checkpoint);
                self.log.drain(..covered);
                return Ok(Some("checkpoint durable"));
            }
        }
        Ok(None)
    }

    /// Takes some of the steps that follow a durable checkpoint.
    fn settle(&mut self) -> Option<&'static str> {
        let checkpoint = self.durable.as_ref()?;
        let steps = self.faults.below(8);
        checkpoint.publish();
        self.records_config.engine_set.remove_others(&[checkpoint.records().name()]);

        let is_flushed = steps & 1 == 0 && checkpoint.records().flush().is_ok();
        if steps & 2 == 0 {
            _ = checkpoint.records().compact();
        }
        if steps & 4 == 0 {
            drop(self.actors.release());
        }
        is_flushed.then_some("checkpoint flushed")
    }

    /// Starts over from the stream of the durable checkpoint, as another replica would.
    fn transfer(&mut self) -> Result<Option<&'static str>, Failed> {
        let Some(whole) = self.durable.as_ref().map(Checkpoint::full_snapshot) else {
            return Ok(None);
        };
        self.faults.run_max.store(0, Relaxed);

        let chunk = 1 + self.faults.below(2000) as usize;
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < whole.len() {
            bytes.extend(whole.read(bytes.len() as u64, chunk)?);
        }

        let mut digest = StateDigest::new();
        digest.update(&bytes);
        if digest.finish() != whole.digest() {
            return Err("its stream does not have the digest that it has announced".into());
        }

        self.snapshot = bytes;
        self.restart().map(|()| Some("transfer from disk"))
    }

    fn back_up(&self, original: &State) -> Result<(), Failed> {
        let mut bytes = Vec::new();
        let mut restored = Actors::<T, VERSION>::default();

        self.faults.run_max.store(0, Relaxed);
        self.actors.snapshot().write(&mut bytes)?;
        self.faults.run_max.store(SURVIVED_FAILURES, Relaxed);

        restored.restore(&mut &bytes[..])?;
        compare(&restored.state, original)
    }

    /// A read that fails permanently must say so. The replica then stalls, and may be restarted.
    fn compare_with_faults(&mut self, original: &State) -> Result<Option<&'static str>, Failed> {
        let run_max = [SURVIVED_FAILURES, u64::MAX][self.faults.below(2) as usize];
        self.faults.run_max.store(run_max, Relaxed);
        let compared = compare(&self.actors.state, original);
        self.faults.run_max.store(SURVIVED_FAILURES, Relaxed);

        match compared {
            Err(error) if error.downcast_ref() == Some(&ReadError::Failed) => {
                self.restart().map(|()| Some("read failed"))
            }
            other => other.map(|()| None),
        }
    }
}

/// The twin may want a tick too early, but never too late, and a tick must correct that.
fn check_next_tick(own: &State, original: &State, now: u64) -> Result<(), String> {
    let wanted = own.store.first_due();
    let due = original.store.first_due();
    if due.is_some_and(|due| wanted.is_none_or(|wanted| wanted > due)) {
        return Err(format!("it wants a tick at {wanted:?}, but a timer is due at {due:?}"));
    }

    let has_ticked = own.head.last_tick == now;
    if has_ticked && wanted != due && wanted.is_some_and(|wanted| wanted <= now) {
        return Err(format!("a tick has left it waiting for {wanted:?}, when no timer is due"));
    }
    Ok(())
}

fn same(is_same: bool, what: &dyn Display) -> Result<(), Failed> {
    if is_same { Ok(()) } else { Err(format!("{what} differs from the copy in memory").into()) }
}

/// Compares a state with one that has no lower layers.
fn compare(own: &State, original: &State) -> Result<(), Failed> {
    let totals = &own.store.totals;
    let expected = &original.store.totals;
    let has_same_totals = totals.actors == expected.actors && totals.timers == expected.timers;
    same(own.digest == original.digest && has_same_totals, &"a count")?;

    compare_actors(own, original)?;
    compare_timers(own, original)?;
    compare_indexes(own, original)?;
    compare_idempotency_keys(own, original)
}

fn compare_actors(own: &State, original: &State) -> Result<(), Failed> {
    for (type_name, actors) in &original.store.types {
        let keys = own.actor_keys(type_name.clone(), None, usize::MAX).wait()?;
        same(keys.iter().eq(actors.keys()), &format_args!("the list of {type_name}"))?;
        for (key, slot) in actors {
            let actor = ActorId { key: key.clone(), type_name: type_name.clone() };
            same(own.record(&actor).wait()?.as_ref() == Some(&slot.record), &actor)?;
        }
    }
    Ok(())
}

fn compare_timers(own: &State, original: &State) -> Result<(), Failed> {
    let end = (u64::MAX, ActorId { key: "".into(), type_name: "".into() });
    let due: Vec<_> = match own.below.as_ref().zip(own.store.totals.first_below.as_ref()) {
        Some((below, first)) => below.by_due(&own.store, first, &end)?.collect::<Result<_, _>>()?,
        None => own.store.by_due().cloned().collect(),
    };
    same(due.iter().eq(original.store.by_due()), &"the index of the timers")
}

fn compare_indexes(own: &State, original: &State) -> Result<(), Failed> {
    let entries =
        |state: &State| state.index_entries(vec![INDEXES]..vec![INDEXES + 1], usize::MAX).wait();
    same(entries(own)? == entries(original)?, &"an index")
}

fn compare_idempotency_keys(own: &State, original: &State) -> Result<(), Failed> {
    // A key may have expired under a shorter retention, at different times in the two copies.
    let retention = nanoseconds(original.head.limits.idempotency_retention);
    for (key, stored) in original.idempotency_keys.iter() {
        if stored.time.saturating_add(retention) <= original.head.time {
            continue;
        }

        let found = idempotency_key(&own.idempotency_keys, own.below.as_ref(), key).wait()?;
        let is_same =
            found.is_none_or(|found| found.hash == stored.hash && *found.reply == *stored.reply);
        same(is_same, &format_args!("the key {key}"))?;
    }
    Ok(())
}
