//! Finds the values of a row that finalizing an upgrade discards.

use super::WritePath;
use crate::command::buffer::{RowId, attempt};
use crate::command::move_groups::RoundTrip;
use crate::command::remainders::uncopied;
use crate::tables::model::remainders::patch::{Item, difference};
use crate::{Misuse, Row, Version};

impl WritePath<'_> {
    /// Returns the values of a row that a round trip through the version `next` loses. If the row cannot be converted
    /// back, this sets `is_estimate`. While that is set, it returns the values that are not copied unchanged.
    pub(crate) fn values_lost_in(
        &mut self,
        next: Version,
        at: RowId<'_>,
        row: &Row,
        is_estimate: &mut bool,
    ) -> Result<Vec<Item>, Misuse> {
        if self.buffer.is_expired(at.id, at.key)? {
            return Ok(Vec::new());
        }
        let (_, shape) = self.buffer.tables.find(at.table)?;
        let actual = Row::new(shape, self.remainders.in_shape(&mut self.buffer, at, row, shape)?);
        let reader = self.buffer.tables.other_version(next);
        let mut trip = RoundTrip::default();
        if self.buffer.tables.is_move_source(at.id) {
            trip = self.groups().move_and_reverse(at, &actual.document, !*is_estimate)?;
        } else if let Some((reader, spec)) = reader.and_then(|it| Some((it, it.manifest.table(at.table)?))) {
            if spec.shape == shape {
                return self
                    .remainders
                    .undeclared_in(&mut self.buffer, next, at.table, at, &actual);
            }
            let output = self.remainders.read_as(&mut self.buffer, reader, at, row, spec.shape)?;
            if !*is_estimate {
                trip.reversed = attempt(
                    self.buffer
                        .convert(reader, at.table, at.key, &output, spec.shape, shape),
                )?
                .map(Some);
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
}
