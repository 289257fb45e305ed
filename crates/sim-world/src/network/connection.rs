//! One TCP connection. Each direction has a queue of packets in flight and a queue of received data.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::task::Waker;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::tap::{self, Tap};
use super::{ConnectionId, Direction, Disconnect, Host, SimNetwork, State};
use crate::{IncarnationId, MILLISECOND, Nanos, SECOND, World};

/// The maximum number of bytes that can be in flight or unread in one direction.
pub const WINDOW: usize = 256 << 10;
/// The time without progress after which a sender resets the connection. It matches the TCP user timeout that nodes
/// configure.
const USER_TIMEOUT: Nanos = 20 * SECOND;
/// The base interval between retransmissions on a blocked link.
const RETRY_INTERVAL: Nanos = 250 * MILLISECOND;
/// The idle time after which a host sends a keepalive probe.
const KEEPALIVE_IDLE: Nanos = 10 * SECOND;
/// The maximum number of bytes per connection that are recorded for replay.
const RECORDED_BYTES_MAX: usize = 64 << 10;
const COMMAND_BY_HTTP: &[u8] = b"POST /v1/apps/";
/// The kind of peer frame in which a node forwards a command that it received over HTTP.
const FORWARDED_COMMAND: u8 = 37;

/// The sender, the receiver and the data of a delivered packet.
type Delivery = (Host, Host, Bytes);

pub enum Packet {
    Data(Bytes),
    End,
    Reset,
}

#[derive(Default)]
pub struct Channel {
    pub in_flight: VecDeque<(Nanos, Packet)>,
    pub arrived: VecDeque<Bytes>,
    /// The total number of bytes in `in_flight` and `arrived`.
    pub bytes: usize,
    pub ended: bool,
    pub reset: bool,
    /// Whether the writer has shut down this direction.
    pub shut: bool,
    pub reader: Option<Waker>,
    pub writer: Option<Waker>,
    /// The time since which the first packet has been undeliverable.
    stuck_since: Option<Nanos>,
    /// Whether a delivery attempt for the first packet is scheduled.
    scheduled: bool,
}

impl Channel {
    fn wake(&mut self, wakers: &mut Vec<Waker>) {
        wakers.extend(self.reader.take());
        wakers.extend(self.writer.take());
    }
}

pub struct Side {
    pub host: Host,
    /// The incarnation that owns this side. `None` if it has ended or has closed the connection.
    pub incarnation: Option<IncarnationId>,
}

pub struct Connection {
    pub client: Side,
    pub server: Side,
    /// The address to which the client connected.
    pub address: SocketAddr,
    pub channels: [Channel; 2],
    pub hangs: bool,
    /// Whether one side lost power without notifying the other.
    pub is_abandoned: bool,
    /// The first bytes that the client sent.
    pub sent: Vec<u8>,
    pub(super) tap: Tap,
}

impl Connection {
    pub fn new(client: Side, server: Side, address: SocketAddr) -> Connection {
        Connection {
            client,
            server,
            address,
            channels: [Channel::default(), Channel::default()],
            hangs: false,
            is_abandoned: false,
            sent: Vec::new(),
            tap: Tap::default(),
        }
    }

    pub fn hosts(&self) -> (Host, Host) {
        (self.client.host, self.server.host)
    }

    /// Returns the sending and the receiving host for a direction.
    pub fn ends(&self, direction: Direction) -> (Host, Host) {
        match direction {
            Direction::Out => (self.client.host, self.server.host),
            Direction::Back => (self.server.host, self.client.host),
        }
    }

    pub fn sender(&mut self, direction: Direction) -> &mut Side {
        match direction {
            Direction::Out => &mut self.client,
            Direction::Back => &mut self.server,
        }
    }

    fn is_over(&self) -> bool {
        self.client.incarnation.is_none()
            && self.server.incarnation.is_none()
            && self.channels.iter().all(|way| way.in_flight.is_empty() || way.reset)
    }

