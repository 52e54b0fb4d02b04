//! A blocking client for the processes of a test.

use serde_json::{Value, json};
use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpStream,
};
use vsr_test_support::{PATIENCE, until};

/// Tries to break out of HTML, a URL, a JSON string, a header and an event frame.
pub(crate) const HOSTILE: &str = "<b>\"é/../?&#%0a+\r\n\r\nid: 1\ndata: 💥";

/// Sends a request, and returns the status, the header lines and a reader for the body.
fn start(
    port: u16,
    line: &str,
    headers: &str,
    body: &str,
) -> io::Result<(u16, Vec<String>, BufReader<TcpStream>)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let head = format!("{line}\r\nHost: localhost\r\n{headers}Content-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
    let mut reader = BufReader::new(stream);
    let status =
        read_line(&mut reader)?.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a status");
    let lines = std::iter::repeat_with(|| read_line(&mut reader));
    let headers = lines
        .take_while(|line| !line.as_ref().is_ok_and(String::is_empty))
        .collect::<Result<_, _>>()?;
    Ok((status, headers, reader))
}

pub(crate) fn response_headers(port: u16, path: &str) -> io::Result<Vec<String>> {
    start(port, &format!("GET {path} HTTP/1.1"), "", "").map(|(_, headers, _)| headers)
}

/// Fails at an incomplete line, which a killed process may leave.
fn read_line(reader: &mut impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line)?;
    let line = line.strip_suffix(b"\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(String::from_utf8_lossy(line).trim_end_matches('\r').to_owned())
}

pub(crate) fn send(port: u16, line: &str, headers: &str, body: &str) -> io::Result<(u16, String)> {
    let headers = format!("Connection: close\r\n{headers}");
    let (status, _, mut reader) = start(port, &format!("{line} HTTP/1.1"), &headers, body)?;
    let mut text = String::new();
    reader.read_to_string(&mut text)?;
    Ok((status, text))
}

pub(crate) fn post(port: u16, path: &str, key: &str, body: &Value) -> io::Result<(u16, String)> {
    let headers = format!("Content-Type: application/json\r\nIdempotency-Key: {key}\r\n");
    send(port, &format!("POST /api/{path}"), &headers, &body.to_string())
}

/// Repeats a request while the site is unavailable, as the README advises, and expects it to succeed.
#[track_caller]
pub(crate) fn submit(port: u16, path: &str, key: &str, body: Value) {
    let (status, text) = until(|| match post(port, path, key, &body) {
        Ok(answer) if answer.0 != 503 => Ok(answer),
        other => Err(format!("{path}: {other:?}")),
    });
    assert!(matches!(status, 201 | 202), "{path} {body}: {status} {text}");
}

pub(crate) fn try_get(port: u16, path: &str) -> Result<Value, String> {
    match send(port, &format!("GET {path}"), "", "") {
        Ok((200, text)) => serde_json::from_str(&text).map_err(|error| format!("{path}: {error}")),
        other => Err(format!("{path} at port {port}: {other:?}")),
    }
}

pub(crate) fn get(port: u16, path: &str) -> Value {
    until(|| try_get(port, path))
}

/// Waits until the answer has `expected` at the JSON pointer, and returns the whole answer.
#[track_caller]
pub(crate) fn await_value(
    port: u16,
    path: &str,
    pointer: &str,
    expected: impl Into<Value>,
) -> Value {
    let expected = expected.into();
    until(|| match try_get(port, path)? {
        answer if answer.pointer(pointer) == Some(&expected) => Ok(answer),
        answer => Err(format!("{path}: {pointer} is not {expected} in {answer}")),
    })
}

pub(crate) fn wallet_query(name: &str) -> String {
    format!("?wallet={}", form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>())
}

#[track_caller]
pub(crate) fn await_balance(port: u16, name: &str, cents: u64) {
    await_value(port, &format!("/api/wallet{}", wallet_query(name)), "/cents", cents);
}

/// Tops up an empty wallet, and waits for the money.
pub(crate) fn fund(port: u16, name: &str, cents: u64) {
    submit(port, "top-ups", "fund", json!({ "wallet": name, "cents": cents }));
    await_balance(port, name, cents);
}

/// Sells a lamp from `seller` to `buyer` for 200 cents, and returns the closed auction.
///
/// On a busy machine the bid may come too late, so each further auction lasts longer.
pub(crate) fn sell_lamp([first, second]: [u16; 2]) -> Value {
    for seconds in [2, 8, 32] {
        let id = format!("lamp {seconds}");
        submit(
            first,
            "auctions",
            &id,
            json!({ "title": "Lamp", "seller": "seller", "seconds": seconds }),
        );
        submit(second, "bids", &id, json!({ "auction": id, "wallet": "buyer", "cents": 200 }));
        let closed = until(|| {
            let all = try_get(first, "/api/auctions")?;
            let found = all
                .as_array()
                .expect("a list")
                .iter()
                .find(|it| it["id"] == id)
                .expect("it opened");
            if found["is_open"] == false {
                Ok(found.clone())
            } else {
                Err(format!("{found} stays open"))
            }
        });
        if !closed["best"].is_null() {
            await_balance(second, "seller", 200);
            return closed;
        }
    }
    panic!("no bid was accepted");
}

/// Waits until the mock has received the webhook of this auction `attempts` times, and returns its entry.
pub(crate) fn await_webhook(mock: u16, auction: &Value, attempts: u64) -> Value {
    until(|| {
        let ledger = try_get(mock, "/")?;
        let mut webhooks = ledger["webhooks"].as_object().expect("a map").values();
        let found =
            webhooks.find(|it| it["body"] == *auction && it["attempts"].as_u64() >= Some(attempts));
        found.cloned().ok_or(ledger.to_string())
    })
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Frame {
    pub(crate) name: String,
    pub(crate) id: Option<String>,
    pub(crate) data: Value,
}

/// A stream of server-sent events.
pub(crate) struct Events(BufReader<TcpStream>);

impl Events {
    pub(crate) fn open(port: u16, query: &str, last: Option<&str>) -> io::Result<Self> {
        let header = last.map(|id| format!("Last-Event-ID: {id}\r\n")).unwrap_or_default();
        // With HTTP/1.0, the stream is not split into chunks.
        let (status, _, reader) =
            start(port, &format!("GET /api/events{query} HTTP/1.0"), &header, "")?;
        assert_eq!(status, 200, "a browser would not reconnect");
        Ok(Self(reader))
    }

    pub(crate) fn next(&mut self) -> io::Result<Frame> {
        let mut frame = Frame::default();
        loop {
            let line = read_line(&mut self.0)?;
            match line.split_once(':').map(|(field, value)| (field, value.trim_start())) {
                Some(("event", name)) => frame.name = name.into(),
                Some(("id", id)) => frame.id = Some(id.into()),
                Some(("data", data)) => frame.data = serde_json::from_str(data).expect(&line),
                Some(("retry" | "", _)) => {}
                None if line.is_empty() => return Ok(frame),
                _ => panic!("a stray line in the stream: {line:?}"),
            }
        }
    }

    /// Returns the next frame that has a name.
    pub(crate) fn named(&mut self) -> Frame {
        until(|| match self.next().expect("the stream is open") {
            frame if frame.name.is_empty() => Err("no event arrives".into()),
            frame => Ok(frame),
        })
    }
}
