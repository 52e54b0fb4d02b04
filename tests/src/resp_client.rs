//! A minimal Redis protocol (RESP2) client for tests and benchmarks.
//!
//! Other packages include this file with `#[path]`, so it must depend on `std` and tokio only.

use std::{io, net::SocketAddr};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

/// A reply of the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Text(String),
    Error(String),
    Int(i64),
    Bulk(Vec<u8>),
    Nil,
    Array(Vec<Reply>),
}

/// A client connection. The stream is exposed for tests that send or check raw bytes.
pub(crate) struct Connection(pub(crate) BufReader<TcpStream>);

impl Connection {
    pub(crate) async fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends the commands as one pipeline and returns their replies.
    pub(crate) async fn ask(&mut self, commands: &[&[impl AsRef<[u8]>]]) -> io::Result<Vec<Reply>> {
        self.send(commands).await?;
        let mut replies = Vec::new();
        for _ in commands {
            replies.push(self.reply().await?);
        }
        Ok(replies)
    }

    /// Sends commands without waiting for their replies.
    pub(crate) async fn send(&mut self, commands: &[&[impl AsRef<[u8]>]]) -> io::Result<()> {
        let mut bytes = Vec::new();
        for words in commands {
            encode(&mut bytes, words);
        }
        self.0.write_all(&bytes).await
    }

    /// Reads the next reply.
    pub(crate) async fn reply(&mut self) -> io::Result<Reply> {
        let line = self.line().await?;
        let (kind, rest) = line.split_at_checked(1).ok_or_else(|| malformed(&line))?;
        let number = || rest.parse::<i64>().map_err(|_| malformed(&line));
        Ok(match kind {
            "+" => Reply::Text(rest.to_owned()),
            "-" => Reply::Error(rest.to_owned()),
            ":" => Reply::Int(number()?),
            "$" => match usize::try_from(number()?) {
                Ok(length) => {
                    let mut bytes = vec![0; length + 2];
                    self.0.read_exact(&mut bytes).await?;
                    bytes.truncate(length);
                    Reply::Bulk(bytes)
                }
                Err(_) => Reply::Nil,
            },
            "*" => match usize::try_from(number()?) {
                Ok(length) => {
                    let mut all = Vec::new();
                    for _ in 0..length {
                        all.push(Box::pin(self.reply()).await?);
                    }
                    Reply::Array(all)
                }
                Err(_) => Reply::Nil,
            },
            _ => return Err(malformed(&line)),
        })
    }

    /// Reads one line and returns it without the line ending.
    pub(crate) async fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line).await?;
        match line.strip_suffix("\r\n") {
            Some(whole) => Ok(whole.to_owned()),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

/// Appends a command to `output`, as an array of bulk strings.
pub(crate) fn encode(output: &mut Vec<u8>, words: &[impl AsRef<[u8]>]) {
    output.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words.iter().map(AsRef::as_ref) {
        output.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        output.extend_from_slice(word);
        output.extend_from_slice(b"\r\n");
    }
}

fn malformed(line: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("malformed reply: {line:?}"))
}
