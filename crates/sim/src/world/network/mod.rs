//! Simulated TCP: ordered byte streams between hosts, over links that can delay, drop, block, stall or replay traffic.
//!
//! As on a real network, a dropped packet is retransmitted, which delays it and all data after it. A connection that
//! makes no progress for long enough fails. A killed process resets its connections, whereas a machine that loses power
//! sends nothing.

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
        match self {
            Direction::Out => 0,
            Direction::Back => 1,
        }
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
}

/// The network. Clones share it.
#[derive(Clone)]
pub struct SimNetwork {
    world: World,
    state: Arc<Mutex<State>>,
}

impl SimNetwork {
    /// Creates a network without faults.
    #[must_use]
    pub fn new(world: &World, rng: Rng) -> SimNetwork {
        SimNetwork {
            world: world.clone(),
            state: Arc::new(Mutex::new(State {
                rng,
                listening: BTreeMap::new(),
                connections: BTreeMap::new(),
                links: BTreeMap::new(),
                powered_off: Vec::new(),
                blocked_ports: BTreeSet::new(),
                last_id: 0,
                messages: Vec::new(),
            })),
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

    /// Resets the connections whose other side is gone, instead of letting them time out.
    pub fn reset_half_open(&self) {
        let (mut state, mut wakers) = (self.state.lock(), Vec::new());
        for connection in state.connections.values_mut().filter(|it| it.is_abandoned) {
            connection.reset(&mut wakers);
        }
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Makes a port refuse new connections, and resets its existing ones.
    pub fn block_port(&self, host: Host, port: u16) {
        let address = host.address(port);
        let (mut state, mut wakers) = (self.state.lock(), Vec::new());
        state.blocked_ports.insert(address);
        for connection in state.connections.values_mut() {
            if connection.address == address {
                connection.reset(&mut wakers);
            }
        }
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Stalls the existing connections between two hosts, and returns their number. New connections work.
    pub fn hang(&self, one: Host, other: Host) -> usize {
        let mut state = self.state.lock();
        let between = |connection: &&mut Connection| {
            let hosts = connection.hosts();
            hosts == (one, other) || hosts == (other, one)
        };
        state
            .connections
            .values_mut()
            .filter(between)
            .map(|connection| connection.hangs = true)
            .count()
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
