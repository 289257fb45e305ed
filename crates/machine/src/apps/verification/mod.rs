//! Data verification, which converts every stored row to the upcoming version's shape and back before the switch.

mod nodes;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::buffer::RowBuffer;
use crate::command::tables::Tables;
use crate::{
    Applications, Catalog, ChangeId, Index, Misuse, Row, Shape, StateRead, Stop, TableId, TimeMs, VerifiedRows,
};

pub(in crate::apps) use nodes::blockers;
pub use nodes::next_verification;
pub(crate) use nodes::{assign, record_verification};

/// The number of rows after which the converter's instances are recreated.
const ROWS_PER_INSTANCE: u64 = 256;

/// Converts the affected rows to the new version's shape and back, with the same code that would do so after the
/// switch. `is_equal` compares two documents. `should_continue` is polled periodically, and cancels the verification by
/// returning `false`.
///
/// # Errors
/// Fails on a disk or engine error, on cancellation, or if the code is not ready on this node.
pub fn verify_rows(
    catalog: &Catalog,
    id: ChangeId,
    state: &dyn StateRead,
    converter: &mut dyn Applications,
    is_equal: &dyn Fn(&[u8], &[u8]) -> bool,
    should_continue: &dyn Fn() -> bool,
) -> Result<VerifiedRows, Stop> {
    let mut found = VerifiedRows::default();
    let Some(upgrade) = catalog.upgrade(id) else {
        return Ok(found);
    };
    let Some((now, application)) =
        Tables::of(catalog, &upgrade.application).zip(catalog.applications.get(&upgrade.application))
    else {
        return Ok(found);
    };
    let ids = tables_with_rows(catalog, &upgrade.application, application);
    let Some(candidate) = Tables::after_upgrade(catalog, upgrade, &ids) else {
        return Ok(found);
    };
    for table in &candidate.version.manifest.tables {
        let old = now.version.manifest.table(&table.name).map(|old| old.shape);
        // Moved rows are checked by the move itself.
        let has_moved = catalog
            .moved_to(&upgrade.application, upgrade.to, &table.name)
            .is_some();
        let Some(table_id) = ids.get(&table.name).filter(|_| !has_moved) else {
            continue;
        };
        let round_trip = RoundTrip {
            now: &now,
            candidate: &candidate,
            table: &table.name,
            old,
            new: table.shape,
            has_routes: catalog.has(crate::Feature::ConversionRoutes),
            may_differ: catalog.has(crate::Feature::RowChecks) && old != Some(table.shape),
        };
        let mut failure = None;
        state.scan(*table_id, &[], None, false, &mut |key, row| {
            if row.shape == table.shape && old.is_none_or(|old| old == table.shape) {
                return true;
            }
            let mut buffer = RowBuffer::new(&candidate, state, converter, TimeMs::default(), Index::default());

            // Catch panics before they reach the store's scan, which would treat them as corruption of its files.
            let result = Stop::catch_panic(|| check_round_trip(&mut buffer, round_trip, key, row, is_equal));
            match result {
                Ok(None) => {}
                Ok(Some(reason)) => found.fail(&table.name, key, reason),
                Err(stop) => failure = Some(stop),
            }
            drop(buffer);
            found.rows += 1;
            if found.rows.is_multiple_of(ROWS_PER_INSTANCE) {
                converter.end_entry();
                if !should_continue() {
                    failure = Some(Stop::Halt("the node is stopping".to_owned()));
                }
            }
            failure.is_none()
        })?;
        if let Some(stop) = failure {
            return Err(stop);
        }
    }
    converter.end_entry();
    Ok(found)
}

/// Includes retained tables, whose rows become readable again if the new version declares them.
fn tables_with_rows(catalog: &Catalog, name: &str, application: &crate::Application) -> BTreeMap<String, TableId> {
    let retained = catalog.retained_tables(name).map(|(name, id)| (name.to_owned(), id));
    retained.chain(application.tables.clone()).collect()
}

/// The conversions to verify for one table.
#[derive(Clone, Copy)]
struct RoundTrip<'a> {
    now: &'a Tables<'a>,
    candidate: &'a Tables<'a>,
    table: &'a str,
    /// The table's shape in the active version, if that version declares the table.
    old: Option<Shape>,
    new: Shape,
    has_routes: bool,
    /// Whether remainders preserve the values that the round trip changes.
    may_differ: bool,
}

/// Converts a row to the new shape and back. Returns a description of the problem, if there is one.
fn check_round_trip<'a>(
    buffer: &mut RowBuffer<'a>,
    round_trip: RoundTrip<'a>,
    key: &[u8],
    row: &Row,
    is_equal: &dyn Fn(&[u8], &[u8]) -> bool,
) -> Result<Option<String>, Stop> {
    let RoundTrip {
        now,
        candidate,
        table,
        old,
        new,
        has_routes,
        may_differ,
    } = round_trip;
    // The document as the active version reads it now must be computed without the upcoming version's code. The round
    // trip may use that code in both directions, as it would after the switch.
    let mut convert = |(by, reader): (&Tables<'a>, &Tables<'a>), document: &[u8], (from, to)| {
        if from == to {
            Ok(Bytes::copy_from_slice(document))
        } else {
            match by.converter(reader.version, table, from, to) {
                None if has_routes => buffer.convert(reader.version, table, key, document, from, to),
                version => buffer.convert_by(version, table, key, document, from, to),
            }
        }
    };
    let mut all = || -> Result<Option<(Bytes, Bytes)>, Misuse> {
        let Some(old) = old else {
            // The active version does not declare the table, so only the forward conversion is needed.
            return convert((candidate, candidate), &row.document, (row.shape, new)).map(|_| None);
        };
        let before = convert((now, now), &row.document, (row.shape, old))?;
        let up = convert((candidate, candidate), &row.document, (row.shape, new))?;
        let down = convert((candidate, now), &up, (new, old))?;
        Ok(Some((before, down)))
    };
    match all() {
        Ok(None) => Ok(None),
        Ok(Some((before, down))) if may_differ || is_equal(&before, &down) => Ok(None),
        Ok(Some((before, down))) => {
            let what = if old == Some(new) {
                format!("it would be another one in shape {new}")
            } else {
                format!("it is another one after the way to shape {new} and back")
            };
            let [before, down] = [before, down].map(|document| String::from_utf8_lossy(&document).into_owned());
            Ok(Some(format!("{what}: {before} and then {down}")))
        }
        Err(Misuse::Failed(failure)) => Ok(Some(failure.to_string())),
        Err(Misuse::Stop(stop)) => Err(stop),
    }
}
