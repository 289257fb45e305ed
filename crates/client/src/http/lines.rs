use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Incoming;

use crate::{Error, limits};

/// A response body that is streamed line by line.
#[derive(Debug)]
pub struct Lines {
    address: String,
    body: Incoming,
    buffer: BytesMut,
    /// The number of leading bytes of the buffer that are known to contain no newline.
    searched: usize,
    ended: bool,
}

impl Lines {
    pub(crate) fn new(address: String, body: Incoming) -> Self {
        Lines {
            address,
            body,
            buffer: BytesMut::new(),
            searched: 0,
            ended: false,
        }
    }

    /// Returns the address of the responding node.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the next line without its terminator, or `None` at the end of the response. Empty lines are heartbeats,
    /// and are skipped. This method is cancel safe.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if the connection fails, and [`Error::Unreadable`] if a line is too long.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            match self.next_or_empty().await? {
                Some(line) if line.is_empty() => {}
                other => return Ok(other),
            }
        }
    }

    /// Like [`Lines::next`], but also returns empty lines.
    pub(crate) async fn next_or_empty(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            if let Some(line) = self.take_line() {
                return Ok(Some(line));
            }
            if self.buffer.len() > limits::LINE_BYTES_MAX {
                return Err(Error::Unreadable {
                    address: self.address.clone(),
                    what: format!("a line exceeds {} bytes", limits::LINE_BYTES_MAX),
                });
            }
            if self.ended {
                let rest = self.buffer.split().freeze();
                self.searched = 0;
                return Ok((!rest.is_empty()).then_some(rest));
            }
            self.ended = !read_frame(&self.address, &mut self.body, &mut self.buffer).await?;
        }
    }

    fn take_line(&mut self) -> Option<Bytes> {
        let Some(at) = self.buffer[self.searched..].iter().position(|byte| *byte == b'\n') else {
            self.searched = self.buffer.len();
            return None;
        };
        let mut line = self.buffer.split_to(self.searched + at + 1).freeze();
        self.searched = 0;
        line.truncate(line.len() - 1);
        if line.last() == Some(&b'\r') {
            line.truncate(line.len() - 1);
        }
        Some(line)
    }
}

/// Appends the next frame of a response body to `buffer`. Returns `false` at the end of the body.
pub(super) async fn read_frame(address: &str, body: &mut Incoming, buffer: &mut BytesMut) -> Result<bool, Error> {
    let frame = body.frame().await.transpose();
    let frame = frame.map_err(|error| Error::Unavailable(format!("{address}: {error}")))?;
    if let Some(data) = frame.as_ref().and_then(|frame| frame.data_ref()) {
        buffer.extend_from_slice(data);
    }
    Ok(frame.is_some())
}
