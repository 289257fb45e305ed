//! The `Network` implementation that a simulated process uses.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use environment::{AcceptedConnection, BoxFuture, Listener, Network, Stream, with_current};

use super::connection::{Connection, Packet, Side};
use super::stream::SimStream;
use super::{ConnectionId, Direction, Host, Listening, SimNetwork};
use crate::{IncarnationId, Nanos, SECOND};

/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Nanos = 60 * SECOND;

/// One process's handle to the network.
#[derive(Clone)]
pub struct HostNetwork {
    pub network: SimNetwork,
    pub host: Host,
    pub incarnation: IncarnationId,
    pub ended: Arc<AtomicBool>,
}

impl HostNetwork {
    fn stream(&self, id: ConnectionId, writes: Direction) -> Box<dyn Stream> {
        Box::new(SimStream {
            network: self.network.clone(),
            id,
            writes,
            ended: self.ended.clone(),
        })
    }

    fn listen(&self, address: &str) -> io::Result<SimListener> {
        let mut address: SocketAddr = address.parse().map_err(io::Error::other)?;
        if Host::of(address) != Some(self.host) {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        let mut state = self.network.state.lock();
        state.last_id += 1;
        let number = state.last_id;
        if address.port() == 0 {
            let taken = |port: &u16| state.listening.contains_key(&self.host.address(*port));
            let free = (20_000..u16::MAX).find(|port| !taken(port));
            address.set_port(free.ok_or(io::ErrorKind::AddrInUse)?);
        }
        if state.listening.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let listening = Listening {
            incarnation: self.incarnation,
            number,
            backlog: Vec::new(),
            waker: None,
        };
        state.listening.insert(address, listening);
        Ok(SimListener {
            here: self.clone(),
            address,
            number,
        })
    }

    async fn connect_to(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        let unreachable = || io::Error::from(io::ErrorKind::HostUnreachable);
        let host = Host::of(address).ok_or_else(unreachable)?;
        let began = self.network.world.now();
        let mut pause = SECOND;
        loop {
            let outbound = self.network.state.lock().transit_time(self.host, host, 60);
            wait(outbound).await;
            let (out, back) = {
                let mut state = self.network.state.lock();
                let out = state.is_reachable(self.host, host) && state.retransmit_delay(self.host, host).is_none();
                (out, state.is_reachable(host, self.host))
            };
            if out && back {
                let opened = self.open(address, host);
                let back = self.network.state.lock().transit_time(host, self.host, 60);
                wait(back).await;
                return opened.map(|id| self.stream(id, Direction::Out));
            }
            if self.network.world.now() - began > CONNECT_TIMEOUT {
                return Err(io::ErrorKind::TimedOut.into());
            }
            wait(pause).await;
            pause = (pause * 2).min(8 * SECOND);
        }
    }

    /// Handles a connection request at the server's host: adds the connection to the listener's backlog, or refuses it.
    fn open(&self, address: SocketAddr, host: Host) -> io::Result<ConnectionId> {
        let mut state = self.network.state.lock();
        let is_open = !state.blocked_ports.contains(&address);
        let Some(listening) = state.listening.get(&address).filter(|_| is_open) else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        let side = |host, incarnation| Side {
            host,
            incarnation: Some(incarnation),
        };
        let connection = Connection::new(
            side(self.host, self.incarnation),
            side(host, listening.incarnation),
            address,
        );
        let (id, waker) = state.add(address, connection);
        drop(state);
        self.network
            .world
            .trace(format_args!("connect {} {}>{address}", id.0, self.host.0));
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(id)
    }
}

impl super::State {
    fn add(&mut self, address: SocketAddr, connection: Connection) -> (ConnectionId, Option<std::task::Waker>) {
        self.last_id += 1;
        let id = ConnectionId(self.last_id);
        self.connections.insert(id, connection);
        let listening = self.listening.get_mut(&address);
        let waker = listening.and_then(|listening| {
            listening.backlog.push(id);
            listening.waker.take()
        });
        (id, waker)
    }
}

impl SimNetwork {
    /// Picks a connection to `port` of `host`, and replays everything that its client sent on a new connection. The
    /// server thus receives duplicates long after the originals. Returns the number of bytes replayed.
    pub fn repeat(&self, host: Host, port: u16) -> usize {
        let address = host.address(port);
        let mut state = self.state.lock();
        let Some(incarnation) = state.listening.get(&address).map(|listening| listening.incarnation) else {
            return 0;
        };
        let known: Vec<ConnectionId> = state
            .connections
            .iter()
            .filter(|(_, connection)| connection.address == address && connection.may_repeat())
            .map(|(id, _)| *id)
            .collect();
        let picked = state.rng.pick(&known).copied();
        let Some(original) = picked.and_then(|id| state.connections.get(&id)) else {
            return 0;
        };
        let (from, sent) = (original.client.host, original.sent.clone());
        let bytes = sent.len();
        let client = Side {
            host: from,
            incarnation: None,
        };
        let server = Side {
            host,
            incarnation: Some(incarnation),
        };
        let (id, waker) = state.add(address, Connection::new(client, server, address));
        state.send(&self.world, id, Direction::Out, Packet::Data(sent.into()));
        state.send(&self.world, id, Direction::Out, Packet::End);
        drop(state);
        self.schedule(id, Direction::Out);
        if let Some(waker) = waker {
            waker.wake();
        }
        bytes
    }
}

async fn wait(nanos: Nanos) {
    let sleep = with_current(|environment| {
        let clock = &environment.clock;
        clock.sleep_until(clock.now() + std::time::Duration::from_nanos(nanos))
    });
    sleep.await;
}

impl Network for HostNetwork {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move { Ok(Box::new(self.listen(address)?) as Box<dyn Listener>) })
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move { self.connect_to(address.parse().map_err(io::Error::other)?).await })
    }

    fn welcome(&self, stream: Box<dyn Stream>) -> BoxFuture<'_, io::Result<AcceptedConnection>> {
        let names = self.network.certified_names(&*stream);
        Box::pin(async { Ok((stream, names)) })
    }
}

struct SimListener {
    here: HostNetwork,
    address: SocketAddr,
    number: u64,
}

impl SimListener {
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<(Box<dyn Stream>, SocketAddr)>> {
        let mut state = self.here.network.state.lock();
        let listening = state.listening.get_mut(&self.address);
        let listening = listening.filter(|listening| listening.number == self.number);
        let listening = listening.ok_or(io::Error::from(io::ErrorKind::NotConnected))?;
        if listening.backlog.is_empty() {
            listening.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        let id = listening.backlog.remove(0);
        let from = state
            .connections
            .get(&id)
            .map_or(self.here.host, |connection| connection.client.host);
        drop(state);
        let stream = self.here.stream(id, Direction::Back);
        self.here.network.record_caller(&*stream, from);
        // The client's port is irrelevant, so it is a constant.
        Poll::Ready(Ok((stream, from.address(1024))))
    }
}

impl Listener for SimListener {
    fn local_addr(&self) -> SocketAddr {
        self.address
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(poll_fn(|context| self.poll_accept(context)))
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        if self.here.ended.load(Ordering::Relaxed) {
            return;
        }
        let mut state = self.here.network.state.lock();
        let ours = |listening: &Listening| listening.number == self.number;
        if state.listening.get(&self.address).is_some_and(ours) {
            state.listening.remove(&self.address);
        }
    }
}
