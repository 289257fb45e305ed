use bytes::BytesMut;
use hyper::body::Incoming;

use super::lines::read_frame;
use crate::Error;
use crate::wire::{RecordBatch, whole_bytes};

/// A response body that is streamed as record batches.
#[derive(Debug)]
pub(crate) struct Batches {
    address: String,
    body: Incoming,
    buffer: BytesMut,
}

impl Batches {
    pub fn new(address: String, body: Incoming) -> Self {
        Batches {
            address,
            body,
            buffer: BytesMut::new(),
        }
    }

    /// Returns the address of the responding node.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the next batch, or `None` at the end of the response. A batch without events is a heartbeat. This method
    /// is cancel safe.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if the connection fails or ends within a batch, and [`Error::Unreadable`] if the
    /// data is not a valid batch.
    pub async fn next(&mut self) -> Result<Option<RecordBatch>, Error> {
        loop {
            if let Some(batch) = self.take_batch()? {
                return Ok(Some(batch));
            }
            if !read_frame(&self.address, &mut self.body, &mut self.buffer).await? {
                if self.buffer.is_empty() {
                    return Ok(None);
                }
                let reason = format!("{}: the response ended in the middle of a batch", self.address);
                return Err(Error::Unavailable(reason));
            }
        }
    }

    fn take_batch(&mut self) -> Result<Option<RecordBatch>, Error> {
        let unreadable = |what: &str| Error::Unreadable {
            address: self.address.clone(),
            what: what.to_owned(),
        };
        let whole = whole_bytes(&self.buffer).map_err(unreadable)?;
        let Some(whole) = whole.filter(|whole| *whole <= self.buffer.len()) else {
            return Ok(None);
        };
        let batch = self.buffer.split_to(whole).freeze();
        RecordBatch::open(&batch).map(Some).map_err(unreadable)
    }
}
