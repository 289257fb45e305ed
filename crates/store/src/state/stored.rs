//! The stored form of rows. Each key is prefixed with its table id, which is big-endian so that a table is one range. Each document is
//! prefixed with its little-endian shape.

use std::ops::Bound;
use std::path::Path;

use bytes::Bytes;
use lsm_tree::Slice;
use machine::{Row, Shape, TableId};

use super::Error;
use super::key::FullKey;

/// The key of the format marker. It is shorter than every row key, and sorts before all of them.
pub(super) const FORMAT_KEY: [u8; 1] = [0];
pub(super) const SHAPE_BYTES: usize = 2;

pub(super) type Bounds = (Bound<Slice>, Bound<Slice>);

pub(super) fn to_row(directory: &Path, value: &[u8]) -> Result<Row, Error> {
    let Some((shape, document)) = value.split_first_chunk::<SHAPE_BYTES>() else {
        return Err(Error::Damaged {
            directory: directory.to_owned(),
            detail: "a row is too short to have a shape".to_owned(),
        });
    };
    Ok(Row {
        shape: Shape(u16::from_le_bytes(*shape)),
        document: Bytes::copy_from_slice(document),
    })
}

/// Returns the stored key bounds for a range of one table.
pub(super) fn bounds(table: TableId, start: &[u8], end: Option<&[u8]>) -> Bounds {
    let stored_key = |table, key| Slice::from(&*FullKey::new(table, key));
    let to = match (end, table.0.checked_add(1)) {
        (Some(end), _) => Bound::Excluded(stored_key(table, end)),
        (None, Some(next)) => Bound::Excluded(stored_key(TableId(next), &[])),
        (None, None) => Bound::Unbounded,
    };
    (Bound::Included(stored_key(table, start)), to)
}

/// Encodes a row in its stored form, replacing the contents of `stored`.
pub(super) fn stored_row(row: &Row, stored: &mut Vec<u8>) {
    stored.clear();
    stored.extend_from_slice(&row.shape.0.to_le_bytes());
    stored.extend_from_slice(&row.document);
}
