use super::{
    frame::{Frame, Receipt},
    receiver::Receiver,
    sender::{Sender, Subject},
    window::Window,
};
use crate::{
    id::*,
    message::{Body, Digest, Message},
    rng::Rng,
};
use alloc::{format, vec, vec::Vec};
use core::{iter, time::Duration};

const SEGMENT_BYTES: u64 = 64;
const NOW: Time = Time(1);

fn sender() -> Sender<()> {
    Sender::new(7, Window::new(SEGMENT_BYTES, u64::MAX, Duration::from_millis(500)))
}

fn signed(body: Body) -> Message {
    Message {
        cluster: ClusterId(1),
        group: GroupId(2),
        epoch: EpochNumber(0),
        view: ViewNumber(3),
        from: ReplicaId(4),
        incarnation: Incarnation(5),
        body,
    }
}

fn message(length: u64) -> Message {
    signed(Body::Digests(vec![
        Digest { op: OpNumber(length), replies: 0, state: None };
        length as usize
    ]))
}

fn segments(sender: &mut Sender<()>) -> Vec<Frame> {
    iter::from_fn(|| sender.next_segment(NOW, ())).collect()
}

fn receive(receiver: &mut Receiver, frame: Frame) -> Vec<Message> {
    let decoded = Message::decode(signed(frame.into_body()).encode()).unwrap();
    match Frame::of(&decoded).unwrap() {
        Frame::Mark(mark) => receiver.on_mark(mark),
        Frame::Segment(mark, segment) => {
            receiver.on_mark(mark);
            receiver.on_segment(segment);
        }
        other => panic!("a sender has sent {other:?}"),
    }
    iter::from_fn(|| receiver.next_message(usize::MAX)).collect()
}

/// A stream over a network that loses, copies and reorders frames.
struct Link {
    rng: Rng,
    sender: Sender<()>,
    receiver: Receiver,
    network: Vec<Frame>,
    arrived: Vec<Message>,
}

impl Link {
    fn new(seed: u64) -> Self {
        Self {
            rng: Rng::new(seed),
            sender: sender(),
            receiver: Receiver::default(),
            network: Vec::new(),
            arrived: Vec::new(),
        }
    }

    /// Moves one frame, or loses or copies it.
    fn step(&mut self) {
        if self.network.is_empty() {
            self.network.push(Frame::Mark(self.sender.mark(NOW, ())));
        }

        let frame = self.network.remove(self.rng.next() as usize % self.network.len().min(8));
        match (self.rng.next() % 10, frame) {
            (0, _) => {}
            (1, frame) => self.network.extend([frame.clone(), frame]),
            (_, Frame::Receipt(receipt)) => _ = self.sender.on_receipt(NOW, &receipt),
            (_, frame) => self.arrived.extend(receive(&mut self.receiver, frame)),
        }
        self.network.extend(self.receiver.take_receipt().map(Frame::Receipt));
    }
}

#[test]
fn messages_arrive_once_and_in_order_despite_loss_copies_and_reordering() {
    for seed in 0..200 {
        let mut link = Link::new(seed);
        let sent: Vec<_> = (0..20).map(|_| message(link.rng.next() % 50)).collect();
        sent.iter().for_each(|message| link.sender.push(message.clone()));

        for _ in 0..100_000 {
            link.network.extend(segments(&mut link.sender));
            link.step();
            if link.sender.is_drained() {
                break;
            }
        }
        assert_eq!(link.arrived, sent, "seed {seed}");
    }
}

const OLD: ViewNumber = ViewNumber(2);

fn is_obsolete(subject: Subject) -> bool {
    subject.view == OLD
}

#[test]
fn an_obsolete_message_behind_a_current_one_is_not_sent_again() {
    let mut sender = sender();
    sender.push(message(0));
    let current = segments(&mut sender).len();
    sender.push(Message { view: OLD, ..message(0) });
    assert!(!segments(&mut sender).is_empty());

    // Only a mark arrives, so its receipt shows that both messages are lost.
    let mut receiver = Receiver::default();
    receive(&mut receiver, Frame::Mark(sender.mark(NOW, ())));
    sender.on_receipt(NOW, &receiver.take_receipt().unwrap()).unwrap();

    assert!(!sender.abandon(is_obsolete));
    assert_eq!(segments(&mut sender).len(), current);
}

