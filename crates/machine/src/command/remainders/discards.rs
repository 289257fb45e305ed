//! Compares the documents of a row, to find the values that only one version has.

use bytes::Bytes;

use super::Remainders;
use super::schemas::schema_of;
use crate::command::buffer::{RowBuffer, RowId};
use crate::tables::model::remainders::patch::{Item, difference, retain_overlapping};
use crate::{Misuse, Row, Shape, Version};

impl Remainders {
    /// Returns the values that a stored row has only in the previous version's `shape`. If the row cannot be converted
    /// back, it returns those that the active version has not copied unchanged.
    pub(crate) fn dropped_values(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        row: &Row,
        shape: Shape,
    ) -> Result<Vec<Item>, Misuse> {
        match &self.values_only_in(buffer, at, row, shape)?[..] {
            [
                Item {
                    pointer,
                    value: Some(whole),
                },
            ] if pointer.is_empty() => {
                let (_, active) = buffer.tables.find(at.table)?;
                Ok(uncopied(whole, &[self.in_shape(buffer, at, row, active)?]))
            }
            items => Ok(items.to_vec()),
        }
    }

    /// Returns the fields of `row` that the active version declares, and that `next` does not declare for `table`.
    pub(crate) fn undeclared_in(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        next: Version,
        table: &str,
        at: RowId<'_>,
        row: &Row,
    ) -> Result<Vec<Item>, Misuse> {
        let old = schema_of(buffer, buffer.tables.version, at.table, row.shape);
        let new = buffer.tables.contract_of(next).and_then(|it| it.row_schemas.get(table));
        old.zip(new).map_or(Ok(Vec::new()), |(old, new)| {
            self.dropped_fields(buffer, at, row, old, new)
        })
    }
}

/// Returns the values of `document` that none of `outputs` has under the same name. A renamed field is included, because
/// an equal value under another name can be a coincidence.
pub(crate) fn uncopied(document: &[u8], outputs: &[Bytes]) -> Vec<Item> {
    let mut lost = difference(Some(document), outputs.first().map(|it| &it[..]));
    for output in outputs.iter().skip(1) {
        let missing = difference(Some(document), Some(output));
        if lost.iter().any(|it| it.pointer.is_empty()) {
            lost = missing;
        } else {
            retain_overlapping(&mut lost, &missing);
        }
    }
    lost
}
