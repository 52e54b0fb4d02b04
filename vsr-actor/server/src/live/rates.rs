//! Throughput and latency of the last minutes, from the same histogram that Prometheus reads.

use super::update::Second;
use std::{collections::VecDeque, mem, time::Duration};

/// Ten minutes.
const SECONDS_MAX: usize = 600;
/// The histogram of request latency, from arrival at a replica to the reply.
const HISTOGRAM: &str = "vsr_request_duration_seconds_bucket{";

#[derive(Debug, Default)]
pub(super) struct Rates {
    seconds: VecDeque<Second>,
    /// The number of older samples that were discarded.
    before: usize,
    /// The commit number and the histogram at the previous sample.
    last: (Option<u64>, Buckets),
}

/// Upper bounds in seconds, with cumulative counts. The last bound is infinite.
#[derive(Clone, Debug, Default, PartialEq)]
struct Buckets(Vec<(f64, u64)>);

impl Rates {
    /// Records a sample for the last `elapsed`. `committed` is the group's commit number, if it is known.
    pub(super) fn sample(
        &mut self,
        at: u64,
        elapsed: Duration,
        committed: Option<u64>,
        metrics: &str,
    ) {
        let now = Buckets::read(metrics);
        let (before, last) = mem::replace(&mut self.last, (committed, now.clone()));
        let new = now.without(&last);
        let count = committed.zip(before).map_or(0, |(now, before)| now.saturating_sub(before));
        let writes = (count as f64 / elapsed.as_secs_f64().max(0.001)).round() as u64;
        let [median, p99] =
            [0.5, 0.99].map(|share| new.quantile(share).map(|seconds| seconds * 1000.0));
        if self.seconds.len() == SECONDS_MAX {
            self.seconds.pop_front();
            self.before += 1;
        }
        self.seconds.push_back(Second { at, writes, median, p99 });
    }

    /// Returns the samples after the first `seen`, and the total number so far.
    pub(super) fn since(&self, seen: usize) -> (Vec<Second>, usize) {
        let new = self.seconds.iter().skip(seen.saturating_sub(self.before)).copied();
        (new.collect(), self.before + self.seconds.len())
    }
}

impl Buckets {
    /// Parses the histogram, summed over all replicas of this process.
    fn read(metrics: &str) -> Self {
        let mut all = Self::default();
        for line in metrics.lines().filter_map(|line| line.strip_prefix(HISTOGRAM)) {
            let bound = line
                .split_once("le=\"")
                .and_then(|(_, rest)| rest.split_once('"'))
                .map(|(bound, _)| bound);
            let count = line.rsplit_once(' ').and_then(|(_, count)| count.parse().ok());
            // Rust reads the bound "+Inf", too.
            let (Some(bound), Some(count)) =
                (bound.and_then(|bound| bound.parse::<f64>().ok()), count)
            else {
                continue;
            };
            match all.0.iter_mut().find(|(known, _)| *known == bound) {
                Some((_, sum)) => *sum += count,
                None => all.0.push((bound, count)),
            }
        }
        all.0.sort_by(|(one, _), (other, _)| one.total_cmp(other));
        all
    }

    /// Returns the counts added since `before`.
    fn without(&self, before: &Self) -> Self {
        let known = |bound: f64| {
            before.0.iter().find(|(known, _)| *known == bound).map_or(0, |(_, count)| *count)
        };
        Self(
            self.0
                .iter()
                .map(|(bound, count)| (*bound, count.saturating_sub(known(*bound))))
                .collect(),
        )
    }

    fn count(&self) -> u64 {
        self.0.last().map_or(0, |(_, count)| *count)
    }

    /// Estimates a quantile in seconds. Requests are assumed to be spread evenly within a bucket, so a single
    /// request counts as its middle.
    fn quantile(&self, share: f64) -> Option<f64> {
        let rank = self.count() as f64 * share;
        let place = self.0.iter().position(|(_, count)| *count > 0 && *count as f64 >= rank)?;
        let (bound, count) = self.0[place];
        let (lower, below) = if place == 0 { (0.0, 0) } else { self.0[place - 1] };
        if bound.is_infinite() {
            return Some(lower);
        }
        let place = (rank - below as f64 - 0.5).max(0.0) / (count - below) as f64;
        Some(lower + (bound - lower) * place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn metrics(replicas: &[[u64; 3]]) -> String {
        let mut text = String::from(
            "# TYPE vsr_request_duration_seconds histogram\nvsr_up{replica=\"0\"} 1\n",
        );
        for (id, [fast, slow, all]) in replicas.iter().enumerate() {
            for (bound, count) in [("0.001", fast), ("0.01", slow), ("+Inf", all)] {
                text += &format!(
                    "vsr_request_duration_seconds_bucket{{group=\"0\",replica=\"{id}\",le=\"{bound}\"}} {count}\n"
                );
            }
        }
        text
    }

    #[test]
    fn a_second_is_the_difference_of_two_samples() {
        let mut rates = Rates::default();
        rates.sample(1_000, SECOND, None, &metrics(&[[0, 0, 0]]));
        rates.sample(2_000, SECOND, Some(500), &metrics(&[[50, 100, 100], [0, 100, 100]]));
        rates.sample(4_000, 2 * SECOND, Some(900), &metrics(&[[50, 100, 101], [0, 100, 100]]));
        rates.sample(5_000, SECOND, Some(900), &metrics(&[[50, 100, 101], [0, 100, 100]]));
        let [_, known, busy, idle] = rates.since(0).0[..] else { panic!("there are four") };
        assert_eq!((known.at, known.writes), (2_000, 0), "nobody knows how many there were before");
        // 50 took up to 1 ms, 150 up to 10 ms: half of all is a third of the way through the second bucket.
        assert_eq!(known.median.map(f64::round), Some(4.0));
        assert_eq!(known.p99.map(f64::round), Some(10.0));
        assert_eq!((busy.writes, busy.p99), (200, Some(10.0)), "one took longer than all bounds");
        assert_eq!((idle.writes, idle.p99), (0, None));
    }

    #[test]
    fn the_last_minutes_are_kept() {
        let mut rates = Rates::default();
        for second in 0..SECONDS_MAX as u64 + 5 {
            rates.sample(second * 1000, SECOND, Some(second), "");
        }
        let (kept, count) = rates.since(0);
        assert_eq!((kept.len(), count), (SECONDS_MAX, SECONDS_MAX + 5));
        assert_eq!(rates.since(count - 2).0, kept[SECONDS_MAX - 2..]);
    }
}
