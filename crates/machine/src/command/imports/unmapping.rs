//! Derives a source row from its local rows, because a reverse migration has no provenance.

use bytes::Bytes;

use super::{Imports, RowName};
use crate::command::buffer::attempt;
use crate::command::move_groups;
use crate::migration::model::mapping::{MappedMove, MappedTable};
use crate::tables::model::remainders::patch;
use crate::{ClusterId, Misuse, Shape, TimeMs};

impl Imports<'_> {
    /// Returns the source row of `rows`, which are local tables and keys. `shape` is the shape in which `source` sends it.
    pub(crate) fn unmap_row(
        &mut self,
        table: MappedTable<'_>,
        source: ClusterId,
        rows: &[(&str, &[u8])],
        shape: Shape,
    ) -> Result<Option<Bytes>, Misuse> {
        let (mapping, name) = (table.mapping, table.spec.to.as_str());
        if !mapping.consumes(name) {
            return rows
                .first()
                .map_or(Ok(None), |(_, key)| self.stored_as(name, key, Some(shape)));
        }
        let (mut document, mut items) = (None, Vec::new());
        for one in mapping.moves_from(name) {
            let Some((_, key)) = rows.iter().find(|(table, _)| *table == one.target) else {
                continue;
            };
            let Some(program) = &one.opposite.document else {
                document = self.stored_as(one.target, key, Some(shape))?.or(document);
                continue;
            };
            if let Some(row) = self.stored_as(one.target, key, None)? {
                document = self.combine(RowName::of_move(one, key), program, Some(&row), document.as_deref())?;
            }
            if let Some(group) = move_groups::group_from(&self.path.buffer, source, name, one.target, key)? {
                items = group.items;
            }
        }
        Ok(patch::restore(document, &items, &mut Vec::new()))
    }

    /// Returns the expiry time of the source row that provides a part of a local row, if there is such a source row.
    /// `time` is that of the local row.
    pub(crate) fn unmap_expiry(
        &mut self,
        table: MappedTable<'_>,
        source: ClusterId,
        local: &str,
        key: &Bytes,
        time: Option<TimeMs>,
    ) -> Result<Option<Option<TimeMs>>, Misuse> {
        let group = move_groups::group_from(&self.path.buffer, source, &table.spec.to, local, key)?;
        let retained = group.and_then(|group| group.expiry).filter(|it| it.derived == time);
        Ok(self
            .unmap_key(table, source, local, key)?
            .map(|_| retained.map_or(time, |it| it.actual)))
    }

    /// Returns the key of the source row that provides a row of the table `local`, or a part of it, if there is one.
    pub(crate) fn unmap_key(
        &mut self,
        table: MappedTable<'_>,
        source: ClusterId,
        local: &str,
        key: &Bytes,
    ) -> Result<Option<Bytes>, Misuse> {
        let name = table.spec.to.as_str();
        if let Some(group) = move_groups::group_from(&self.path.buffer, source, name, local, key)? {
            return Ok((!group.is_absent()).then_some(group.key));
        }
        let one = table.mapping.moves_from(name).find(|one| one.target == local);
        let Some((one, row)) = one.zip(self.stored_as(local, key, None)?) else {
            return Ok(None);
        };
        if let Some(program) = &one.opposite.document
            && attempt(self.combine(RowName::of_move(one, key), program, Some(&row), None))? == Some(None)
        {
            return Ok(None);
        }
        let direction = one.opposite;
        self.moved_key(MappedMove { direction, ..one }, key, &row)
    }
}
