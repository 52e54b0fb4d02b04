//! Plays histories with hangs, slow transactions and slow disks, on real threads and under the real watchdog.
//!
//! A hang blocks until the history ends, and a slow transaction counts the watchdog's rounds, so no machine is too fast
//! for them. A busy machine can make any handler time out, though. So one piece of work runs at a time, and is timed. A
//! violation counts only if all pieces were too quick for such a timeout. Otherwise the seed is played with a longer one.

use crate::{
    clients,
    draw::Author,
    group::{Group, Options},
    judge::{Verdict, judge},
    script::{Key, ScriptId, Step, Step::*},
    stage::{Situations, Stage},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use vsr_actor::{Config, actors::inject::Bug};
use vsr_test_support::Random;

const FIRST_TIMEOUT: Duration = Duration::from_millis(160);
const LAST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Delay {
    CalleeHangs,
    OuterHangs,
    SlowInSum,
    SlowDisk,
}

pub(crate) fn play(seed: u64, delays: &[Delay], bug: Option<Bug>) -> Verdict<Situations> {
    let mut timeout = FIRST_TIMEOUT;
    loop {
        let stage = Stage::new(bug, timeout);
        let author = Author::new(stage.clone(), Random(seed));
        let mut history = History { stage: stage.clone(), author, longest_stall: Duration::ZERO };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let verdict = runtime.block_on(history.play(seed, delays));
        stage.end();

        let was_busy = history.longest_stall >= timeout / 2 && timeout < LAST_TIMEOUT;
        match verdict {
            Err(_) if was_busy => timeout *= 2,
            verdict => return verdict.map(|()| stage.notes().situations.clone()),
        }
    }
}

struct History {
    stage: Arc<Stage>,
    author: Author,
    /// The longest time that a piece of work has taken beyond its deliberate delays.
    longest_stall: Duration,
}

impl History {
    async fn play(&mut self, seed: u64, delays: &[Delay]) -> Verdict {
        let mut config = Config::default();
        config.handler_timeout = self.stage.timeout;
        config.limits.snapshot_interval_ops = 2;
        config.client.deadline = 100 * LAST_TIMEOUT;
        let options = Options { seed, replicas: 1, config, effects_max: None, paused: None };
        let group = Group::new(self.stage.clone(), options).await?;

        for (turn, delay) in (seed..).zip(delays) {
            self.stage.notes().is_next_read_slow = *delay == Delay::SlowDisk;
            self.play_piece(&group, *delay, turn).await?;

            // No callee is read from the disk before the first checkpoint.
            while self.stage.notes().is_next_read_slow {
                self.play_piece(&group, *delay, turn).await?;
            }
        }

        group.complete_log().await?;
        judge(&self.stage, &group.options)
    }

    /// Runs one delayed transaction, and retries it as a caller and as an operator would.
    async fn play_piece(&mut self, group: &Group, delay: Delay, turn: u64) -> Verdict {
        let key = self.author.key_except(&[]);
        let delayed = self.draw_delayed(key, delay);
        let script = self.draw_origin(key, delayed, turn);
        self.stage.notes().keyed.insert(script);

        let stage = self.stage.clone();
        let system = &group.hosts[0].process.as_ref().expect("it never crashes").system;
        for _ in 0..2 {
            self.timed(async {
                _ = system.retry_dead_letters(None).await;
                let reply = clients::call(stage.clone(), system.clone(), key, script).await;
                stage.notes().observations.extend(reply);
                group.settle().await
            })
            .await?;
        }

        _ = system.discard_dead_letters(None).await;
        _ = system.end_pauses().await;
        let page = clients::read_index(system.clone()).await;
        stage.notes().observations.extend(page);
        Ok(())
    }

    async fn timed(&mut self, work: impl Future<Output = Verdict>) -> Verdict {
        self.stage.notes().blocked = Duration::ZERO;
        let start = Instant::now();
        let verdict = work.await;

        let stall = start.elapsed().saturating_sub(self.stage.notes().blocked);
        self.longest_stall = self.longest_stall.max(stall);
        verdict
    }

    /// Draws a transaction that changes actors before and after its delay, at a depth of up to three.
    fn draw_delayed(&mut self, key: Key, delay: Delay) -> ScriptId {
        let depth = match delay {
            Delay::OuterHangs => 0,
            Delay::CalleeHangs => 1 + self.author.random.below(3),
            Delay::SlowInSum | Delay::SlowDisk => self.author.random.below(3),
        };
        let mut running = vec![key];
        for _ in 0..depth {
            running.push(self.author.key_except(&running));
        }

        let other = self.author.key_except(&running);
        let step = match delay {
            Delay::CalleeHangs | Delay::OuterHangs => Hang,
            Delay::SlowInSum => Dawdle(other, self.author.message([Store, Nap])),
            // No cache has an actor that does not exist.
            Delay::SlowDisk => Read("missing"),
        };

        let mut script = self.between_changes(step, other);
        for callee in running[1..].iter().rev() {
            let invocation = self.author.random.pick(&[Invoke, Try, CatchUnwind]);
            script = self.between_changes(invocation(callee, script), other);
        }
        script
    }

    fn between_changes(&mut self, step: Step, other: Key) -> ScriptId {
        let change = Invoke(other, self.author.message([Store, Publish(0)]));
        let mut steps = vec![change; self.author.random.below(3) as usize];
        steps.extend([Store, step]);
        steps.extend(self.author.one_in(2).then_some(change));
        self.author.transaction(steps)
    }

    /// Returns the script of the call that leads to `script`. The origins take turns, so four seeds cover all.
    fn draw_origin(&mut self, key: Key, script: ScriptId, turn: u64) -> ScriptId {
        let step = match turn % 4 {
            0 => return script,
            1 => SetTimer { name: "one", millis: 1, script },
            2 => Effect(script),
            _ => Ask { to: key, question: script, then: self.author.message([Store]) },
        };
        self.author.message([step])
    }
}
