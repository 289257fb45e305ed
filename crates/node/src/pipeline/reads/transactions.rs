//! Reads the state of Kafka transactions that is not held in memory.

use std::ops::Range;

use machine::kafka::{self, Aborted, Transaction};
use machine::{Offset, ReadError};

use super::{Job, Reader, Readers};

impl Readers {
    /// See [`machine::Topics::aborted`].
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn aborted(&self, stream: String, offsets: Range<Offset>) -> Result<Vec<Aborted>, ReadError> {
        self.dispatch(|reply| Job::Aborted(stream.clone(), offsets.clone(), reply))
            .await
    }

    /// See [`machine::Topics::producers`].
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn producers(&self, query: kafka::ProducerQuery) -> Result<kafka::ProducerPage, ReadError> {
        self.dispatch(|reply| Job::Producers(query.clone(), reply)).await
    }

    /// See [`machine::Topics::transactions`].
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn transactions(&self, from: String, count: usize) -> Result<Vec<(String, Transaction)>, ReadError> {
        self.dispatch(|reply| Job::Transactions(from.clone(), count, reply))
            .await
    }
}

impl Reader {
    pub(super) fn aborted(&self, stream: &str, offsets: Range<Offset>) -> Result<Vec<Aborted>, ReadError> {
        let found = kafka::aborted(&self.version().1, stream, offsets);
        found.map_err(|error| ReadError::Unavailable(error.to_string()))
    }

    pub(super) fn producers(&self, query: &kafka::ProducerQuery) -> Result<kafka::ProducerPage, ReadError> {
        let (catalog, rows) = self.version();
        let found = kafka::producers(&catalog, &rows, query);
        found.map_err(|error| ReadError::Unavailable(error.to_string()))
    }

    pub(super) fn transactions(&self, from: &str, count: usize) -> Result<Vec<(String, Transaction)>, ReadError> {
        let (catalog, rows) = self.version();
        let found = kafka::transactions(&catalog, &rows, from, count);
        found.map_err(|error| ReadError::Unavailable(error.to_string()))
    }
}
