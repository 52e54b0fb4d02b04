//! A client's socket, with or without TLS.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf, ReadHalf, WriteHalf, split},
    net::{TcpStream, tcp},
};
use tokio_rustls::server::TlsStream;

pub(super) enum Stream {
    Plain(TcpStream),
    Secured(Box<TlsStream<TcpStream>>),
}

impl Stream {
    pub(super) fn split(&mut self) -> (Reading<'_>, Writing<'_>) {
        match self {
            // These halves need no lock.
            Self::Plain(stream) => {
                let (read, write) = stream.split();
                (Reading::Plain(read), Writing::Plain(write))
            }
            Self::Secured(stream) => {
                let (read, write) = split(&mut **stream);
                (Reading::Secured(read), Writing::Secured(write))
            }
        }
    }
}

pub(super) enum Reading<'a> {
    Plain(tcp::ReadHalf<'a>),
    Secured(ReadHalf<&'a mut TlsStream<TcpStream>>),
}

pub(super) enum Writing<'a> {
    Plain(tcp::WriteHalf<'a>),
    Secured(WriteHalf<&'a mut TlsStream<TcpStream>>),
}

impl Writing<'_> {
    /// Returns whether written bytes may remain buffered until a flush.
    pub(super) fn keeps(&self) -> bool {
        matches!(self, Self::Secured(_))
    }
}

impl AsyncRead for Reading<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(read) => Pin::new(read).poll_read(context, buffer),
            Self::Secured(read) => Pin::new(read).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Writing<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(write) => Pin::new(write).poll_write(context, bytes),
            Self::Secured(write) => Pin::new(write).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(write) => Pin::new(write).poll_flush(context),
            Self::Secured(write) => Pin::new(write).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(write) => Pin::new(write).poll_shutdown(context),
            Self::Secured(write) => Pin::new(write).poll_shutdown(context),
        }
    }
}
