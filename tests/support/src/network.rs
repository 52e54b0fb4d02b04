//! Loopback ports, and HTTP requests to them.

use crate::PATIENCE;
use std::{
    io::{self, Read, Write},
    net::{TcpListener, TcpStream, ToSocketAddrs},
    ops::Range,
    sync::Mutex,
    time::Instant,
};
use tokio::net::TcpSocket;

/// Below the ports of `vsr-test chaos`, of the fixtures, and those that the system assigns.
const PORTS: Range<u16> = 10_000..19_984;
const BLOCK_SIZE: u16 = 64;

/// Returns the first of `count` consecutive ports that no other test gets.
///
/// The ports of a killed process are unbound. So they come from blocks, and this process listens on the first
/// port of each of its blocks until it exits.
pub fn free_ports(count: u16) -> u16 {
    static BLOCKS: Mutex<Vec<(Range<u16>, TcpListener)>> = Mutex::new(Vec::new());
    let bind = |port| TcpListener::bind(("127.0.0.1", port)).ok();
    let mut blocks = BLOCKS.lock().expect("no earlier call has failed");
    loop {
        let Some((left, _)) = blocks.last_mut().filter(|(left, _)| left.len() >= count.into())
        else {
            let reserve = |start| Some((start + 1..start + BLOCK_SIZE, bind(start)?));
            blocks.push(
                PORTS
                    .step_by(BLOCK_SIZE.into())
                    .find_map(reserve)
                    .expect("a block of ports is free"),
            );
            continue;
        };
        left.start += count;
        if (left.start - count..left.start).all(|port| probe_port(port).is_ok()) {
            return left.start - count;
        }
    }
}

/// Fails if the port is taken.
///
/// The socket does not listen. A child that another thread starts has a copy of it for a moment,
/// and a copy that listens would keep the port from its test.
pub fn probe_port(port: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(([127, 0, 0, 1], port).into())?;
    Ok(socket)
}

/// Sends raw HTTP, and reads until the answer ends or contains `enough`.
pub fn http(
    address: impl ToSocketAddrs,
    request: &str,
    enough: Option<&str>,
) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(request.as_bytes())?;
    let (mut answer, mut part, began) = (Vec::new(), [0; 4096], Instant::now());
    while !enough.is_some_and(|it| String::from_utf8_lossy(&answer).contains(it))
        && began.elapsed() < PATIENCE
    {
        match stream.read(&mut part)? {
            0 => break,
            length => answer.extend_from_slice(&part[..length]),
        }
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Returns the whole answer to a GET request, with its head.
pub fn get(address: impl ToSocketAddrs, path: &str) -> io::Result<String> {
    http(
        address,
        &format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"),
        None,
    )
}
