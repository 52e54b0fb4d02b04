//! Properties of any bytes that a peer may send. The fuzz target `peers` compiles this file too, so it uses
//! only the modules `frame`, `handshake` and `side` of this crate.
//!
//! An input is a role, three chunk sizes that are used in turn, and the stream.

use super::super::{
    frame::{FrameError, Frames, KEEP_ALIVE, READ_BYTES, put},
    handshake::{HandshakeError, Hello, Identity, PeerRefusal, answer, confirm, dial},
    side::Side,
};
use std::{
    io,
    pin::{Pin, pin},
    task::{Context, Poll, Waker},
};
use tokio::io::{AsyncRead, ReadBuf, join};
use vsr_core::{
    Body, ClusterId, EpochNumber, GroupId, Head, Incarnation, Message, Origin, ReplicaId, Run,
    ViewNumber, checksum,
};

const ANSWER: u8 = b'a';
const DIAL: u8 = b'd';
const FRAMES: u8 = b'f';
/// The stream follows a frame of about the size at which a frame is no longer copied.
const FRAMES_AFTER_A_LARGE_ONE: u8 = b'l';

const FRAME_BYTES_MAX: usize = 2 * READ_BYTES;
const DIALLER: ReplicaId = ReplicaId(4);
const LISTENER: ReplicaId = ReplicaId(5);

/// Returns what each side writes in a handshake that succeeds and in one that is refused, and streams of
/// frames.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut frames = KEEP_ALIVE.to_vec();
    [0, 20]
        .into_iter()
        .for_each(|bytes| assert!(put(&request(bytes), FRAME_BYTES_MAX, &mut frames)));
    let mut streams = vec![(FRAMES, frames.clone()), (FRAMES_AFTER_A_LARGE_ONE, frames)];
    let hello = shake(DIAL, &[], &[usize::MAX]).written;
    for address in [None, "127.0.0.1:7400".parse().ok(), "[::1]:7400".parse().ok()] {
        let mut stream = hello.clone();
        now(confirm(&mut stream, 3, address)).expect("writing to memory cannot fail");
        streams.push((ANSWER, stream));
    }
    streams.push((DIAL, shake(ANSWER, &hello, &[usize::MAX]).written));
    streams.push((DIAL, refusal_of_certificate("r6.cluster-1")));
    streams.into_iter().map(|(role, stream)| [&[role, 0, 6, 40], &stream[..]].concat()).collect()
}

/// Returns what a listener writes to a dialler whose certificate has these names.
fn refusal_of_certificate(names: &str) -> Vec<u8> {
    let hello = shake(DIAL, &[], &[usize::MAX]).written;
    let mut connection = join(&hello[..], Vec::new());
    let refusal =
        PeerRefusal::Certificate { cluster: ClusterId(1), id: DIALLER, names: names.into() };
    now(answer(&mut connection, &identity(LISTENER), |_| Err(refusal), &mut None))
        .expect_err("it refuses");
    connection.into_inner().1
}

/// Returns whether the stream has no error. The result must not depend on the chunks in which the stream
/// arrives.
pub(crate) fn check(input: &[u8]) -> bool {
    let Some(([role, sizes @ ..], stream)) = input.split_first_chunk::<4>() else { return false };
    let sizes = sizes.map(|size| usize::from(size) + 1);
    match *role {
        ANSWER | DIAL => check_handshake(*role, stream, &sizes),
        FRAMES => check_frames(&sealed(stream), &sizes),
        FRAMES_AFTER_A_LARGE_ONE => {
            let mut large = Vec::new();
            assert!(put(&request(READ_BYTES - sizes[0]), FRAME_BYTES_MAX, &mut large));
            check_frames(&[large, sealed(stream)].concat(), &sizes.map(|size| size * 257))
        }
        _ => false,
    }
}

fn check_frames(stream: &[u8], sizes: &[usize]) -> bool {
    let (messages, error) = read_frames(stream, &[usize::MAX]);
    assert_eq!(read_frames(stream, sizes), (messages.clone(), error.clone()));
    let mut again = Vec::new();
    messages.iter().for_each(|message| assert!(put(message, FRAME_BYTES_MAX, &mut again)));
    assert_eq!(read_frames(&again, sizes), (messages, None));
    error.is_none()
}

fn read_frames(stream: &[u8], sizes: &[usize]) -> (Vec<Message>, Option<FrameError>) {
    let (mut stream, mut frames) =
        (Chunks { stream, sizes, reads: 0 }, Frames::new(FRAME_BYTES_MAX));
    let mut messages = Vec::new();
    loop {
        match frames.next() {
            Ok(Some(message)) => messages.push(message),
            Ok(None)
                if now(frames.fill(&mut stream)).expect("reading from memory cannot fail") > 0 => {}
            end => return (messages, end.err()),
        }
    }
}

