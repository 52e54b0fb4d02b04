//! Tests that requests admitted or committed in a batch have the same effect as one at a time.

use crate::{
    ClientId, Config, Effect, Entry, Head, Input, Limits, Now, OpNumber, Origin, Replica,
    ReplicaId, ReplicatedLimits, Request, RequestNumber, Restored, Run, SessionId, TraceContext,
    replica::Mode,
    rng::Rng,
    session::{Begin, Sessions},
};
use alloc::{format, sync::Arc, vec, vec::Vec};
use bytes::Bytes;

const WINDOW: u32 = 6;

/// Draws up to a dozen requests, most of which follow the previous one in their session. The third
/// session is not registered.
fn draw(rng: &mut Rng, sessions: &Sessions) -> Vec<Origin> {
    let ids = [0, 1, 2].map(|slot| SessionId { slot, number: OpNumber(u64::from(slot) + 1) });
    let mut last = ids.map(|id| sessions.last(id).map_or(0, |request| request.0));
    let mut of = 0;
    let count = rng.next() % 12;

    let mut below = |bound: u64| rng.next() % bound;
    let one = |_| {
        if below(5) == 0 {
            of = below(3) as usize;
        }
        let request = if below(8) == 0 {
            (last[of] + below(5)).saturating_sub(1)
        } else {
            last[of] += 1;
            last[of]
        };
        let acked_below = match below(8) {
            0 => (request + 1).saturating_sub(below(10)),
            _ => request.saturating_sub(below(WINDOW.into())),
        };
        let [request, acked_below] = [request, acked_below].map(RequestNumber);
        Origin::Request { session: ids[of], request, acked_below, checksum: below(3) }
    };

    (0..count).map(one).collect()
}

fn draw_run(rng: &mut Rng, sessions: &Sessions) -> Option<Run> {
    let heads = draw(rng, sessions).into_iter().map(|origin| Head { origin, end: 0 });
    Run::from_parts(heads.collect(), Bytes::new())
}

/// Ends turns of a group of one until everything is applied. Returns the committed entries.
fn settle(replica: &mut Replica) -> Vec<Entry> {
    let mut entries = Vec::new();
    for _ in 0..16 {
        let mut effects = Vec::new();
        replica.end_turn(Now::default(), &mut effects);
        for effect in effects {
            if let Effect::Commit { entry, range } = effect {
                let replies: Vec<_> = range.clone().map(|index| entry.operation(index)).collect();
                let mut one_by_one = replica.clone();
                range
                    .clone()
                    .zip(&replies)
                    .for_each(|(index, reply)| one_by_one.applied(entry.op(index), reply));
                let ends: Vec<_> =
                    (1..=replies.len()).map(|count| replies[..count].concat().len()).collect();
                replica.applied_packed(entry.op(range.start), &replies.concat(), &ends);
                assert_eq!(replica.sessions(), one_by_one.sessions());
                entries.push(entry);
            }
        }
    }
    entries
}

/// A group of one with small limits and two sessions.
fn start(adjust: impl FnOnce(&mut Limits)) -> Replica {
    let mut config = Config::new(ReplicaId(0), vec![ReplicaId(0)]);
    config.replicated.window = WINDOW;
    let limits = &mut config.limits;
    limits.queue_ops_max = 7;
    limits.queue_bytes_max = 64;
    limits.operation_bytes_max = 18;
    adjust(limits);

    let mut replica = Replica::start(Now::default(), config, Restored::default(), &mut Vec::new())
        .expect("it is new");
    replica.set_writes_at_once(true);
    settle(&mut replica);

    let register =
        |client| Request::new(Origin::Register { client: ClientId(client) }, Vec::new().into());
    replica.step_requests(Now::default(), &[register(1), register(2)], &mut Vec::new());
    replica
}

#[test]
#[expect(deprecated, reason = "tests the deprecated adapters")]
fn step_run_commits_the_requests_of_a_batch() {
    let mut replica = start(|_| {});
    settle(&mut replica);

    let session = SessionId { slot: 0, number: OpNumber(1) };
    let acked_below = RequestNumber(1);
    let mut batch = crate::Batch::new(session, RequestNumber(1), acked_below, 2);
    batch.push(11, 3);
    batch.push(12, 7);
    let run = Run::from_batch(batch, "onemore".into()).expect("the ends divide the body");
    replica.step_run(Now::default(), run, &mut Vec::new());

    let expected = [(1, 11, "one"), (2, 12, "more")].map(|(number, checksum, operation)| {
        let origin =
            Origin::Request { session, request: RequestNumber(number), acked_below, checksum };
        Request::new(origin, operation.into())
    });
    let entries = settle(&mut replica);
    assert_eq!(
        entries.iter().flat_map(|entry| entry.run().requests()).collect::<Vec<_>>(),
        expected
    );
}

