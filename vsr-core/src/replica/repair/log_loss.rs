//! Proves that too many replicas have lost their logs at the same time (rule F11).
//!
//! A recovering replica ignores the response of a peer that has reported, since the current round began,
//! that it is recovering too. A peer that was recovering all along cannot have answered a later round. So if
//! too many peers are recovering to leave enough responses, the replica must wait until one of them has
//! recovered. If that holds for every member of a set at the same moment, none of them can ever recover.
//!
//! That moment is the start of a round. A replica reports that it is recovering only while it waits for
//! responses. If it does so in the rounds before and after, within one boot, it did not recover in between.

use crate::quorum::ReplicaSet;
use alloc::{vec, vec::Vec};

/// The other replicas that are known to be recovering.
#[derive(Clone, Debug, Hash)]
pub(crate) struct RecoveringPeers {
    /// The boot in which each was last seen recovering.
    boots: Vec<Option<u64>>,
    heard_in_round: ReplicaSet,
    /// Their responses in the previous round.
    before: Vec<Option<Report>>,
    /// Their responses in this round.
    now: Vec<Option<Report>>,
    /// The replicas that provably can never recover, and the number of rounds until this one stops.
    verdict: Option<(Vec<usize>, u32)>,
}

/// The response of a replica that is also recovering.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Report {
    pub(crate) boot: u64,
    /// The replicas that it knows to be recovering, each with its boot.
    pub(crate) heard: Vec<(usize, u64)>,
}

/// After finding the proof, a replica keeps running for this many rounds, because the others need its
/// responses for their own proof.
const ROUNDS_FOR_THE_OTHERS: u32 = 2;

impl RecoveringPeers {
    pub(crate) fn new(replicas: usize) -> Self {
        Self {
            boots: vec![None; replicas],
            heard_in_round: ReplicaSet::default(),
            before: vec![None; replicas],
            now: vec![None; replicas],
            verdict: None,
        }
    }

    /// Records that another replica is recovering.
    pub(crate) fn note(&mut self, peer: usize, boot: u64) {
        self.boots[peer] = Some(boot);
        self.heard_in_round.insert(peer);
    }

    /// Records a response in this round from a replica that is also recovering.
    pub(crate) fn report(&mut self, peer: usize, report: Report) {
        self.note(peer, report.boot);
        // Keep the first response of a round, whose contents predate the next round.
        self.now[peer].get_or_insert(report);
    }

    pub(crate) fn heard_in_round(&self, peer: usize) -> bool {
        self.heard_in_round.contains(peer)
    }