    pub fn record(&mut self, bytes: &[u8]) {
        let capacity = RECORDED_BYTES_MAX.saturating_sub(self.sent.len());
        self.sent.extend_from_slice(&bytes[..bytes.len().min(capacity)]);
    }

    /// Returns whether everything that the client sent was recorded and is safe to replay. A command sent over HTTP has
    /// no session, so the server cannot distinguish its replay from a new command.
    pub fn may_repeat(&self) -> bool {
        let mut words = self.sent.windows(COMMAND_BY_HTTP.len());
        let is_safe = !words.any(|word| word == COMMAND_BY_HTTP) && !has_frame(&self.sent, FORWARDED_COMMAND);
        is_safe && !self.sent.is_empty() && self.sent.len() < RECORDED_BYTES_MAX
    }

    /// Resets the connection in both directions.
    pub fn reset(&mut self, wakers: &mut Vec<Waker>) {
        for way in &mut self.channels {
            way.reset = true;
            way.in_flight.clear();
            way.wake(wakers);
        }
    }
}

/// Returns whether `sent` contains a peer frame of the given kind. A frame consists of its length, a checksum, its kind
/// and a body.
fn has_frame(sent: &[u8], wanted: u8) -> bool {
    let mut left = sent.strip_prefix(tap::MAGIC).unwrap_or_default();
    while let [a, b, c, d, _, _, _, _, kind, ..] = left {
        if *kind == wanted {
            return true;
        }
        let length = u32::from_le_bytes([*a, *b, *c, *d]) as usize;
        left = left.get(4 + length..).unwrap_or_default();
    }
    false
}

impl State {
    /// Queues a packet after those that are already in flight.
    pub fn send(&mut self, world: &World, id: ConnectionId, direction: Direction, packet: Packet) {
        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        let (from, to) = connection.ends(direction);
        let bytes = match &packet {
            Packet::Data(data) => data.len(),
            Packet::End | Packet::Reset => 0,
        };
        let is_ack = direction == Direction::Back && connection.tap.is_append_stream();
        let ack_delay = if is_ack { self.link(from, to).ack_delay } else { 0 };
        let occupied = self.link(from, to).byte_time * bytes as Nanos;
        let at = world.now() + ack_delay + self.transit_time(from, to, bytes);
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if let Packet::Data(data) = &packet {
            let report = |message| self.messages.push((from, message));
            connection.tap.feed(direction, data, report);
        }
        let way = &mut connection.channels[direction.index()];
        let at = way.in_flight.back().map_or(at, |(last, _)| at.max(*last)) + occupied;
        way.bytes += bytes;
        way.in_flight.push_back((at, packet));
    }

    /// Closes the sides of a connection that belong to an incarnation that has ended.
    pub fn leave(
        &mut self,
        world: &World,
        id: ConnectionId,
        incarnation: IncarnationId,
        disconnect: Disconnect,
        wakers: &mut Vec<Waker>,
    ) {
        for direction in [Direction::Out, Direction::Back] {
            let Some(connection) = self.connections.get_mut(&id) else {
                return;
            };
            if connection.sender(direction).incarnation != Some(incarnation) {
                continue;
            }
            connection.sender(direction).incarnation = None;
            let way = &mut connection.channels[direction.index()];
            way.shut = true;
            way.wake(wakers);
            match disconnect {
                Disconnect::Reset => self.send(world, id, direction, Packet::Reset),
                // Packets that are already in flight may still arrive.
                Disconnect::Silence => connection.is_abandoned = true,
            }
        }
        self.forget_if_over(id);
    }

    fn forget_if_over(&mut self, id: ConnectionId) {
        if self.connections.get(&id).is_some_and(Connection::is_over) {
            self.connections.remove(&id);
        }
    }
}

