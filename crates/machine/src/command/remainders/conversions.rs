//! A command's latest conversions of stored rows. A write needs the row as its writer read it, and usually follows that
//! read.

use bytes::Bytes;

use crate::command::buffer::RowId;
use crate::{Row, Shape, TableId, Version};

/// The number of conversions. It determines which calls a module receives, so changing it requires a new level.
const CAPACITY: usize = 4;

/// The reader, the table and the target shape of a conversion.
type Purpose = (Version, TableId, Shape);

#[derive(Default)]
pub(super) struct RecentConversions(Vec<Conversion>);

struct Conversion {
    purpose: Purpose,
    key: Vec<u8>,
    row: Row,
    result: Bytes,
}

impl RecentConversions {
    pub(super) fn get(&self, reader: Version, at: RowId<'_>, row: &Row, shape: Shape) -> Option<Bytes> {
        let is_same = |it: &&Conversion| it.purpose == (reader, at.id, shape) && it.key == at.key && it.row == *row;
        self.0.iter().find(is_same).map(|it| it.result.clone())
    }

    pub(super) fn insert(&mut self, reader: Version, at: RowId<'_>, row: &Row, result: Row) {
        let oldest = (self.0.len() == CAPACITY).then(|| self.0.remove(0));
        let mut key = oldest.map(|it| it.key).unwrap_or_default();
        at.key.clone_into(&mut key);
        self.0.push(Conversion {
            purpose: (reader, at.id, result.shape),
            key,
            row: row.clone(),
            result: result.document,
        });
    }
}