/// Gives every complete frame a valid checksum, so that mutations reach the decoder of messages.
fn sealed(stream: &[u8]) -> Vec<u8> {
    let mut sealed = stream.to_vec();
    let mut rest = &mut sealed[..];
    while let Some((length, after)) = rest.split_first_chunk_mut()
        && let Some((frame, after)) =
            after.split_at_mut_checked(u32::from_le_bytes(*length) as usize)
    {
        if let Some(([_, _, _, _, _, sum @ ..], covered)) = frame.split_first_chunk_mut::<13>() {
            *sum = checksum(covered).to_le_bytes();
        }
        rest = after;
    }
    sealed
}

#[derive(Debug, PartialEq)]
struct Handshake {
    result: Result<Hello, HandshakeError>,
    read: usize,
    written: Vec<u8>,
}

fn check_handshake(role: u8, stream: &[u8], sizes: &[usize]) -> bool {
    let whole = shake(role, stream, &[usize::MAX]);
    assert_eq!(shake(role, stream, sizes), whole);
    match &whole.result {
        // Frames follow the handshake, so it must not consume more bytes than it needs.
        Ok(_) => assert!(shake(role, &stream[..whole.read - 1], sizes).result.is_err()),
        Err(HandshakeError::Refused { by: Side::Here, refusal }) => {
            // The refusal may follow a hello, whose length is in the last two of its first eight bytes.
            let (first, second) = whole.written.split_at(8 + usize::from(whole.written[6]));
            let heard = shake(DIAL, if second.is_empty() { first } else { second }, sizes).result;
            assert_eq!(
                heard,
                Err(HandshakeError::Refused { by: Side::There, refusal: refusal.clone() })
            );
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
    whole.result.is_ok()
}

/// Runs one side of a handshake against what the other side sent.
fn shake(role: u8, stream: &[u8], sizes: &[usize]) -> Handshake {
    let mut connection = join(Chunks { stream, sizes, reads: 0 }, Vec::new());
    let result = if role == DIAL {
        let own = identity(DIALLER);
        now(dial(&mut connection, &own, own.hello(LISTENER, Some(Incarnation(9)), 7)))
    } else {
        let own = identity(LISTENER);
        let reply = |hello: &Hello| Ok(own.hello(hello.from, None, 0));
        now(answer(&mut connection, &own, reply, &mut None)).map(|heard| heard.hello)
    };
    let (unread, written) = connection.into_inner();
    Handshake { result, read: stream.len() - unread.stream.len(), written }
}

fn identity(id: ReplicaId) -> Identity {
    Identity { cluster: ClusterId(1), group: Some(GroupId(2)), id, boot: 3 }
}

fn request(bytes: usize) -> Message {
    let run = Run::from_parts(
        vec![Head { origin: Origin::Tick, end: bytes as u32 }],
        vec![7; bytes].into(),
    );
    Message {
        cluster: ClusterId(1),
        group: GroupId(2),
        epoch: EpochNumber(0),
        view: ViewNumber(3),
        from: DIALLER,
        incarnation: Incarnation(9),
        body: Body::Request(run.expect("the head ends with the body")),
    }
}

/// Returns the output of a future that never waits.
fn now<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("a stream in memory is always ready"),
    }
}

/// A stream that arrives in chunks of the given sizes.
struct Chunks<'a> {
    stream: &'a [u8],
    sizes: &'a [usize],
    reads: usize,
}

impl AsyncRead for Chunks<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let len =
            self.sizes[self.reads % self.sizes.len()].min(self.stream.len()).min(to.remaining());
        let (chunk, rest) = self.stream.split_at(len);
        to.put_slice(chunk);
        (self.stream, self.reads) = (rest, self.reads + 1);
        Poll::Ready(Ok(()))
    }
}

#[test]
fn mutated_streams_give_the_same_result_in_any_chunks() {
    let (seeds, mut random, mut accepted) = (seeds(), 1, 0);
    for seed in seeds.iter().cycle().take(3000) {
        let mut input = seed.clone();
        for _ in 0..2 {
            random = crate::util::random::mix(random);
            input[1 + random as usize % (seed.len() - 1)] = (random >> 32) as u8;
        }
        accepted += usize::from(check(&input));
    }
    // If few are accepted, the checksum hides the decoder.
    assert!((300..2700).contains(&accepted), "{accepted} were accepted");
}

#[test]
fn a_refusal_with_a_long_list_of_names_reaches_the_dialler() {
    for names in ["r6.example.org, ".repeat(40), "€".repeat(100)] {
        let heard = shake(DIAL, &refusal_of_certificate(&names), &[usize::MAX]).result;
        let Err(HandshakeError::Refused {
            refusal: PeerRefusal::Certificate { names: heard, .. },
            ..
        }) = heard
        else {
            panic!("{heard:?}")
        };
        assert!(heard.strip_suffix("...").is_some_and(|start| names.starts_with(start)), "{heard}");
    }
}
