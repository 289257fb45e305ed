//! The event loop of a binary protocol connection. It reads requests and writes responses until either side closes the
//! connection.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use client::wire::Code;
use client::wire::frames::{FromClient, FromServer};
use environment::BoxFuture;
use futures::StreamExt;
use futures::future::{poll_fn, select};
use futures::stream::FuturesUnordered;
use machine::TimeMs;

use super::Frames;
use super::batcher::{CommandBatcher, Job};
use super::handlers::Responses;
use super::pipe::Pipe;
use crate::authenticator::AuthenticatedClient;
use crate::codes::ApiError;
use crate::limits;
use crate::server::error::{CONNECTION, ConnectionError, error_frame};

/// The state of the connection's input side.
enum InputState {
    /// The connection accepts requests.
    Open,
    /// The node is stopping, another cluster has taken over, or the client's credentials have expired. New requests are
    /// rejected, and in-flight requests complete.
    Stopping,
    /// The input has ended. The error, if any, is sent after the last response.
    Ended(Option<ApiError>),
}

/// A watchdog that detects a stalled or idle connection.
struct Watchdog<'a> {
    frames: &'a Frames,
    tick: BoxFuture<'static, ()>,
    reads: u64,
    writes: u64,
    idle_ticks: u32,
}

impl Frames {
    /// Serves requests until the client or the node closes the connection. The node closes it at the time `expires`, so
    /// that the client reconnects with renewed credentials.
    pub(super) async fn exchange(
        &self,
        pipe: &mut Pipe,
        client: &AuthenticatedClient,
        expires: Option<TimeMs>,
    ) -> Result<(), ConnectionError> {
        let mut batcher = CommandBatcher::of(client.principal.caller.clone().map(Arc::new));
        let connection = machine::ConnectionId(self.connections.fetch_add(1, std::sync::atomic::Ordering::Relaxed));
        let mut running = FuturesUnordered::new();
        let mut in_flight = 0;
        let mut reading = InputState::Open;
        let mut watchdog = Watchdog::new(self);
        let mut stopping = pin!(async {
            let expired = pin!(self.server.security.wait_for_expiry(expires));
            let stopped = pin!(self.server.stopping.triggered());
            select(select(stopped, self.cluster.handed_over()), expired).await;
        });
        poll_fn(|context| {
            if matches!(reading, InputState::Open) && stopping.as_mut().poll(context).is_ready() {
                reading = InputState::Stopping;
            }
            if let Poll::Ready(refusal) = watchdog.poll(context, pipe, running.is_empty()) {
                return Poll::Ready(Err(ConnectionError::Protocol(refusal)));
            }
            loop {
                let mut moved = false;
                while pipe.unwritten() < limits::OUTPUT_BYTES_MAX {
                    let next: Poll<Option<Responses>> = running.poll_next_unpin(context);
                    let Poll::Ready(Some(responses)) = next else {
                        break;
                    };
                    in_flight -= responses.len();
                    for (correlation, response) in &responses {
                        pipe.push(*correlation, response);
                    }
                    moved = true;
                }
                if let Poll::Ready(Err(error)) = pipe.poll_write(context) {
                    return Poll::Ready(Err(error.into()));
                }
                let free = self.server.limits.in_flight_max.saturating_sub(in_flight);
                let start = |job: Job| {
                    in_flight += job.response_count();
                    running.push(self.handle(job, connection, client));
                };
                match self.start_requests(context, pipe, &mut reading, &mut batcher, free, start) {
                    Ok(taken) => moved |= taken,
                    Err(error) => return Poll::Ready(Err(error.into())),
                }
                let is_drained = running.is_empty() && pipe.unwritten() == 0;
                if is_drained && let Some(ended) = reading.finish(pipe) {
                    return Poll::Ready(ended);
                }
                if !moved {
                    return Poll::Pending;
                }
            }
        })
        .await
    }

    /// Reads and starts at most `free` available requests. Returns false if there was no input to process.
    fn start_requests(
        &self,
        context: &mut Context<'_>,
        pipe: &mut Pipe,
        reading: &mut InputState,
        batcher: &mut CommandBatcher,
        free: usize,
        mut start: impl FnMut(Job),
    ) -> io::Result<bool> {
        let taken = self.read_requests(context, pipe, reading, free, |correlation, request| {
            batcher.add(correlation, request).for_each(&mut start);
        });
        batcher.flush().into_iter().for_each(start);
        taken
    }

