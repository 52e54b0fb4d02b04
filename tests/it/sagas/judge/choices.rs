//! Decides what happens in one history. The first option of each choice is plain success, and any other is a *fault*.

use std::fmt::Debug;
use vsr_test_support::Random;

/// The number of a choice, and of the option that is taken there.
pub(super) type Plan = Vec<(usize, usize)>;

#[derive(Default)]
pub(super) struct Choices {
    plan: Plan,
    /// Replaces the plan, and has the most faults that it draws.
    random: Option<(Random, usize)>,
    /// The names of the options of each choice so far.
    offered: Vec<Vec<String>>,
    pub(super) faults: Vec<String>,
    pub(super) circumstances: Vec<String>,
    pub(super) has_deploys: bool,
    /// Whether handlers may panic or refuse cleanly, and the start and the outputs vary.
    pub(super) has_incidents: bool,
    pub(super) has_deletions: bool,
}

impl Choices {
    pub(super) fn planned(plan: Plan) -> Self {
        Self {
            plan,
            has_deploys: true,
            has_incidents: true,
            has_deletions: true,
            ..Self::default()
        }
    }

    pub(super) fn drawn(mut random: Random, has_deploys: bool) -> Self {
        let faults_max = 2 + random.below(10) as usize;
        Self { random: Some((random, faults_max)), has_deploys, ..Self::default() }
    }

    /// Draws only circumstances.
    pub(super) fn faultless(random: Random) -> Self {
        Self { random: Some((random, 0)), ..Self::default() }
    }

    /// Makes room for a few more faults, unless it is faultless. Returns whether it has.
    pub(super) fn renew(&mut self) -> bool {
        let Some((_, faults_max @ 1..)) = &mut self.random else { return false };
        *faults_max = (*faults_max).max(self.faults.len() + 3);
        true
    }

    pub(super) fn pick<T: Copy + Debug>(&mut self, subject: &str, options: &[T]) -> T {
        let number = self.offered.len();
        self.offered.push(options.iter().map(|option| format!("{option:?}")).collect());

        let mut index = self
            .plan
            .iter()
            .find(|(at, _)| *at == number)
            .map_or(0, |(_, index)| *index % options.len());
        if let Some((random, faults_max)) = &mut self.random
            && self.faults.len() < *faults_max
            && random.below(4) == 0
        {
            index = random.below(options.len() as u64) as usize;
        }

        if index > 0 {
            self.faults.push(format!("{subject}: {:?}", options[index]));
        }
        options[index]
    }

    /// Like `pick`, for a circumstance that is no rarer than its absence. It does not use up the faults of a seed.
    pub(super) fn pick_evenly<T: Copy + Debug>(&mut self, subject: &str, options: &[T]) -> T {
        let Some((random, _)) = &mut self.random else { return self.pick(subject, options) };
        let option = random.pick(options);
        self.circumstances.push(format!("{subject}: {option:?}"));
        option
    }

    pub(super) fn count(&self) -> usize {
        self.offered.len()
    }

    /// Returns the plans that have one more fault behind the last of this one. `only` limits them by name, unless it is empty.
    pub(super) fn successors(&self, only: &[&str]) -> Vec<Plan> {
        let first = self.plan.last().map_or(0, |(at, _)| at + 1);
        let mut plans = Vec::new();
        for (at, options) in self.offered.iter().enumerate().skip(first) {
            let wanted = (1..options.len())
                .filter(|index| only.is_empty() || only.contains(&options[*index].as_str()));
            plans.extend(wanted.map(|index| [&self.plan[..], &[(at, index)]].concat()));
        }
        plans
    }
}
