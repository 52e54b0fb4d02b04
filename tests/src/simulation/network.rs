//! The links between replicas, which lose, duplicate, delay and reorder messages, and can be cut.

use super::{Course, Event};
use crate::trace::damage_piece;
use std::fmt;
use vsr_core::Message;

/// A message is delayed by at most this many timeouts.
pub(super) const STRAGGLER_TIMEOUTS: u64 = 8;

#[derive(Clone, Debug)]
pub(super) struct Network {
    cut: Vec<Vec<bool>>,
    /// Tells a heal of an older partition from that of this one.
    pub(super) generation: u64,
}

impl Network {
    pub(super) fn new(replicas: usize) -> Self {
        Self { cut: vec![vec![false; replicas]; replicas], generation: 0 }
    }

    pub(super) fn cut(&mut self, from: usize, to: usize) {
        self.cut[from][to] = true;
    }

    pub(super) fn heal(&mut self) {
        self.cut.iter_mut().flatten().for_each(|cut| *cut = false);
        self.generation += 1;
    }
}

impl fmt::Display for Network {
    /// The links that are cut.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (from, row) in self.cut.iter().enumerate() {
            for (to, _) in row.iter().enumerate().filter(|(_, cut)| **cut) {
                write!(f, " R{from}->R{to}")?;
            }
        }
        Ok(())
    }
}

impl Course {
    /// Most links work one way, or not at all; but one replica reaches a quorum that reaches it. That must be
    /// enough (rule C17).
    pub(super) fn cut_one_way(&mut self) {
        let replicas = self.swarm.replicas;
        let (centre, works) = (self.prng.index(replicas), self.prng.pick(&[0, 200, 500]));
        let mut others: Vec<_> = (0..replicas).filter(|other| *other != centre).collect();
        while others.len() > replicas / 2 {
            others.swap_remove(self.prng.index(others.len()));
        }
        for (from, to) in (0..replicas).flat_map(|from| (0..replicas).map(move |to| (from, to))) {
            let both_ways =
                from == centre && others.contains(&to) || to == centre && others.contains(&from);
            if from != to && !both_ways && !self.prng.chance(works) {
                self.network.cut(from, to);
            }
        }
        let (now, network) = (self.now, &self.network);
        self.world.trace.tell(|| {
            format!(
                "{now}: R{centre} is the only replica with two-way links to a quorum; cut links:{network}"
            )
        });
    }

    pub(super) fn transmit(&mut self, from: usize, to: usize, message: Message) {
        if self.network.cut[from][to] {
            return self.world.undelivered(to, &message, true);
        }
        let swarm = &self.swarm;
        if !self.faults {
            let delay = self.prng.below(swarm.delay_mean + 1);
            self.queue.at(self.now + delay, Event::Deliver { replica: to, message });
            return;
        }
        if self.prng.chance(swarm.drop) {
            return self.world.undelivered(to, &message, true);
        }
        let mut message = message;
        if swarm.damage > 0 && self.prng.chance(swarm.damage) {
            damage_piece(&mut message);
        }
        let copies = 1 + u64::from(self.prng.chance(swarm.duplicate));
        for _ in 0..copies {
            let mut delay = self.prng.delay(swarm.delay_mean);
            if self.prng.chance(swarm.straggler) {
                delay += self.prng.below(swarm.heartbeat_timeout * STRAGGLER_TIMEOUTS);
            }
            self.queue
                .at(self.now + delay, Event::Deliver { replica: to, message: message.clone() });
        }
    }
}