    /// Returns the replicas known to be recovering, each with its boot.
    pub(crate) fn heard(&self) -> impl Iterator<Item = (usize, u64)> + '_ {
        self.boots.iter().enumerate().filter_map(|(peer, boot)| Some((peer, (*boot)?)))
    }

    /// Begins a new round. If it is time to stop, returns the replicas that can never recover.
    pub(crate) fn next_round(&mut self) -> Option<Vec<usize>> {
        self.heard_in_round = ReplicaSet::default();
        let replicas = self.now.len();
        self.before = core::mem::replace(&mut self.now, vec![None; replicas]);

        let (lost, rounds) = self.verdict.as_mut()?;
        if *rounds == 0 {
            return Some(core::mem::take(lost));
        }
        *rounds -= 1;
        None
    }

    /// Looks for a set of replicas, including `me`, in which none can collect `needs` responses. Returns its
    /// size when it is first found.
    pub(crate) fn judge(&mut self, me: usize, needs: usize, one_round: bool) -> Option<usize> {
        if self.verdict.is_some() {
            return None;
        }

        let replicas = self.now.len();
        let before = if one_round { &self.now } else { &self.before };
        // A peer counts only if it was recovering in two rounds of one boot, because it may have
        // recovered between two reports otherwise.
        let report = |peer: usize| {
            let before = before[peer].as_ref()?;
            let now = self.now[peer].as_ref()?;
            (before.boot == now.boot).then_some(before)
        };

        let has_heard = |of: usize, peer: usize| {
            of == me
                || peer == me
                || one_round
                || report(of)
                    .zip(report(peer))
                    .is_some_and(|(of, peer_report)| of.heard.contains(&(peer, peer_report.boot)))
        };

        // Drop each replica that could still collect enough responses. It may then recover and
        // answer the others, so repeat until the set is stable.
        let mut lost: Vec<usize> =
            (0..replicas).filter(|of| *of == me || report(*of).is_some()).collect();
        loop {
            let all = lost.clone();
            lost.retain(|of| {
                let heard = all.iter().filter(|peer| *peer != of && has_heard(*of, **peer)).count();
                heard + needs >= replicas
            });
            if lost.len() == all.len() {
                break;
            }
        }

        let count = lost.len();
        (count > 0).then(|| {
            self.verdict = Some((lost, ROUNDS_FOR_THE_OTHERS));
            count
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records one round of reports. Each peer's boot equals its index.
    fn round(peers: &mut RecoveringPeers, reports: &[(usize, &[usize])]) {
        for (peer, heard) in reports {
            let heard = heard.iter().map(|other| (*other, *other as u64)).collect();
            peers.report(*peer, Report { boot: *peer as u64, heard });
        }
    }

    const ALL: &[(usize, &[usize])] = &[(1, &[0, 2]), (2, &[0, 1])];

    #[test]
    fn three_of_five_replicas_recovering_together_for_two_rounds_are_declared_lost() {
        let mut peers = RecoveringPeers::new(5);
        round(&mut peers, ALL);
        assert_eq!(peers.judge(0, 3, false), None, "one round is not one moment");
        assert_eq!(peers.next_round(), None);

        round(&mut peers, ALL);
        assert_eq!(peers.judge(0, 3, false), Some(3));
        assert_eq!(peers.judge(0, 3, false), None, "it is told once");
        assert_eq!(peers.next_round(), None, "the others need its answers");
        assert_eq!(peers.next_round(), None, "the others need its answers");
        assert_eq!(peers.next_round(), Some(vec![0, 1, 2]));
    }

    #[test]
    fn two_of_five_may_recover() {
        let mut peers = RecoveringPeers::new(5);
        for _ in 0..3 {
            round(&mut peers, &[(1, &[0])]);
            assert_eq!(peers.judge(0, 3, false), None);
            assert_eq!(peers.next_round(), None);
        }
    }

    #[test]
    fn reports_from_different_boots_of_a_peer_do_not_count_as_two_rounds() {
        let mut peers = RecoveringPeers::new(3);
        peers.report(1, Report { boot: 7, heard: vec![(0, 0)] });

        assert_eq!(peers.next_round(), None);
        peers.report(1, Report { boot: 8, heard: vec![(0, 0)] });
        assert_eq!(peers.judge(0, 2, false), None);
    }

    #[test]
    fn a_replica_that_may_still_receive_an_old_response_is_not_declared_lost() {
        let mut peers = RecoveringPeers::new(5);
        // Replica 1 does not know that 2 is recovering, so an earlier response from 2 may still reach it.
        let reports: &[(usize, &[usize])] = &[(1, &[0]), (2, &[0, 1])];

        round(&mut peers, reports);
        peers.next_round();
        round(&mut peers, reports);
        assert_eq!(peers.judge(0, 3, false), None);
    }

    #[test]
    fn a_fourth_recovering_replica_does_not_hide_that_three_are_lost() {
        let mut peers = RecoveringPeers::new(5);
        let reports: &[(usize, &[usize])] = &[(1, &[0, 2]), (2, &[0, 1]), (3, &[0])];

        round(&mut peers, reports);
        peers.next_round();
        round(&mut peers, reports);
        assert_eq!(peers.judge(0, 3, false), Some(3));
    }
}
