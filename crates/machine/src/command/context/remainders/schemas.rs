//! The effect of row schemas on writes and on restored values.

use bytes::Bytes;

use super::{RowId, attempt};
use crate::command::context::CommandContext;
use crate::tables::model::remainders::patch::{self, Item};
use crate::tables::model::remainders::{Contents, Store};
use crate::tables::model::schema::preserve;
use crate::{ApplicationVersion, Context, Misuse, RowSchema, Shape};

/// The number of violations that are resolved separately, before all of a row's restored values are displaced.
/// Changing this requires a new level.
const VIOLATIONS_MAX: usize = 8;

impl<'a> CommandContext<'a> {
    /// Returns a version's schema for a table, if the version uses `shape`.
    pub(super) fn schema_of(&self, version: &ApplicationVersion, table: &str, shape: Shape) -> Option<&'a RowSchema> {
        version.manifest.table(table).filter(|spec| spec.shape == shape)?;
        self.tables.catalog.contract_of(version)?.row_schemas.get(table)
    }

    /// Writes a row of a migration's source unchanged, because the source decides which fields it has.
    pub(in crate::command::context) fn put_copy(
        &mut self,
        table: &str,
        key: &[u8],
        document: &[u8],
    ) -> Result<(), Misuse> {
        self.is_copying = true;
        let result = self.put(table, key, document);
        self.is_copying = false;
        result
    }

    /// Returns `written` with the stored row's fields that the writer does not declare, or `None` if it stays as it is.
    #[inline]
    pub(in crate::command::context) fn with_undeclared(
        &mut self,
        at: RowId<'_>,
        shape: Shape,
        written: &[u8],
    ) -> Result<Option<Bytes>, Misuse> {
        if self.tables.catalog.remainders.is_empty() || self.is_copying {
            return Ok(None);
        }
        self.preserve_fields(at, shape, written)
    }

    /// Returns another version's newest marker, which has the fewest superseded schemas, and those schemas.
    fn marker(&self, at: RowId<'_>, written: Shape) -> Option<(&'a Store, &'a [RowSchema])> {
        self.stores().iter().rev().find_map(|store| {
            let Contents::Fields {
                rows_of,
                shape,
                superseded,
                ..
            } = &store.contents
            else {
                return None;
            };
            let applies =
                (*rows_of, *shape) == (at.id, written) && store.version != self.tables.version.manifest.version;
            applies.then_some((store, superseded.as_slice()))
        })
    }

    #[inline(never)]
    fn preserve_fields(&mut self, at: RowId<'_>, shape: Shape, written: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let Some((marker, superseded)) = self.marker(at, shape) else {
            return Ok(None);
        };
        let Some(writer) = self.schema_of(self.tables.version, at.table, shape) else {
            return Ok(None);
        };
        let mut document = match self.row(at.id, at.key)? {
            Some(row) if !self.is_expired(at.id, at.key)? => attempt(self.in_shape(at, &row, shape))?,
            Some(_) | None => None,
        };
        // Each pass keeps only the additional fields that its schema does not declare.
        for schema in std::iter::once(writer).chain(superseded) {
            let Some((merged, displaced)) = document.and_then(|it| preserve(schema.parsed(), &it, written)) else {
                return Ok(None);
            };
            self.displace(at, at.table, marker.version, &displaced)?;
            document = Some(merged);
        }
        Ok(document)
    }
}

/// Returns `restored` without the values that violate `schema`, and adds those to `displaced`. `converted` is the document
/// without any restored value.
pub(super) fn without_violations(
    schema: &RowSchema,
    converted: Bytes,
    restored: Bytes,
    displaced: &mut Vec<Item>,
) -> Bytes {
    let schema = schema.parsed();
    if restored == converted || schema.violation(&restored).is_none() || schema.violation(&converted).is_some() {
        return restored;
    }
    let mut items = patch::difference(Some(&restored), Some(&converted));
    let mut document = restored;
    for _ in 0..=VIOLATIONS_MAX {
        let Some(violation) = schema.violation(&document) else {
            return document;
        };
        displaced.extend(items.extract_if(.., |item| item.overlaps(&violation.pointer)));
        document = patch::restore(Some(converted.clone()), &items, displaced).unwrap_or_default();
    }
    displaced.extend(items);
    converted
}
