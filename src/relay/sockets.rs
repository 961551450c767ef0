//! The TCP connections of this machine, as Linux lists them in /proc/net/tcp.

use std::net::{IpAddr, SocketAddr};

/// One end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct SocketEntry {
    pub local: SocketAddr,
    pub peer: SocketAddr,
    /// Bytes that it has sent or is to send, and that aren't acknowledged.
    pub unacknowledged: u64,
    /// The socket's inode number.
    pub inode: u64,
}

/// All established connections; none on other systems. The list may miss one while others come and go.
pub fn list_established_connections() -> Vec<SocketEntry> {
    let table = ["/proc/net/tcp", "/proc/net/tcp6"]
        .map(|file| std::fs::read_to_string(file).unwrap_or_default())
        .concat();
    table.lines().filter_map(parse_established_connection).collect()
}

/// A line of /proc/net/tcp. None unless its state is 01, which means established.
fn parse_established_connection(line: &str) -> Option<SocketEntry> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, peer, "01", queues, _, _, _, _, inode, ..] = fields[..] else {
        return None;
    };

    let (send_queue, _) = queues.split_once(':')?;
    Some(SocketEntry {
        local: parse_proc_net_address(local)?,
        peer: parse_proc_net_address(peer)?,
        unacknowledged: u64::from_str_radix(send_queue, 16).ok()?,
        inode: inode.parse().ok()?,
    })
}

/// An address of /proc/net/tcp: words of 32 bits in this machine's order, and the port, all in hex.
fn parse_proc_net_address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let words = (0..ip.len())
        .step_by(8)
        .filter_map(|at| u32::from_str_radix(ip.get(at..at + 8)?, 16).ok());
    let bytes: Vec<u8> = words.flat_map(u32::to_ne_bytes).collect();

    let ip = match bytes.first_chunk::<16>() {
        Some(v6) => IpAddr::from(*v6),
        None => IpAddr::from(*bytes.first_chunk::<4>()?),
    };
    Some((ip.to_canonical(), u16::from_str_radix(port, 16).ok()?).into())
}
