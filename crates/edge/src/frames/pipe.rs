//! Buffered reading and writing of frames on a connection.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use client::wire::Code;
use client::wire::frames::{ErrorAnswer, FrameError, FromServer, RawFrame, decode};
use environment::Stream;
use futures::future::poll_fn;
use tokio::io::{AsyncReadExt, AsyncWrite};

use crate::limits;

/// The output buffer capacity that is retained after a flush, in bytes.
const OUTPUT_BYTES_RETAINED: usize = 256 << 10;

/// The minimum free space in the input buffer for a read. With less, more is allocated.
const INPUT_BYTES_LEFT_MIN: usize = 4 << 10;

/// A connection with its unparsed input and pending output.
pub(super) struct Pipe {
    stream: Box<dyn Stream>,
    input: BytesMut,
    output: Vec<u8>,
    written: usize,
    /// Counters of reads and writes, which let the watchdog detect a stall without reading the clock for every
    /// operation.
    pub reads: u64,
    pub writes: u64,
}

/// An error that occurred while reading a frame.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// The input is not a valid frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The connection failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Pipe {
    pub fn new(stream: Box<dyn Stream>) -> Self {
        Pipe {
            stream,
            input: BytesMut::with_capacity(limits::INPUT_BYTES),
            output: Vec::with_capacity(limits::INPUT_BYTES),
            written: 0,
            reads: 0,
            writes: 0,
        }
    }

    /// Removes and returns the next frame from the input buffer, if it is complete.
    pub fn take_frame(&mut self) -> Result<Option<RawFrame>, FrameError> {
        decode(&mut self.input)
    }

    /// Returns whether the input buffer contains the start of a frame.
    pub fn has_partial_frame(&self) -> bool {
        !self.input.is_empty()
    }

    /// Returns the number of bytes waiting to be written.
    pub fn unwritten(&self) -> usize {
        self.output.len() - self.written
    }

    /// Reads once into the input buffer. Returns the number of bytes read, or 0 at the end of the stream.
    pub fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        // In-flight requests share the buffer that they were read into, so fill it before allocating a new one.
        if self.input.capacity() - self.input.len() < INPUT_BYTES_LEFT_MIN {
            self.input.reserve(limits::INPUT_BYTES);
        }
        // Dropping this future is safe, because it holds no state between polls.
        let count = ready!(pin!(self.stream.read_buf(&mut self.input)).poll(context))?;
        self.reads += 1;
        Poll::Ready(Ok(count))
    }

    /// Waits until input is available, and returns its size in bytes, or 0 at the end of the stream.
    pub async fn more(&mut self) -> io::Result<usize> {
        match self.input.len() {
            0 => poll_fn(|context| self.poll_fill(context)).await,
            count => Ok(count),
        }
    }

    /// Returns the stream and its unparsed input.
    pub fn into_parts(self) -> (Box<dyn Stream>, BytesMut) {
        (self.stream, self.input)
    }

    /// Appends a response to the output buffer.
    pub fn push(&mut self, correlation: u64, response: &FromServer) {
        let Err(error) = response.encode(correlation, &mut self.output) else {
            return;
        };
        // Replies are limited to far less than the frame size. If one is too large anyway, the client still needs a
        // response.
        let replacement = FromServer::Error(ErrorAnswer {
            code: Code::Internal,
            detail: format!(
                "the response is too large: {error}; the request was applied, so read its effects from the state"
            ),
            leader_http: None,
        });
        if let Err(error) = replacement.encode(correlation, &mut self.output) {
            tracing::error!(%error, "a response was lost because its replacement error could not be encoded either");
        }
    }

    /// Writes until the output buffer is empty or the stream would block.
    pub fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.output.len() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(context, &self.output[self.written..]))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.written += written;
            self.writes += 1;
        }
        if self.written > 0 {
            self.output.clear();
            self.output.shrink_to(OUTPUT_BYTES_RETAINED);
            self.written = 0;
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Writes all pending output.
    pub async fn flush(&mut self) -> io::Result<()> {
        poll_fn(|context| self.poll_write(context)).await
    }

    /// Returns the next frame, or `None` if the client has closed the connection.
    pub async fn next_frame(&mut self) -> Result<Option<RawFrame>, Error> {
        loop {
            if let Some(frame) = self.take_frame()? {
                return Ok(Some(frame));
            }
            if poll_fn(|context| self.poll_fill(context)).await? == 0 {
                return Ok(None);
            }
        }
    }

    /// Writes all pending output and shuts down the write side. Then drains the input, because closing a socket with
    /// unread data may discard the output that was just written.
    pub async fn close(&mut self) -> io::Result<()> {
        self.flush().await?;
        poll_fn(|context| Pin::new(&mut self.stream).poll_shutdown(context)).await?;
        let mut read = 0;
        while read < limits::DISCARD_BYTES_MAX {
            self.input.clear();
            match poll_fn(|context| self.poll_fill(context)).await? {
                0 => break,
                count => read += count,
            }
        }
        Ok(())
    }
}