#[test]
fn obsolete_messages_hold_up_no_others() {
    let is_current = |message: &&Message| message.view != OLD;

    for seed in 0..200 {
        let mut link = Link::new(seed);
        let mut sent = Vec::new();
        for _ in 0..20 {
            let is_old = link.rng.next().is_multiple_of(2);
            let length = link.rng.next() % 50;
            let next =
                if is_old { Message { view: OLD, ..message(length) } } else { message(length) };
            link.sender.push(next.clone());
            sent.push(next);
        }

        for _ in 0..link.rng.next() % 100 {
            link.network.extend(segments(&mut link.sender));
            link.step();
        }

        for _ in 0..100_000 {
            if link.sender.abandon(is_obsolete) {
                link.network.push(Frame::Mark(link.sender.mark(NOW, ())));
            }
            link.sender.skip_while(is_obsolete);
            if let Some(frame) = link.sender.next_segment(NOW, ()) {
                link.network.push(frame);
            } else if link.sender.is_drained() {
                break;
            } else {
                link.step();
            }
        }

        assert!(link.sender.is_drained(), "seed {seed}");
        assert_eq!(link.sender.open_bytes(), 0, "seed {seed}");
        assert!(
            link.arrived.iter().filter(is_current).eq(sent.iter().filter(is_current)),
            "seed {seed}"
        );
    }
}

#[test]
fn only_the_lost_segment_is_sent_again() {
    let mut sender = sender();
    let mut receiver = Receiver::default();
    sender.push(message(100));
    for frame in segments(&mut sender).into_iter().skip(1) {
        receive(&mut receiver, frame);
    }

    sender.on_receipt(NOW, &receiver.take_receipt().unwrap()).unwrap();
    segments(&mut sender);
    assert_eq!(sender.resent_bytes, SEGMENT_BYTES);
}

#[test]
fn a_stale_or_malformed_receipt_changes_nothing() {
    let mut sender = sender();
    sender.push(message(100));
    segments(&mut sender);
    let valid = Receipt { stream: 7, stamp: 2, next: 2, ..Receipt::default() };
    assert!(sender.on_receipt(NOW, &valid).is_some());

    let before = format!("{sender:?}");
    for receipt in [
        Receipt { stamp: 1, next: 0, ..valid.clone() },
        Receipt { stream: 8, stamp: 4, next: 4, ..valid.clone() },
        Receipt { stamp: u64::MAX, ..valid.clone() },
        Receipt { stamp: 4, next: u64::MAX, ..valid.clone() },
    ] {
        assert!(sender.on_receipt(NOW, &receipt).is_none(), "{receipt:?}");
        assert_eq!(format!("{sender:?}"), before);
    }
}

#[test]
fn a_restarted_receiver_refuses_the_rest_of_a_message() {
    let mut sender = sender();
    sender.push(message(1000));

    for is_restarted in [false, true] {
        let mut receiver = Receiver::default();
        for frame in segments(&mut sender) {
            receive(&mut receiver, frame);
        }
        let receipted = sender.on_receipt(NOW, &receiver.take_receipt().unwrap()).unwrap();
        assert_eq!(receipted.has_refused, is_restarted);
    }
}

#[test]
fn a_dead_peer_gets_one_window_and_takes_bounded_memory() {
    let mut sender = sender();
    sender.push(message(100));
    assert_eq!(segments(&mut sender).len(), 4);

    let sizes = [(); 2].map(|()| {
        for _ in 0..20_000 {
            sender.mark(NOW, ());
            assert!(segments(&mut sender).is_empty());
        }
        format!("{sender:?}").len()
    });
    assert_eq!(sizes[0], sizes[1]);
}

#[test]
fn the_frames_of_format_1_keep_their_bytes() {
    use super::frame::{LogEnd, Mark, Segment};

    let mark = Mark { stream: 11, stamp: 12, floor: 13 };
    let segment = Segment {
        number: 14,
        bytes: bytes::Bytes::from_static(b"part").into(),
        ..Segment::default()
    };
    let log_end = Some(LogEnd { view: ViewNumber(3), op: OpNumber(15), hash: Hash(16) });
    let frames = [
        Frame::Mark(mark),
        Frame::Segment(mark, Segment { is_first: true, is_answer: true, ..segment.clone() }),
        Frame::Segment(mark, Segment { is_last: true, is_answer: true, ..segment.clone() }),
        Frame::Segment(mark, Segment { is_chunk: true, ..segment }),
        Frame::Receipt(Receipt {
            stream: 11,
            stamp: 12,
            next: 13,
            refused: Some(9),
            requests: 17,
            dropped_requests: 18,
            log_end,
            arrived: vec![false, true],
        }),
        Frame::Invitation,
    ];

    let written = frames.map(|frame| {
        let bytes = signed(frame.clone().into_body()).encode();
        assert_eq!(Frame::of(&Message::decode(bytes.clone()).unwrap()), Some(frame));
        crate::run::to_hex(&bytes)
    });
    assert_eq!(written[..], include_str!("frames_v1.txt").lines().collect::<Vec<_>>());
}
