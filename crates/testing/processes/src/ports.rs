//! Free ports for tests.
//!
//! They are below the system's range for outgoing connections: a port in that range could be taken
//! before a process listens on it, or while the process restarts.
//!
//! A process claims a block of ports by holding the UDP port with the first number of the block.
//! The Python tests use the same blocks.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};

/// Returns the first of `count` consecutive ports that are free on every address of this machine.
/// No other test gets them until this process ends.
#[must_use]
pub fn free_ports(count: u16) -> u16 {
    assert!(count <= BLOCK, "a block has {BLOCK} ports");
    let mut blocks: Vec<u16> =
        (FIRST..=outgoing_ports_begin() - BLOCK).step_by(BLOCK.into()).collect();
    // Tests that follow each other begin at different blocks.
    let start = std::process::id() as usize % blocks.len();
    blocks.rotate_left(start);
    blocks.into_iter().find(|first| claim(*first, count)).expect("a block of free ports")
}

fn claim(first: u16, count: u16) -> bool {
    let Ok(claim) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) else { return false };
    std::mem::forget(claim);
    (first..first + count).all(|port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok())
}

fn outgoing_ports_begin() -> u16 {
    let range =
        std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let begin = range.split_whitespace().next().and_then(|begin| begin.parse().ok());
    begin.filter(|begin| *begin > FIRST + 2_000).unwrap_or(32_768)
}

const FIRST: u16 = 10_240;
/// Maximum number of ports for one call.
const BLOCK: u16 = 16;
