//! The requests and responses of [`Kind::RepairRead`](crate::peer::frames::Kind::RepairRead).

use bytes::Bytes;
use machine::{Index, Offset, Shape, TableId, record, variants};
use store::state::RowRange;

/// A version of a member's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version {
    /// 0 for the member's checkpoint, 1 for its newest snapshot, and so on.
    pub base: u64,
    /// The entry up to which the member applies its log to that base. Without one, the base is used as it is.
    pub index: Option<Index>,
}
record!(Version { base, index });

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// The response is a [`Page`].
    Rows { version: Version, range: RowRange },
    /// The response is a chunk of the file, which is empty at its end.
    Segment { stream: String, base: Offset, from: u64 },
}
variants!(Request {
    1 Rows { version, range },
    2 Segment { stream, base, from },
});

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageRow {
    pub table: TableId,
    pub key: Bytes,
    pub shape: Shape,
    pub document: Bytes,
}
record!(PageRow {
    table,
    key,
    shape,
    document
});

/// The first rows of a range, in key order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The entry as of which the rows were read, if the member can tell.
    pub index: Option<Index>,
    pub rows: Vec<PageRow>,
    /// Whether the range has no further rows. Otherwise, `rows` is not empty.
    pub is_last: bool,
}
record!(Page { index, rows, is_last });
