//! An HTTP client that can leave an answer in its socket, which hyper's would read ahead.

use bytes::Bytes;
use std::{io, net::Ipv4Addr};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, copy_buf},
    net::TcpStream,
};

const BUFFER_BYTES: usize = 64 << 10;

#[derive(Clone)]
pub(crate) struct Request(Bytes);

impl Request {
    pub(crate) fn get(path: &str) -> Self {
        Self(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").into())
    }

    pub(crate) fn post(path: &str, body: &str) -> Self {
        Self::post_with(path, "", body)
    }

    /// Each line of `headers` ends with CR LF.
    pub(crate) fn post_with(path: &str, headers: &str, body: &str) -> Self {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        Self(request.into())
    }
}

pub(crate) struct Connection {
    stream: BufReader<TcpStream>,
    port: u16,
    is_reusable: bool,
}

impl Connection {
    pub(crate) async fn open(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufReader::with_capacity(BUFFER_BYTES, stream), port, is_reusable: true })
    }

    /// Returns the status, and writes the body of the answer.
    pub(crate) async fn ask(
        &mut self,
        request: &Request,
        body: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<u16> {
        self.send(request).await?;
        let status = self.read_status().await?;
        let headers = self.read_headers().await?;

        let length =
            headers.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let length = length.ok_or(io::ErrorKind::InvalidData)?;
        if copy_buf(&mut (&mut self.stream).take(length), body).await? < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        // The server closes a connection whose request it has not read to its end.
        self.is_reusable =
            !matches!(status, 408 | 503) && !headers.iter().any(|line| line == "connection: close");
        Ok(status)
    }

    pub(crate) async fn send(&mut self, request: &Request) -> io::Result<()> {
        if !self.is_reusable {
            _ = self.stream.shutdown().await;
            *self = Self::open(self.port).await?;
        }

        self.is_reusable = false;
        self.stream.write_all(&request.0).await
    }

    pub(crate) async fn read_status(&mut self) -> io::Result<u16> {
        let line = self.read_line().await?;
        line.split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok())
            .ok_or(io::ErrorKind::InvalidData.into())
    }

    async fn read_headers(&mut self) -> io::Result<Vec<String>> {
        let mut headers = Vec::new();
        loop {
            match self.read_line().await? {
                line if line.is_empty() => return Ok(headers),
                line => headers.push(line),
            }
        }
    }

    async fn read_line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        match self.stream.read_line(&mut line).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(line.trim_end().to_ascii_lowercase()),
        }
    }
}
