//! Compares an application's tables in two states, row by row.

use std::collections::BTreeMap;

use bytes::Bytes;
use machine::remainders::Store;
use machine::{Failure, Read, ReadError, ReadValue, Row, StateError, StateRead, TableId};
use store::state::State;

use super::Error;
use super::player::Player;

/// The result of comparing one table.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableCompared {
    /// The table's name.
    pub table: String,
    /// Number of rows that are equal in both states.
    pub rows_equal: u64,
    /// Number of rows that differ or exist in only one state.
    pub rows_different: u64,
    /// Number of differing rows that the candidate version cannot read in at least one state.
    pub rows_unread: u64,
    /// The first differing rows.
    pub samples: Vec<RowDiffers>,
}

/// A row that differs between the two states. If the shapes differ, both sides are converted to the candidate version's
/// shape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowDiffers {
    /// The row's key.
    pub key: Bytes,
    /// The row in the original history.
    pub real: RowRead,
    /// The row with the candidate version.
    pub other: RowRead,
}

/// A row as the candidate version reads it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowRead {
    /// The row does not exist.
    Absent,
    /// The row's document.
    Document(Bytes),
    /// The row exists, but the candidate version fails to read it.
    Failed(Failure),
}

/// The row in each of the two states, by key.
type Pairs = BTreeMap<Bytes, (Option<Row>, Option<Row>)>;

/// A predicate that returns whether a row's difference is expected.
pub(super) type IsExpected<'m> = dyn FnMut(&str, &RowDiffers) -> Result<bool, Error> + 'm;

/// The original state, as the candidate reads it. The two histories can assign different ids to a store of remainders.
struct Original<'a> {
    state: &'a State,
    stores: &'a [Store],
    candidate_stores: &'a [Store],
}

impl Original<'_> {
    fn id_of(&self, table: TableId) -> Option<TableId> {
        let Some(store) = self.candidate_stores.iter().find(|it| it.id == table) else {
            return Some(table);
        };
        self.stores
            .iter()
            .find(|it| it.contents == store.contents)
            .map(|it| it.id)
    }
}

impl StateRead for Original<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        self.id_of(table).map_or(Ok(None), |id| self.state.get(id, key))
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        self.id_of(table)
            .map_or(Ok(()), |id| self.state.scan(id, start, end, reverse, visit))
    }
}

/// Compares the candidate version's tables with the original tables, and returns at most `samples_max` differing rows
/// per table. Rows with different shapes are compared as the candidate version reads them.
pub(super) fn compare_tables(
    candidate: &mut Player,
    application: &str,
    real: &State,
    real_tables: &BTreeMap<String, TableId>,
    real_stores: &[Store],
    samples_max: usize,
    is_expected: &mut IsExpected<'_>,
) -> Result<Vec<TableCompared>, Error> {
    let catalog = candidate.machine.catalog().clone();
    let Some(tables) = catalog.applications.get(application).map(|it| &it.tables) else {
        return Ok(Vec::new());
    };
    let original = Original {
        state: real,
        stores: real_stores,
        candidate_stores: catalog.stores(application),
    };
    let mut compared = Vec::new();
    for (table, id) in tables {
        // Look up the original table by name, because the id of a table that only the candidate has may belong to a
        // different table in the original state.
        let pairs = pairs(real, real_tables.get(table).copied(), &candidate.state, *id)?;
        let result = compare(
            candidate,
            application,
            table,
            &original,
            pairs,
            samples_max,
            is_expected,
        )?;
        compared.push(result);
    }
    candidate.end_reads();
    Ok(compared)
}

fn pairs(real: &State, real_id: Option<TableId>, other: &State, id: TableId) -> Result<Pairs, Error> {
    let mut pairs = Pairs::new();
    if let Some(real_id) = real_id {
        real.scan(real_id, &[], None, false, &mut |key, row| {
            pairs.insert(Bytes::copy_from_slice(key), (Some(row.clone()), None));
            true
        })?;
    }
    other.scan(id, &[], None, false, &mut |key, row| {
        match pairs.get_mut(key) {
            Some(pair) => pair.1 = Some(row.clone()),
            None => drop(pairs.insert(Bytes::copy_from_slice(key), (None, Some(row.clone())))),
        }
        true
    })?;
    Ok(pairs)
}

fn compare(
    candidate: &mut Player,
    application: &str,
    table: &str,
    state: &Original<'_>,
    pairs: Pairs,
    samples_max: usize,
    is_expected: &mut IsExpected<'_>,
) -> Result<TableCompared, Error> {
    let mut compared = TableCompared {
        table: table.to_owned(),
        ..TableCompared::default()
    };
    for (key, (real, other)) in pairs {
        if real == other {
            compared.rows_equal += 1;
            continue;
        }
        let is_reshaped = real.as_ref().map(|row| row.shape) != other.as_ref().map(|row| row.shape);
        let read = Read::Get {
            application: application.to_owned(),
            table: table.to_owned(),
            key: key.clone(),
        };
        let real = match real {
            Some(_) if is_reshaped => row_read(candidate.read_from(&read, state))?,
            real => as_stored(real),
        };
        let other = match other {
            Some(_) if is_reshaped => row_read(candidate.read(&read))?,
            other => as_stored(other),
        };
        let row = RowDiffers { key, real, other };
        if row.real == row.other || is_expected(table, &row)? {
            compared.rows_equal += 1;
            continue;
        }
        compared.rows_different += 1;
        let is_unread = matches!(row.real, RowRead::Failed(_)) || matches!(row.other, RowRead::Failed(_));
        compared.rows_unread += u64::from(is_unread);
        if compared.samples.len() < samples_max {
            compared.samples.push(row);
        }
    }
    Ok(compared)
}

fn as_stored(row: Option<Row>) -> RowRead {
    row.map_or(RowRead::Absent, |row| RowRead::Document(row.document))
}

/// Converts a read result to a [`RowRead`]. A failure of the candidate version is a result to report, not an error.
fn row_read(value: Result<ReadValue, ReadError>) -> Result<RowRead, Error> {
    match value {
        Ok(ReadValue::Document(document)) => Ok(document.map_or(RowRead::Absent, RowRead::Document)),
        Ok(
            ReadValue::Pairs { .. }
            | ReadValue::Usage(_)
            | ReadValue::Feed { .. }
            | ReadValue::Remainders(_)
            | ReadValue::Reply(_)
            | ReadValue::Refused(_),
        ) => Ok(RowRead::Absent),
        Err(ReadError::Failed(failure)) => Ok(RowRead::Failed(failure)),
        Err(error) => Err(Error::unreadable(error)),
    }
}
