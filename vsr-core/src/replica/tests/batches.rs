//! Requests that are admitted or committed together come to the same as one by one.

use crate::{
    ClientId, Config, Effect, Input, Now, OpNumber, Origin, Replica, ReplicaId, ReplicatedLimits, Request,
    RequestNumber, Restored, SessionId,
    replica::Mode,
    rng::Rng,
    run::Head,
    session::{Begin, Sessions},
};
use alloc::{format, vec, vec::Vec};

const WINDOW: u32 = 6;

/// Up to a dozen requests, most of which follow the one before in its session. The third session is not registered.
fn draw(rng: &mut Rng, sessions: &Sessions) -> Vec<Origin> {
    let ids = [0, 1, 2].map(|slot| SessionId { slot, number: OpNumber(u64::from(slot) + 1) });
    let mut last = ids.map(|id| sessions.last(id).map_or(0, |it| it.0));
    let (mut of, count) = (0, rng.next() % 12);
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

/// Ends turns of a group of one until all is applied.
fn settle(replica: &mut Replica) {
    for _ in 0..4 {
        let mut effects = Vec::new();
        replica.end_turn(Now::default(), &mut effects);
        for effect in effects {
            if let Effect::Commit { entry, range } = effect {
                range.for_each(|index| replica.applied(entry.op(index), &entry.operation(index)));
            }
        }
    }
}

#[test]
fn requests_are_admitted_together_as_one_by_one() {
    let (now, mut applied) = (Now::default(), 0);
    for seed in 0..100 {
        let mut rng = Rng::new(seed);
        let mut config = Config::new(ReplicaId(0), vec![ReplicaId(0)]);
        config.replicated.window = WINDOW;
        let limits = &mut config.limits;
        (limits.queue_ops_max, limits.queue_bytes_max, limits.operation_bytes_max) = (7, 64, 18);
        let mut replica =
            Replica::start(now, config, Restored::default(), &mut Vec::new()).expect("it is new");
        replica.set_writes_at_once(true);
        settle(&mut replica);
        let register =
            |client| Request::new(Origin::Register { client: ClientId(client) }, Vec::new().into());
        replica.step_requests(now, &[register(1), register(2)], &mut Vec::new());
        for round in 0..9 {
            if !rng.next().is_multiple_of(4) {
                settle(&mut replica);
            }
            if let (8, Mode::Primary(primary)) = (round, &mut replica.mode) {
                // It admits nothing any more.
                primary.abdicated = true;
            }
            let origins = draw(&mut rng, replica.sessions()).into_iter();
            let requests: Vec<_> = origins
                .map(|it| Request::new(it, vec![rng.next() as u8; rng.next() as usize % 20].into()))
                .collect();
            let (mut one_by_one, mut expected, mut effects) = (replica.clone(), Vec::new(), Vec::new());
            requests.iter().for_each(|it| one_by_one.step(now, Input::Request(it.clone()), &mut expected));
            replica.step_requests(now, &requests, &mut effects);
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
    let limits =
        ReplicatedLimits { window: WINDOW, session_reply_bytes_max: 60, ..ReplicatedLimits::default() };
    let mut together = Sessions::new(limits);
    together.register(ClientId(1), OpNumber(1));
    together.register(ClientId(2), OpNumber(2));
    let (mut one_by_one, mut op) = (together.clone(), OpNumber(3));
    for _ in 0..2000 {
        let heads: Vec<_> =
            draw(&mut rng, &together).into_iter().map(|origin| Head { origin, end: 0 }).collect();
        let count = together.begin_consecutive(&heads, op);
        let mut begun = Vec::new();
        for head in &heads[..count] {
            let Origin::Request { session, request, acked_below, checksum } = head.origin else {
                unreachable!()
            };
            assert_eq!(one_by_one.begin(session, request, acked_below, checksum, op), Begin::Execute);
            begun.push((session, request));
            op = op.next();
        }
        assert_eq!(together, one_by_one, "{heads:?}");
        for (session, request) in begun {
            let reply = vec![7; [0, 3, 8, 30, 61][rng.next() as usize % 5]];
            together.finish(session, request, &reply);
            one_by_one.finish(session, request, &reply);
        }
    }
    assert!(op.0 > 3000, "too few were committed together: {op}");
}