    fn read_requests(
        &self,
        context: &mut Context<'_>,
        pipe: &mut Pipe,
        reading: &mut InputState,
        free: usize,
        mut take: impl FnMut(u64, FromClient),
    ) -> io::Result<bool> {
        let mut taken = 0;
        while taken < free && pipe.unwritten() < limits::OUTPUT_BYTES_MAX {
            if let InputState::Ended(_) = reading {
                break;
            }
            let frame = match pipe.take_frame() {
                Ok(Some(frame)) => frame,
                Ok(None) => match pipe.poll_fill(context) {
                    Poll::Ready(Ok(0)) => {
                        *reading = InputState::Ended(None);
                        return Ok(true);
                    }
                    Poll::Ready(Ok(_)) => continue,
                    Poll::Ready(Err(error)) => return Err(error),
                    Poll::Pending => break,
                },
                Err(error) => {
                    *reading = InputState::Ended(Some(ApiError::malformed(error.to_string())));
                    return Ok(true);
                }
            };
            taken += 1;
            match (FromClient::decode(&frame), &reading) {
                (Ok(request), InputState::Open) => take(frame.correlation, request),
                (Ok(_), InputState::Stopping | InputState::Ended(_)) => pipe.push(frame.correlation, &stopping_error()),
                (Err(error), _) => {
                    *reading = InputState::Ended(Some(ApiError::malformed(error.to_string())));
                }
            }
        }
        Ok(taken > 0)
    }
}

impl InputState {
    /// Queues the final frame and returns the connection's result, or returns `None` if the connection stays open. Call
    /// this only after every request has been answered.
    fn finish(&self, pipe: &mut Pipe) -> Option<Result<(), ConnectionError>> {
        match self {
            InputState::Open => None,
            InputState::Stopping => {
                pipe.push(CONNECTION, &stopping_error());
                Some(Ok(()))
            }
            InputState::Ended(None) => Some(Ok(())),
            InputState::Ended(Some(refusal)) => {
                pipe.push(CONNECTION, &error_frame(refusal));
                Some(Err(refusal.clone().into()))
            }
        }
    }
}

fn stopping_error() -> FromServer {
    error_frame(&ApiError::new(
        Code::Unavailable,
        "this node no longer serves this connection, so the request had no effect: reconnect here or to another \
             node",
    ))
}

impl<'a> Watchdog<'a> {
    fn new(frames: &'a Frames) -> Self {
        Watchdog {
            frames,
            tick: Watchdog::next_tick(frames),
            reads: 0,
            writes: 0,
            idle_ticks: 0,
        }
    }

    fn next_tick(frames: &Frames) -> BoxFuture<'static, ()> {
        let clock = &frames.server.environment.clock;
        clock.sleep_until(clock.now() + frames.server.limits.frame_time_max.max(limits::TICK_MIN))
    }

    /// Completes with a reason if the connection has stalled mid-frame or has been idle for too long. The underlying
    /// stream detects a client that does not read its responses.
    fn poll(&mut self, context: &mut Context<'_>, pipe: &mut Pipe, nothing_runs: bool) -> Poll<String> {
        while Pin::new(&mut self.tick).poll(context).is_ready() {
            self.tick = Watchdog::next_tick(self.frames);
            let limit = self.frames.server.limits.frame_time_max;
            let no_write = pipe.writes == self.writes;
            let no_read = pipe.reads == self.reads;
            (self.reads, self.writes) = (pipe.reads, pipe.writes);
            // Pending output pauses reading, so the connection does not count as idle.
            if pipe.unwritten() > 0 {
                self.idle_ticks = 0;
                continue;
            }
            self.idle_ticks = if no_read && no_write && nothing_runs {
                self.idle_ticks.saturating_add(1)
            } else {
                0
            };
            let reason = if no_read && no_write && nothing_runs && pipe.has_partial_frame() {
                format!("the rest of a frame did not arrive within {limit:?}")
            } else if limit * self.idle_ticks >= self.frames.server.limits.idle_time_max {
                "the connection was idle for too long".to_owned()
            } else {
                continue;
            };
            pipe.push(CONNECTION, &error_frame(&ApiError::malformed(reason.clone())));
            return Poll::Ready(reason);
        }
        Poll::Pending
    }
}
