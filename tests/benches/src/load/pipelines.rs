//! The timed load over the Redis protocol: one polling loop on one thread.
//!
//! It shares the processors with the servers, so it only finds the end of each reply. Parsing replies with
//! the test client on tokio takes 10 to 20 % more CPU time per request.

use super::{Figures, Keys, Load, Recorder, Work, key, on_one_thread, resp};
use crate::resp_client::encode;
use mio::{Events, Interest, Poll, Token, net::TcpStream};
use std::{
    collections::VecDeque,
    io::{self, Read, Write},
    time::{Duration, Instant},
};

/// The run fails if the server sends no reply for this long.
const TIMEOUT: Duration = Duration::from_secs(30);
/// An answer is a few bytes, or a value.
const READ_BYTES: usize = 16 << 10;

struct Connection {
    stream: TcpStream,
    keys: Keys,
    /// The send time of each request in flight. Replies arrive in the same order.
    asked: VecDeque<Instant>,
    input: Vec<u8>,
    output: Vec<u8>,
}

/// Runs the clients for the duration of the load. Blocks.
///
/// Any error fails the run, because the figures of a failing server are meaningless.
pub(crate) fn run(port: u16, load: &Load) -> Result<Figures, String> {
    let wrong = |error: io::Error| format!("the Redis port {port}: {error}");
    let mut poll = Poll::new().map_err(wrong)?;
    let mut events = Events::with_capacity(1024);
    let mut connections = Vec::new();
    let mut buffer = vec![0; READ_BYTES];
    for number in 0..load.connection_count() {
        let mut connection = on_one_thread(Connection::open(port, number, load.work))?;
        let interest = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut connection.stream, Token(number), interest).map_err(wrong)?;
        connections.push(connection);
    }
    let begun = Instant::now();
    let mut recorder = Recorder::new(load, begun)?;
    for client in 0..load.clients {
        let number = client % connections.len();
        connections[number].ask(load.work, begun);
    }
    for connection in &mut connections {
        connection.send().map_err(wrong)?;
    }
    while connections.iter().any(|it| !it.asked.is_empty()) {
        match poll.poll(&mut events, Some(TIMEOUT)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            polled => polled.map_err(wrong)?,
        }
        if events.is_empty() {
            return Err(format!("no reply from the Redis port {port} for {TIMEOUT:?}"));
        }
        for event in &events {
            let connection = &mut connections[event.token().0];
            if event.is_readable() {
                connection.receive(&mut buffer).map_err(wrong)?;
                connection.take_answers(load.work, &mut recorder)?;
            }
            connection.send().map_err(wrong)?;
        }
    }
    Ok(recorder.figures())
}

impl Connection {
    async fn open(port: u16, number: usize, work: Work) -> Result<Self, String> {
        let mut connection = resp::connect(port).await?;
        match work {
            Work::Put | Work::Get => {}
            Work::LeasedGet => drop(resp::ask(&mut connection, &["VSR.READ", "LEASED"]).await?),
            Work::StaleGet => drop(resp::ask(&mut connection, &["READONLY"]).await?),
        }
        let stream = connection.0.into_inner().into_std().map_err(|error| error.to_string())?;
        let stream = TcpStream::from_std(stream);
        let (input, output) = (Vec::new(), Vec::new());
        Ok(Self { stream, keys: Keys::new(number), asked: VecDeque::new(), input, output })
    }

    fn ask(&mut self, work: Work, now: Instant) {
        let number = self.keys.next();
        match work {
            Work::Put => resp::encode_put(&mut self.output, number),
            Work::Get | Work::LeasedGet | Work::StaleGet => {
                encode(&mut self.output, &["GET", &key(number)])
            }
        }
        self.asked.push_back(now);
    }

    /// Reads the available input. A short read means that the socket is drained.
    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        loop {
            match self.stream.read(buffer) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(read) => {
                    self.input.extend_from_slice(&buffer[..read]);
                    if read < buffer.len() {
                        return Ok(());
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Each complete answer is followed by the next request of its client.
    fn take_answers(&mut self, work: Work, recorder: &mut Recorder) -> Result<(), String> {
        let now = Instant::now();
        let mut taken = 0;
        while let Some(length) = reply_length(&self.input[taken..])? {
            taken += length;
            let asked = self.asked.pop_front().ok_or("received a reply without a request")?;
            if recorder.answered(asked, now) {
                self.ask(work, now);
            }
        }
        self.input.drain(..taken);
        Ok(())
    }

    fn send(&mut self) -> io::Result<()> {
        while !self.output.is_empty() {
            match self.stream.write(&self.output) {
                Ok(sent) => drop(self.output.drain(..sent)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns the length of the first reply once it is complete. An error reply is an error.
fn reply_length(input: &[u8]) -> Result<Option<usize>, String> {
    let Some(end) = input.windows(2).position(|pair| pair == b"\r\n") else { return Ok(None) };
    let line = String::from_utf8_lossy(&input[..end]);
    let length = match line.split_at_checked(1) {
        Some(("+" | ":", _)) => Some(end + 2),
        Some(("$", "-1")) => Some(end + 2),
        Some(("$", length)) => length.parse::<usize>().ok().map(|length| end + 2 + length + 2),
        _ => None,
    };
    let length = length.ok_or_else(|| format!("the server answered: {line}"))?;
    Ok((input.len() >= length).then_some(length))
}