#[test]
fn the_fast_path_proposes_the_same_entries_as_single_requests() {
    let now = Now::default();
    let mut fast = 0;
    for seed in 0..2000 {
        let mut rng = Rng::new(seed);
        let mut replica = start(|limits| match seed % 5 {
            0 => limits.entry_ops_max = 2,
            1 => limits.entry_bytes_max = 20,
            2 => (limits.entry_ops_max, limits.pipeline_ops_max) = (2, 3),
            3 => (limits.entry_bytes_max, limits.pipeline_bytes_max) = (20, 30),
            _ => {}
        });
        settle(&mut replica);

        let mut one_by_one = replica.clone();
        let mut expected = Vec::new();
        let mut effects = Vec::new();
        let requests: Vec<_> = draw(&mut rng, replica.sessions())
            .into_iter()
            .map(|origin| Request {
                trace: TraceContext::new(rng.next().is_multiple_of(30).into(), 7, 1).map(Arc::new),
                ..Request::new(origin, vec![rng.next() as u8; 1 + rng.next() as usize % 19].into())
            })
            .collect();

        for requests in requests.chunks(1 + rng.next() as usize % 5) {
            requests.iter().for_each(|request| {
                one_by_one.step(now, Input::Request(request.clone()), &mut expected)
            });
            replica.step_requests(now, requests, &mut effects);
            assert_eq!(replica.room(), one_by_one.room(), "seed {seed}");
            if rng.next().is_multiple_of(2) {
                if let Mode::Primary(primary) = &replica.mode {
                    fast += usize::from(
                        primary.queue.has_admitted() && primary.queue.ready().count() == 0,
                    );
                }
                assert_eq!(settle(&mut replica), settle(&mut one_by_one), "seed {seed}");
            }
        }

        assert_eq!(settle(&mut replica), settle(&mut one_by_one), "seed {seed}");
        assert_eq!(
            format!("{effects:?} {replica:?}"),
            format!("{expected:?} {one_by_one:?}"),
            "seed {seed}"
        );
    }

    assert!(fast > 300, "too few proposals took the fast path: {fast}");
}

#[test]
fn requests_are_admitted_together_as_one_by_one() {
    let now = Now::default();
    let mut applied = 0;
    for seed in 0..100 {
        let mut rng = Rng::new(seed);
        let mut replica = start(|_| {});
        for round in 0..9 {
            if !rng.next().is_multiple_of(4) {
                settle(&mut replica);
            }
            if let (8, Mode::Primary(primary)) = (round, &mut replica.mode) {
                // A primary that has stepped down admits nothing.
                primary.abdicated = true;
            }

            let origins = draw(&mut rng, replica.sessions()).into_iter();
            let requests: Vec<_> = origins
                .map(|origin| {
                    Request::new(origin, vec![rng.next() as u8; rng.next() as usize % 20].into())
                })
                .collect();

            let mut one_by_one = replica.clone();
            let mut expected = Vec::new();
            let mut effects = Vec::new();
            requests.iter().for_each(|request| {
                one_by_one.step(now, Input::Request(request.clone()), &mut expected)
            });
            replica.step_requests(now, &requests, &mut effects);
            if let Mode::Primary(primary) = &mut replica.mode {
                // Only `step_requests` keeps requests as a run.
                primary.queue.unpack();
            }

            assert_eq!(
                format!("{effects:?} {replica:?}"),
                format!("{expected:?} {one_by_one:?}"),
                "seed {seed}, round {round}"
            );
        }
        applied += replica.status().applied.0;
    }

    assert!(applied > 1000, "too few were admitted: {applied}");
}

#[test]
fn requests_are_committed_together_as_one_by_one() {
    let mut rng = Rng::new(1);
    let limits = ReplicatedLimits {
        window: WINDOW,
        session_reply_bytes_max: 60,
        ..ReplicatedLimits::default()
    };
    let mut together = Sessions::new(limits);
    together.register(ClientId(1), OpNumber(1));
    together.register(ClientId(2), OpNumber(2));
    let mut one_by_one = together.clone();
    let mut op = OpNumber(3);
    let mut finished = 0;

    for _ in 0..2000 {
        let Some(run) = draw_run(&mut rng, &together) else { continue };
        let heads = run.heads();
        let count = together.begin_consecutive(&run, 0..run.len(), op);
        let mut begun = Vec::new();
        for head in &heads[..count] {
            let Origin::Request { session, request, acked_below, checksum } = head.origin else {
                unreachable!()
            };
            assert_eq!(
                one_by_one.begin(session, request, acked_below, checksum, op),
                Begin::Execute
            );
            begun.push((session, request));
            op = op.next();
        }
        assert_eq!(together, one_by_one, "{heads:?}");

        let replies: Vec<_> = (0..count)
            .map(|at| vec![at as u8; [0, 1, 3, 3, 4, 8, 23, 61][rng.next() as usize % 8]])
            .collect();
        let ends: Vec<_> = (1..=count.min(rng.next() as usize % 12))
            .map(|at| replies[..at].concat().len())
            .collect();
        let stored = ends.last().is_some_and(|end| {
            together.finish_consecutive(&run, 0, &replies.concat()[..*end], &ends)
        });
        let taken = if stored { ends.len() } else { 0 };
        finished += taken;

        for (at, ((session, request), reply)) in begun.into_iter().zip(&replies).enumerate() {
            if at >= taken {
                together.finish(session, request, reply);
            }
            one_by_one.finish(session, request, reply);
        }
        assert_eq!(together, one_by_one, "{heads:?}");
    }

    assert!(finished > 500, "too few were finished together: {finished}");
    assert!(op.0 > 3000, "too few were committed together: {op}");
}
