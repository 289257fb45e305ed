//! The unit of stored state.

use bytes::Bytes;

use crate::Shape;

/// One stored document, in the shape in which it was last written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The document's shape.
    pub shape: Shape,
    pub document: Bytes,
}
