//! Assertions on the bytes that a RESP connection receives. The unit tests of `server` include this file too.
#![allow(dead_code, reason = "the unit tests and the integration tests each use a part")]

#[path = "../../../tests/src/resp_client.rs"]
mod resp_client;

use resp_client::{Connection, encode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// A client that panics on I/O errors and unexpected replies.
pub(super) struct Peer(Connection);

impl Peer {
    pub(super) async fn connect(port: u16) -> Self {
        Self(Connection::open(([127, 0, 0, 1], port).into()).await.expect("a listening server"))
    }

    pub(super) async fn send(&mut self, bytes: &str) {
        self.0.0.write_all(bytes.as_bytes()).await.expect("an open connection");
    }

    pub(super) async fn expect(&mut self, expected: &str) {
        let mut got = vec![0; expected.len()];
        let mut length = 0;
        while length < got.len() {
            match self.0.0.read(&mut got[length..]).await {
                Ok(count) if count > 0 => length += count,
                _ => break,
            }
            let same = got[..length] == expected.as_bytes()[..length];
            assert!(
                same,
                "got {}\nnot {}",
                got[..length].escape_ascii(),
                expected.escape_default()
            );
        }
        assert_eq!(length, expected.len(), "ended after {}", got[..length].escape_ascii());
    }

    pub(super) async fn exchange(&mut self, request: &str, reply: &str) {
        self.send(&format!("{request}\r\n")).await;
        self.expect(&format!("{reply}\r\n")).await;
    }

    pub(super) async fn take(&mut self, length: usize) -> String {
        let mut bytes = vec![0; length];
        self.0.0.read_exact(&mut bytes).await.expect("as many bytes");
        String::from_utf8(bytes).expect("text")
    }

    /// Reads the rest of the current line.
    pub(super) async fn line(&mut self) -> String {
        self.0.line().await.expect("a whole line")
    }

    /// Sends an inline command and returns the first line of its reply.
    pub(super) async fn ask(&mut self, request: &str) -> String {
        self.send(&format!("{request}\r\n")).await;
        self.line().await
    }

    pub(super) async fn skip_to(&mut self, mark: &str) {
        let mut seen = Vec::new();
        while !seen.ends_with(mark.as_bytes()) {
            seen.push(self.0.0.read_u8().await.expect("the mark before the end"));
        }
    }

    pub(super) async fn expect_end(&mut self) {
        let mut rest = Vec::new();
        self.0.0.read_to_end(&mut rest).await.expect("an orderly end");
        assert!(rest.is_empty(), "then came {}", rest.escape_ascii());
    }

    /// Sends `bytes` repeatedly without reading, until the server closes the connection.
    pub(super) async fn send_until_closed(&mut self, bytes: &str) {
        while self.0.0.write_all(bytes.as_bytes()).await.is_ok() {}
    }

    /// Sends requests while it reads, and returns all their replies.
    pub(super) async fn replies(&mut self, requests: &str) -> String {
        const END: &[u8] = b"$7\r\nthe-end\r\n";
        let (mut read, mut write) = tokio::io::split(&mut self.0.0);
        let requests = format!("{requests}ECHO the-end\r\n");
        let mut replies = Vec::new();
        let (sent, ()) = tokio::join!(write.write_all(requests.as_bytes()), async {
            while !replies.ends_with(END) {
                assert_ne!(
                    read.read_buf(&mut replies).await.expect("an open connection"),
                    0,
                    "closed"
                );
            }
        });
        sent.expect("an open connection");
        replies.truncate(replies.len() - END.len());
        String::from_utf8(replies).expect("text")
    }

    pub(super) fn has_input(&self) -> bool {
        let mut byte = [std::mem::MaybeUninit::uninit()];
        !self.0.0.buffer().is_empty()
            || socket2::SockRef::from(self.0.0.get_ref()).peek(&mut byte).is_ok()
    }

    /// Discards replies until the server closes or resets the connection.
    pub(super) async fn wait_until_closed(&mut self) {
        while self.0.0.read(&mut [0; 4096]).await.is_ok_and(|count| count > 0) {}
    }

    pub(super) async fn close_sending(&mut self) {
        self.0.0.shutdown().await.expect("an open connection");
    }

    pub(super) async fn answers_ping(&mut self) -> bool {
        let mut reply = [0];
        let sent = self.0.0.write_all(b"PING\r\n").await.is_ok();
        sent && matches!(self.0.0.read(&mut reply).await, Ok(1)) && reply == *b"+"
    }
}

/// Encodes a request.
pub(super) fn request(words: &[&str]) -> String {
    let mut bytes = Vec::new();
    encode(&mut bytes, words);
    String::from_utf8(bytes).expect("text")
}
