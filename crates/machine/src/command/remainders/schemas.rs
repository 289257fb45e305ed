//! The effect of row schemas on writes and on restored values.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Remainders;
use crate::command::buffer::{RowBuffer, RowId, attempt};
use crate::tables::model::remainders::patch::{self, Item, retain_overlapping};
use crate::tables::model::remainders::{Contents, Store};
use crate::tables::model::schema::{preserve, undeclared_fields};
use crate::{ApplicationVersion, Misuse, Row, RowSchema, Shape, TableId};

/// The number of violations that are resolved separately, before all of a row's restored values are displaced.
/// Changing this requires a new level.
const VIOLATIONS_MAX: usize = 8;

/// A store with [`Contents::Fields`].
struct Marker<'a> {
    store: &'a Store,
    schema: &'a RowSchema,
    superseded: &'a [RowSchema],
}

/// Returns the fields that `schema` does not declare, or the whole document if it is too complex to examine.
fn undeclared(schema: &RowSchema, document: &[u8]) -> Vec<Item> {
    undeclared_fields(schema.parsed(), document).unwrap_or_else(|| patch::difference(Some(document), None))
}

impl Remainders {
    /// Displaces the protected fields of a stored row that `after` replaces in another shape, where no marker protects
    /// them.
    pub(super) fn displace_reshaped_fields(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        after: &Row,
    ) -> Result<(), Misuse> {
        let is_other = |store: &Store| matches!(store.contents, Contents::Fields { rows_of, shape, .. } if rows_of == at.id && shape != after.shape);
        if buffer.stores().iter().any(is_other)
            && let Some(stored) = buffer.row(at.id, at.key)?.filter(|it| it.shape != after.shape)
        {
            let schema = schema_of(buffer, buffer.tables.version, at.table, after.shape);
            self.displace_protected(buffer, (at, &stored), (at, after), schema)?;
        }
        Ok(())
    }

    /// Copies the protected fields of a source row to the displaced values of its target row.
    pub(crate) fn copy_protected_fields(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        from: RowId<'_>,
        to: RowId<'_>,
    ) -> Result<(), Misuse> {
        if buffer
            .stores()
            .iter()
            .any(|it| it.is_marker() && it.rows_of() == Some(from.id))
            && let Some((.., upgrade)) = buffer.tables.catalog.migration_change(buffer.application())
            && let Some((source, target)) = buffer.row(from.id, from.key)?.zip(buffer.row(to.id, to.key)?)
        {
            // In a split, the main part receives these fields, whichever part stores the displaced values.
            let main = buffer
                .tables
                .moving()
                .into_iter()
                .flat_map(|it| &it.moves)
                .find(|it| it.from == from.id && it.is_main_part() && !it.is_converted);
            let (table, target) = main.map_or((to.table, &target), |it| (it.spec.to.as_str(), &source));
            let schema = buffer
                .tables
                .catalog
                .row_schema(buffer.application(), upgrade.to, table)
                .cloned();
            self.displace_protected(buffer, (from, &source), (to, target), schema.as_ref())?;
        }
        Ok(())
    }

