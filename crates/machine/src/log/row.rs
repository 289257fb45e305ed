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

impl Row {
    pub(crate) fn new(shape: Shape, document: Bytes) -> Row {
        Row { shape, document }
    }

    /// Creates a row of one of the host's own tables, whose documents have no shape.
    pub(crate) fn system(document: impl Into<Bytes>) -> Row {
        let (shape, document) = (Shape(0), document.into());
        Row { shape, document }
    }
}
