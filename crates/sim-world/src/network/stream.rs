use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection::{Packet, WINDOW};
use super::{ConnectionId, Direction, SimNetwork};

/// One endpoint of a simulated connection.
pub struct SimStream {
    pub(super) network: SimNetwork,
    pub(super) id: ConnectionId,
    /// The direction in which this endpoint writes.
    pub(super) writes: Direction,
    pub(super) ended: Arc<AtomicBool>,
}

impl SimStream {
    fn check_alive(&self) -> io::Result<()> {
        if self.ended.load(Ordering::Relaxed) {
            Err(io::ErrorKind::NotConnected.into())
        } else {
            Ok(())
        }
    }
}

fn reset() -> io::Error {
    io::ErrorKind::ConnectionReset.into()
}

impl AsyncRead for SimStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_alive()?;
        let mut state = self.network.state.lock();
        let short = state.rng.per_mille(20);
        let limit = if short { 1 + state.rng.index(16) } else { usize::MAX };
        let connection = state.connections.get_mut(&self.id).ok_or_else(reset)?;
        let way = &mut connection.channels[self.writes.reverse().index()];
        if let Some(first) = way.arrived.front_mut() {
            let count = first.len().min(buffer.remaining()).min(limit);
            buffer.put_slice(&first[..count]);
            first.advance(count);
            if first.is_empty() {
                way.arrived.pop_front();
            }
            way.bytes -= count;
            let writer = way.writer.take();
            drop(state);
            if let Some(writer) = writer {
                writer.wake();
            }
            return Poll::Ready(Ok(()));
        }
        if way.reset {
            return Poll::Ready(Err(reset()));
        }
        if way.ended {
            return Poll::Ready(Ok(()));
        }
        way.reader = Some(context.waker().clone());
        Poll::Pending
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_alive()?;
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let mut state = self.network.state.lock();
        let short = state.rng.per_mille(20);
        let limit = if short { 1 + state.rng.index(64) } else { usize::MAX };
        let connection = state.connections.get_mut(&self.id).ok_or_else(reset)?;
        let way = &mut connection.channels[self.writes.index()];
        if way.reset {
            return Poll::Ready(Err(reset()));
        }
        if way.shut {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let capacity = WINDOW.saturating_sub(way.bytes);
        if capacity == 0 {
            way.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = bytes.len().min(capacity).min(limit);
        if self.writes == Direction::Out {
            connection.record(&bytes[..count]);
        }
        let packet = Packet::Data(Bytes::copy_from_slice(&bytes[..count]));
        state.send(&self.network.world, self.id, self.writes, packet);
        drop(state);
        self.network.schedule(self.id, self.writes);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.network.shut(self.id, self.writes);
        Poll::Ready(Ok(()))
    }
}

impl SimNetwork {
    /// Shuts down one direction of a connection, and sends an end-of-stream packet.
    fn shut(&self, id: ConnectionId, writes: Direction) {
        let mut state = self.state.lock();
        let Some(connection) = state.connections.get_mut(&id) else {
            return;
        };
        let way = &mut connection.channels[writes.index()];
        if way.shut {
            return;
        }
        way.shut = true;
        state.send(&self.world, id, writes, Packet::End);
        drop(state);
        self.schedule(id, writes);
    }
}

impl Drop for SimStream {
    fn drop(&mut self) {
        // The connections of a killed process are closed by the simulator.
        if self.ended.load(Ordering::Relaxed) {
            return;
        }
        self.network.shut(self.id, self.writes);
        let mut state = self.network.state.lock();
        if let Some(connection) = state.connections.get_mut(&self.id) {
            connection.sender(self.writes).incarnation = None;
        }
    }
}