    /// Displaces the protected fields of `row`, except those that `successor` contains and its schema `new` declares.
    fn displace_protected(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        (from, row): (RowId<'_>, &Row),
        (to, successor): (RowId<'_>, &Row),
        new: Option<&RowSchema>,
    ) -> Result<(), Misuse> {
        let Some(marker) = markers_of(buffer, from.id, row.shape).next() else {
            return Ok(());
        };
        let last = if marker.store.is_closed_marker() {
            marker.superseded.last()
        } else {
            schema_of(
                buffer,
                buffer.tables.before.unwrap_or(buffer.tables.version),
                from.table,
                row.shape,
            )
        };
        let mut items = last.map(|it| undeclared(it, &row.document)).unwrap_or_default();
        if items.is_empty() {
            return Ok(());
        }
        for schema in marker.superseded {
            retain_overlapping(&mut items, &undeclared(schema, &row.document));
        }
        if let Some(new) = new {
            let mut lost = patch::difference(Some(&row.document), Some(&successor.document));
            lost.extend(undeclared(new, &successor.document));
            retain_overlapping(&mut items, &lost);
        }
        self.displace(buffer, to, from.table, marker.store.version, &items)
    }

    /// Returns a stored row's fields that `old` declares and `new` does not.
    pub(crate) fn dropped_fields(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        row: &Row,
        old: &RowSchema,
        new: &RowSchema,
    ) -> Result<Vec<Item>, Misuse> {
        let (_, shape) = buffer.tables.find(at.table)?;
        self.dropped_fields_in(buffer, at, row, shape, (old, new))
    }

    /// Like [`Remainders::dropped_fields`], for schemas of `shape`.
    pub(crate) fn dropped_fields_in(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        row: &Row,
        shape: Shape,
        (old, new): (&RowSchema, &RowSchema),
    ) -> Result<Vec<Item>, Misuse> {
        let document = self.in_shape(buffer, at, row, shape)?;
        let foreign = undeclared_fields(old.parsed(), &document).into_iter().flatten();
        let foreign: BTreeSet<String> = foreign.map(|item| item.pointer).collect();
        let mut items = undeclared(new, &document);
        items.retain(|item| !foreign.contains(&item.pointer));
        Ok(items)
    }

    /// Returns `written` with the stored row's fields that the writer does not declare, or `None` if it stays as it is.
    #[inline(never)]
    pub(crate) fn preserve_fields(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        shape: Shape,
        written: &[u8],
    ) -> Result<Option<Bytes>, Misuse> {
        let Some(writer) = schema_of(buffer, buffer.tables.version, at.table, shape) else {
            return Ok(None);
        };
        // The version of a transferred marker is that of another cluster, so the number alone proves nothing.
        let is_own =
            |it: &Marker<'_>| it.store.version == buffer.tables.version.manifest.version && it.schema == writer;
        let markers: Vec<_> = markers_of(buffer, at.id, shape).filter(|it| !is_own(it)).collect();
        let Some(marker) = markers.first() else {
            return Ok(None);
        };
        let others: Vec<_> = markers.iter().map(|it| it.schema.parsed()).collect();
        let mut document = match buffer.row(at.id, at.key)? {
            Some(row) if !buffer.is_expired(at.id, at.key)? => attempt(self.in_shape(buffer, at, &row, shape))?,
            Some(_) | None => None,
        };
        let variants = buffer.tables.catalog.variants();
        // Each pass keeps only the additional fields that its schema does not declare.
        for schema in std::iter::once(writer).chain(marker.superseded) {
            let Some((merged, displaced)) =
                document.and_then(|it| preserve(schema.parsed(), &others, variants, &it, written))
            else {
                return Ok(None);
            };
            self.displace(buffer, at, at.table, marker.store.version, &displaced)?;
            document = Some(merged);
        }
        Ok(document)
    }
}

/// Returns a version's schema for a table, if the version uses `shape`.
pub(crate) fn schema_of<'a>(
    buffer: &RowBuffer<'a>,
    version: &ApplicationVersion,
    table: &str,
    shape: Shape,
) -> Option<&'a RowSchema> {
    version.manifest.table(table).filter(|spec| spec.shape == shape)?;
    buffer.tables.catalog.contract_of(version)?.row_schemas.get(table)
}

/// Returns the markers of a table's rows in one shape. The newest comes first, and has the fewest superseded schemas.
fn markers_of<'a>(
    buffer: &RowBuffer<'a>,
    table: TableId,
    row_shape: Shape,
) -> impl Iterator<Item = Marker<'a>> + use<'a> {
    buffer.stores().iter().rev().filter_map(move |store| {
        let Contents::Fields {
            rows_of,
            shape,
            schema,
            superseded,
            ..
        } = &store.contents
        else {
            return None;
        };
        ((*rows_of, *shape) == (table, row_shape)).then_some(Marker {
            store,
            schema,
            superseded,
        })
    })
}

/// Returns `restored` without the values that violate `schema`, and adds those to `displaced`. `converted` is the document
/// without any restored value.
pub(crate) fn without_violations(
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
