//! Finds the values of a row that finalizing an upgrade discards.

use bytes::Bytes;

use super::schemas::retain_overlapping;
use super::{RowId, attempt};
use crate::command::context::CommandContext;
use crate::tables::model::remainders::patch::{Item, difference};
use crate::{Misuse, Row, Shape, Version};

/// A row's documents in the upcoming version.
#[derive(Default)]
pub(in crate::command::context) struct RoundTrip {
    pub(in crate::command::context) outputs: Vec<Bytes>,
    /// The result of converting `outputs` back, if that was requested and has succeeded.
    pub(in crate::command::context) reversed: Option<Option<Bytes>>,
    /// The copied fields that the upcoming version's schema does not declare.
    pub(in crate::command::context) undeclared: Vec<Item>,
}

impl CommandContext<'_> {
    /// Returns the values of a row that a round trip through the version `next` loses. If the row cannot be converted
    /// back, this sets `is_estimate`. While that is set, it returns the values that are not copied unchanged.
    pub(crate) fn values_lost_in(
        &mut self,
        next: Version,
        at: RowId<'_>,
        row: &Row,
        is_estimate: &mut bool,
    ) -> Result<Vec<Item>, Misuse> {
        if self.is_expired(at.id, at.key)? {
            return Ok(Vec::new());
        }
        let (_, shape) = self.tables.find(at.table)?;
        let actual = Row::new(shape, self.in_shape(at, row, shape)?);
        let reader = self.tables.other_version(next);
        let mut trip = RoundTrip::default();
        if self.tables.is_move_source(at.id) {
            trip = self.move_and_reverse(at, &actual.document, !*is_estimate)?;
        } else if let Some((reader, spec)) = reader.and_then(|it| Some((it, it.manifest.table(at.table)?))) {
            if spec.shape == shape {
                return self.undeclared_in(next, at.table, at, &actual);
            }
            let output = self.read_as(reader, at, row, spec.shape)?;
            if !*is_estimate {
                trip.reversed = attempt(self.convert(reader, at.table, at.key, &output, spec.shape, shape))?.map(Some);
            }
            trip.outputs.push(output);
        }
        *is_estimate |= trip.reversed.is_none();
        let mut lost = match trip.reversed {
            Some(reversed) => difference(Some(&actual.document), reversed.as_deref()),
            None => uncopied(&actual.document, &trip.outputs),
        };
        lost.extend(trip.undeclared);
        Ok(lost)
    }

    /// Returns the values that a stored row has only in the previous version's `shape`. If the row cannot be converted
    /// back, it returns those that the active version has not copied unchanged.
    pub(crate) fn dropped_values(&mut self, at: RowId<'_>, row: &Row, shape: Shape) -> Result<Vec<Item>, Misuse> {
        match &self.values_only_in(at, row, shape)?[..] {
            [
                Item {
                    pointer,
                    value: Some(whole),
                },
            ] if pointer.is_empty() => {
                let (_, active) = self.tables.find(at.table)?;
                Ok(uncopied(whole, &[self.in_shape(at, row, active)?]))
            }
            items => Ok(items.to_vec()),
        }
    }

    /// Returns the fields of `row` that the active version declares, and that `next` does not declare for `table`.
    pub(in crate::command::context) fn undeclared_in(
        &mut self,
        next: Version,
        table: &str,
        at: RowId<'_>,
        row: &Row,
    ) -> Result<Vec<Item>, Misuse> {
        let old = self.schema_of(self.tables.version, at.table, row.shape);
        let new = self.tables.contract_of(next).and_then(|it| it.row_schemas.get(table));
        old.zip(new)
            .map_or(Ok(Vec::new()), |(old, new)| self.dropped_fields(at, row, old, new))
    }
}

/// Returns the values of `document` that none of `outputs` has under the same name. A renamed field is included, because
/// an equal value under another name can be a coincidence.
fn uncopied(document: &[u8], outputs: &[Bytes]) -> Vec<Item> {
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
