//! Loopback ports for replicas. A port is unbound while its replica is down, so concurrent runs must not
//! choose the same ones.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
};

/// The blocks lie below the ports that the system assigns to outgoing connections.
const FIRST_PORT: u16 = 20_000;
const BLOCK_SIZE: u16 = 64;
const BLOCKS: u16 = 160;

/// A block of ports that no other run uses until this value is dropped.
pub(super) struct Ports {
    pub(super) addresses: Vec<SocketAddr>,
    /// The first port of the block, which marks it as taken.
    _lock: TcpListener,
}

impl Ports {
    pub(super) fn reserve(count: usize) -> io::Result<Self> {
        let address = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let reserve = |block: u16| {
            let first = FIRST_PORT + block * BLOCK_SIZE;
            let lock = TcpListener::bind(address(first)).ok()?;
            let free = (first + 1..first + BLOCK_SIZE)
                .map(address)
                .filter(|it| TcpListener::bind(it).is_ok());
            let addresses: Vec<_> = free.take(count).collect();
            (addresses.len() == count).then_some(Self { addresses, _lock: lock })
        };
        let full =
            || io::Error::other(format!("found no block of {count} free ports above {FIRST_PORT}"));
        (0..BLOCKS).find_map(reserve).ok_or_else(full)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_reservations_share_no_port() {
        let (first, second) =
            (Ports::reserve(40).expect("free ports"), Ports::reserve(40).expect("free ports"));
        assert!(first.addresses.iter().all(|address| !second.addresses.contains(address)));
    }
}
