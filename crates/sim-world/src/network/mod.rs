//! Simulated TCP: ordered byte streams between hosts, over links that can delay, drop, block, stall or replay traffic.
//!
//! As on a real network, a dropped packet is retransmitted, which delays it and all data after it. A connection that
//! makes no progress for long enough fails. A killed process resets its connections, whereas a machine that loses power
//! sends nothing.

mod certificates;
mod connection;
mod host;
mod links;
mod stream;
mod tap;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;

use super::{IncarnationId, Rng, World};
use connection::Connection;
pub use host::HostNetwork;
pub use links::Link;
pub use tap::Message;

/// A machine, identified by the last octet of its IP address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(pub u8);

impl Host {
    /// Returns the host's socket address for `port`.
    #[must_use]
    pub fn address(self, port: u16) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, self.0)), port)
    }

    fn of(address: SocketAddr) -> Option<Host> {
        match address.ip() {
            IpAddr::V4(ip) if ip.octets()[..3] == [127, 0, 0] => Some(Host(ip.octets()[3])),
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        }
    }
}

/// One direction of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// From the client, which opened the connection, to the server.
    Out,
    /// From the server to the client.
    Back,
}

impl Direction {
    fn index(self) -> usize {
        self as usize
    }

    fn reverse(self) -> Direction {
        match self {
            Direction::Out => Direction::Back,
            Direction::Back => Direction::Out,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ConnectionId(u64);

struct Listening {
    incarnation: IncarnationId,
    /// Distinguishes this listener from an earlier one at the same address.
    number: u64,
    backlog: Vec<ConnectionId>,
    waker: Option<Waker>,
}

/// The way in which connections end when their process does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disconnect {
    /// The host resets the connections.
    Reset,
    /// The host is down, so its peers are not notified.
    Silence,
}

#[derive(Default)]
struct State {
    rng: Rng,
    listening: BTreeMap<SocketAddr, Listening>,
    connections: BTreeMap<ConnectionId, Connection>,
    links: BTreeMap<(Host, Host), Link>,
    /// The hosts that have no power.
    powered_off: Vec<Host>,
    /// The ports that refuse connections although their host is up.
    blocked_ports: BTreeSet<SocketAddr>,
    last_id: u64,
    /// Raft messages that the oracles have not seen yet, with their senders.
    messages: Vec<(Host, Message)>,
    /// The model of node certificates, if the script uses them.
    certificates: Option<certificates::Certificates>,
}

/// The network. Clones share it.
#[derive(Clone)]
pub struct SimNetwork {
    world: World,
    state: Arc<Mutex<State>>,
}

impl SimNetwork {
    /// Returns the state of the link from `from` to `to`.
    #[must_use]
    pub fn link(&self, from: Host, to: Host) -> Link {
        self.state.lock().link(from, to)
    }

    /// Creates a network without faults.
    #[must_use]
    pub fn new(world: &World, rng: Rng) -> SimNetwork {
        let state = State {
            rng,
            ..State::default()
        };
        SimNetwork {
            world: world.clone(),
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns the Raft messages that were sent since the last call, with their senders.
    #[must_use]
    pub fn take_messages(&self) -> Vec<(Host, Message)> {
        std::mem::take(&mut self.state.lock().messages)
    }

    /// Changes the link from one host to another.
    pub fn set_link(&self, from: Host, to: Host, change: impl FnOnce(&mut Link)) {
        change(self.state.lock().links.entry((from, to)).or_default());
    }

    /// Clears all link faults, unblocks all ports and resumes stalled connections.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.links.clear();
        state.blocked_ports.clear();
        for connection in state.connections.values_mut() {
            connection.hangs = false;
        }
    }

    /// Resets the connections for which `select` returns `true`.
    fn reset_where(&self, select: impl Fn(&Connection) -> bool) {
        let mut wakers = Vec::new();
        for connection in self.state.lock().connections.values_mut().filter(|it| select(it)) {
            connection.reset(&mut wakers);
        }
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Resets the connections whose other side is gone, instead of letting them time out.
    pub fn reset_half_open(&self) {
        self.reset_where(|connection| connection.is_abandoned);
    }

    /// Makes a port refuse new connections, and resets its existing ones.
    pub fn block_port(&self, host: Host, port: u16) {
        let address = host.address(port);
        self.state.lock().blocked_ports.insert(address);
        self.reset_where(|connection| connection.address == address);
    }

    /// Stalls the existing connections between two hosts, and returns their number. New connections work.
    pub fn hang(&self, one: Host, other: Host) -> usize {
        let mut state = self.state.lock();
        let between = |connection: &&mut Connection| [(one, other), (other, one)].contains(&connection.hosts());
        let connections = state.connections.values_mut().filter(between);
        connections.map(|connection| connection.hangs = true).count()
    }

    /// Marks a host as powered off or on.
    pub fn set_powered_off(&self, host: Host, is_off: bool) {
        let mut state = self.state.lock();
        state.powered_off.retain(|other| *other != host);
        if is_off {
            state.powered_off.push(host);
        }
    }

    /// Closes all listeners and connections of an incarnation.
    pub fn close_all(&self, incarnation: IncarnationId, disconnect: Disconnect) {
        let mut state = self.state.lock();
        state
            .listening
            .retain(|_, listening| listening.incarnation != incarnation);
        let ids: Vec<ConnectionId> = state.connections.keys().copied().collect();
        let mut wakers = Vec::new();
        for id in ids {
            state.leave(&self.world, id, incarnation, disconnect, &mut wakers);
        }
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        self.schedule_all();
    }
}
