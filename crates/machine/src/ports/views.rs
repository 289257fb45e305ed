//! Read views, which serve many reads as of one index.

use std::sync::Arc;

use super::{Pending, Read, ReadError, ReadResponse};
use crate::{Catalog, Index};

/// An open view.
#[derive(Clone)]
pub struct ReadView {
    /// A random number, which identifies the view on its node.
    pub id: u64,
    pub index: Index,
    pub catalog: Arc<Catalog>,
}

/// The views of one node.
pub trait ReadViews: Send + Sync {
    /// Opens a view of the applied state for a principal. At the limit of views, it waits briefly.
    fn open(&self, principal: String) -> Pending<'_, Result<ReadView, ReadError>>;
    /// Returns a view unless it is closed, and restarts its idle time.
    fn find(&self, id: u64) -> Option<ReadView>;
    /// Performs a read as of the view's index.
    fn read(&self, id: u64, read: Read) -> Pending<'_, Result<ReadResponse, ReadError>>;
    /// Closes a view, if it is open.
    fn close(&self, id: u64);
}