impl SimNetwork {
    /// Schedules a delivery attempt for the first packet in one direction, unless one is already scheduled.
    pub(super) fn schedule(&self, id: ConnectionId, direction: Direction) {
        let mut state = self.state.lock();
        let Some(connection) = state.connections.get_mut(&id) else {
            return;
        };
        let way = &mut connection.channels[direction.index()];
        if way.scheduled {
            return;
        }
        let Some((at, _)) = way.in_flight.front() else { return };
        way.scheduled = true;
        let (at, network) = (*at, self.clone());
        drop(state);
        self.world.call_at(at, move |_| network.arrive(id, direction));
    }

    pub(super) fn schedule_all(&self) {
        let ids: Vec<ConnectionId> = self.state.lock().connections.keys().copied().collect();
        for id in ids {
            self.schedule(id, Direction::Out);
            self.schedule(id, Direction::Back);
        }
    }

    /// Attempts to deliver the first packet in one direction. If that fails, schedules a retry.
    fn arrive(&self, id: ConnectionId, direction: Direction) {
        let now = self.world.now();
        let mut wakers = Vec::new();
        let mut state = self.state.lock();
        let delivery = state.arrive(id, direction, now, &mut wakers);
        state.forget_if_over(id);
        drop(state);
        if let Some((from, to, data)) = delivery {
            let numbers = [id.0, from.0.into(), to.0.into(), data.len() as u64, xxh3_64(&data)];
            self.world.trace_numbers(["net", "arrives"], &numbers);
        }
        wakers.into_iter().for_each(Waker::wake);
        self.schedule(id, direction);
        // The receiving host may have queued a response for a process that has ended.
        self.schedule(id, direction.reverse());
    }

    /// Simulates TCP keepalive for a host that went down: after the idle time, resets the connections that it left
    /// behind.
    pub fn schedule_keepalive(&self, host: Host) {
        let network = self.clone();
        self.world.call_at(self.world.now() + KEEPALIVE_IDLE, move |_| {
            let gone = |side: &Side| side.host == host && side.incarnation.is_none();
            network.reset_where(|connection| gone(&connection.client) || gone(&connection.server));
        });
    }
}

impl State {
    fn arrive(
        &mut self,
        id: ConnectionId,
        direction: Direction,
        now: Nanos,
        wakers: &mut Vec<Waker>,
    ) -> Option<Delivery> {
        let withheld = direction == Direction::Out && self.connections.get(&id).is_some_and(|it| self.withholds(it));
        let connection = self.connections.get_mut(&id)?;
        connection.channels[direction.index()].scheduled = false;
        let (from, to) = connection.ends(direction);
        let hangs = connection.hangs;
        let gone = connection.sender(direction.reverse()).incarnation.is_none();
        let passes = !hangs && self.is_reachable(from, to) && !withheld;
        let resend = if passes {
            self.retransmit_delay(from, to)
        } else {
            Some(RETRY_INTERVAL + self.rng.below(RETRY_INTERVAL))
        };
        let connection = self.connections.get_mut(&id)?;
        let way = &mut connection.channels[direction.index()];
        if let Some(wait) = resend {
            let since = *way.stuck_since.get_or_insert(now);
            if now - since > USER_TIMEOUT && !hangs {
                connection.reset(wakers);
            } else if let Some(first) = way.in_flight.front_mut() {
                first.0 = now + wait;
            }
            return None;
        }
        way.stuck_since = None;
        let (_, packet) = way.in_flight.pop_front()?;
        let mut delivered = Bytes::new();
        match packet {
            // The receiving process is gone, so its host resets the connection.
            Packet::Data(_) | Packet::End if gone => connection.reset(wakers),
            Packet::Data(data) => {
                delivered = data.clone();
                way.arrived.push_back(data);
                wakers.extend(way.reader.take());
            }
            Packet::End => {
                way.ended = true;
                wakers.extend(way.reader.take());
            }
            Packet::Reset => connection.reset(wakers),
        }
        Some((from, to, delivered))
    }
}
