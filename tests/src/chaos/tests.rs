//! Tests of the history checks and of the RESP client.

use super::{
    history::{Account, Event, account, problems},
    model::{Act, Key, Kind, Observed, Operation},
};
use crate::resp_client::{Connection, Reply};
use std::{collections::BTreeMap, io};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use vsr_actor::linearizability::CallOutcome;

fn key(kind: Kind) -> Key {
    Key { kind, number: 0 }
}

fn done(kind: Kind, act: Act, times: (u64, u64), reply: Observed) -> Event {
    let op = Operation { key: key(kind), act };
    Event { op, invoked: times.0, outcome: CallOutcome::Returned { at: times.1, reply } }
}

fn unknown(event: Event) -> Event {
    Event { outcome: CallOutcome::Unknown, ..event }
}

fn write(times: (u64, u64), value: u64) -> Event {
    done(Kind::Register, Act::Write(value), times, Observed::Written)
}

fn read(times: (u64, u64), value: Option<u64>) -> Event {
    done(Kind::Register, Act::Read, times, Observed::Value(value))
}

#[test]
fn a_lost_write_and_a_stale_read_are_found() {
    assert_eq!(problems(&[write((0, 1), 1), read((2, 3), Some(1))]), [""; 0]);
    assert_eq!(problems(&[unknown(write((0, 1), 1)), read((2, 3), None)]), [""; 0]);
    let lost = problems(&[write((0, 1), 1), read((2, 3), None)]);
    assert!(lost[0].starts_with("Register 0: not linearizable"), "{lost:?}");
    let stale = problems(&[write((0, 1), 1), write((2, 3), 2), read((4, 5), Some(1))]);
    assert!(stale[0].starts_with("Register 0: not linearizable"), "{stale:?}");
}

#[test]
fn an_increment_done_twice_and_a_torn_pair_are_found() {
    let increment =
        |times, number| done(Kind::Counter, Act::Increment, times, Observed::Number(number));
    assert_eq!(problems(&[increment((0, 1), 1), increment((2, 3), 2)]), [""; 0]);
    assert_eq!(problems(&[increment((0, 1), 1), increment((2, 3), 3)]).len(), 1, "twice");
    let torn = done(Kind::Pair, Act::Read, (2, 3), Observed::Both(1, 0));
    let both = done(Kind::Pair, Act::Increment, (0, 5), Observed::Both(1, 1));
    assert_eq!(problems(&[both, torn]).len(), 1);
    let strange =
        done(Kind::Counter, Act::Read, (0, 1), Observed::Unexpected("nonsense".to_owned()));
    assert_eq!(problems(&[strange])[0], "nonsense");
}

#[test]
fn acknowledged_writes_are_counted_against_what_is_there() {
    let append = |token, times| done(Kind::Text, Act::Append(token), times, Observed::Length(8));
    let increment = done(Kind::Counter, Act::Increment, (0, 1), Observed::Number(1));
    let events =
        [append(1, (0, 1)), unknown(append(2, (0, 1))), increment.clone(), unknown(increment)];
    let count = |number: u64, tokens: &[u64]| {
        let numbers = BTreeMap::from([(key(Kind::Counter), number)]);
        account(&events, &numbers, &BTreeMap::from([(key(Kind::Text), tokens.to_vec())]))
    };
    let account = |missing, surplus| Account { acknowledged: 2, missing, surplus };
    assert_eq!(count(1, &[1]), account(0, 0));
    assert_eq!(count(2, &[2, 1]), account(0, 0), "what is unknown may be there");
    assert_eq!(count(0, &[2]), account(2, 0), "lost");
    assert_eq!(count(3, &[1, 1]), account(0, 2), "once too often");
    assert_eq!(count(1, &[1, 7]), account(0, 1), "nobody asked for 7");
}

#[tokio::test]
async fn every_kind_of_reply_is_read_and_an_end_in_the_middle_is_an_error() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let server = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("a client");
        let mut asked = vec![0; b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n".len() * 2];
        stream.read_exact(&mut asked).await.expect("two requests");
        stream
            .write_all(b"*4\r\n+OK\r\n-ERR no\r\n:-7\r\n$-1\r\n$4\r\na\r\nb\r\n+cut")
            .await
            .expect("it reads");
        asked
    });
    let mut connection = Connection::open(address).await.expect("a listener");
    let get = ["GET".to_owned(), "k".to_owned()];
    let replies = connection.ask(&[&get, &get]).await.expect("whole replies");
    let array =
        vec![Reply::Text("OK".into()), Reply::Error("ERR no".into()), Reply::Int(-7), Reply::Nil];
    assert_eq!(replies, [Reply::Array(array), Reply::Bulk(b"a\r\nb".to_vec())]);
    assert_eq!(server.await.expect("no panic"), b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n".repeat(2));
    let error = connection.reply().await.expect_err("it ended in the middle of a line");
    assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
}
