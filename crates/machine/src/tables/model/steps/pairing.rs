//! Pairs converted rows with actual rows by content. An array does not record the keys of the rows that it replaces.

use std::collections::{BTreeMap, BTreeSet};

use super::{Name, Rows};
use crate::tables::model::remainders::equality::{Members, members};

/// The number of field names above which rows are not paired. Changing it requires a new level.
const FIELDS_MAX: usize = 256;

/// The number of comparisons of fields above which no hidden rows are found. Changing it requires a new level.
const COMPARISONS_MAX: usize = 1 << 20;

type Content<'r> = Vec<Option<&'r [u8]>>;

/// Returns the actual rows of `table` that a write leaves unchanged, each with its name in `after`.
pub(super) fn unchanged_rows<'r>(
    table: &str,
    actual: &'r Rows,
    before: &'r Rows,
    after: &'r Rows,
) -> Vec<(&'r Name, &'r Name)> {
    let pairs = pair(table, actual, before).unwrap_or_default().into_iter();
    let pairs = pairs.filter(|(_, converted)| before.get(*converted) == after.get(*converted));
    // A row cannot keep a key that the conversion now gives to another one.
    pairs
        .filter(|(own, converted)| own == converted || !after.contains_key(*own))
        .collect()
}

/// Returns the actual rows of `table` whose documents a write changes, each with its name in `before` and `after`. It returns
/// none if rows have only changed places, as they do if their keys are positions.
pub(super) fn edited_rows<'r>(
    table: &str,
    actual: &'r Rows,
    before: &'r Rows,
    after: &'r Rows,
) -> Vec<(&'r Name, &'r Name)> {
    let mut pairs = pair(table, actual, before).unwrap_or_default();
    let earlier: BTreeSet<_> = pairs
        .iter()
        .map(|(_, converted)| &before[*converted].document)
        .collect();
    pairs.retain(|(own, converted)| {
        after.get(*converted).is_some_and(|it| *it != before[*converted])
            && (own == converted || !after.contains_key(*own))
    });
    let has_shifted = pairs.iter().any(|(_, converted)| {
        let document = &after[*converted].document;
        *document != before[*converted].document && earlier.contains(document)
    });
    if has_shifted { Vec::new() } else { pairs }
}

fn objects<'r>(table: &str, rows: &'r Rows) -> Option<Vec<(&'r Name, Members<'r>)>> {
    let own = rows.iter().filter(|(name, _)| name.0 == table);
    own.map(|(name, value)| Some((name, members(&value.document)?)))
        .collect()
}

/// Returns the actual rows of `table` that the other layout does not represent, such as all children but the first. This
/// requires each converted row to have more fields in common with one actual row than with any other.
pub(super) fn hidden_rows<'r>(table: &str, actual: &'r Rows, converted: &Rows) -> Option<BTreeSet<&'r Name>> {
    let (actual, converted) = (objects(table, actual)?, objects(table, converted)?);
    let fields: usize = converted.iter().map(|(_, row)| row.len()).sum();
    if actual.len() <= converted.len() || actual.len() * fields > COMPARISONS_MAX {
        return None;
    }
    let mut hidden = BTreeSet::from_iter(actual.iter().map(|(name, _)| *name));
    for (_, row) in &converted {
        let common = |other: &Members<'_>| row.iter().filter(|(field, it)| other.get(*field) == Some(*it)).count();
        let mut ranked = Vec::from_iter(actual.iter().map(|(name, other)| (common(other), *name)));
        ranked.sort_unstable();
        let [.., (second, _), (best, name)] = ranked[..] else {
            return None;
        };
        if best == second || !hidden.remove(name) {
            return None;
        }
    }
    Some(hidden)
}

/// Returns each actual row with its converted row, if they correspond one to one. Only the fields that distinguish the
/// converted rows are compared, because any other field may be a default for a value that the conversion has lost.
pub(crate) fn pair<'r>(table: &str, actual: &'r Rows, converted: &'r Rows) -> Option<Vec<(&'r Name, &'r Name)>> {
    let (actual, converted) = (objects(table, actual)?, objects(table, converted)?);
    let (_, first) = converted.first()?;
    let mut fields: BTreeSet<_> = converted.iter().flat_map(|(_, row)| row.keys()).collect();
    if fields.len() > FIELDS_MAX {
        return None;
    }
    fields.retain(|field| converted.iter().any(|(_, row)| row.get(*field) != first.get(*field)));
    let count = actual.len().max(converted.len());
    let [actual, converted] = [&actual, &converted].map(|rows| {
        let content =
            |row: &Members<'r>| -> Content<'r> { fields.iter().map(|field| row.get(*field).copied()).collect() };
        BTreeMap::from_iter(rows.iter().map(|(name, row)| (content(row), *name)))
    });
    let corresponds = actual.len() == count && actual.keys().eq(converted.keys());
    corresponds.then(|| actual.into_values().zip(converted.into_values()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::model::steps::Value;

    fn rows(rows: &[(&'static str, u8)]) -> Rows {
        let value = |count| Value {
            document: format!("{{\"count\":{count}}}").into(),
            expires: None,
        };
        rows.iter()
            .map(|(key, count)| (("lines".to_owned(), (*key).into()), value(count)))
            .collect()
    }

    #[test]
    fn changed_key_is_a_change() {
        let [actual, before, after] = ["c/17", "c/x", "d/x"].map(|key| rows(&[(key, 1)]));
        assert_eq!(unchanged_rows("lines", &actual, &before, &before).len(), 1);
        assert_eq!(unchanged_rows("lines", &actual, &before, &after), []);
    }

    #[test]
    fn equal_documents_are_not_paired() {
        let [actual, before] = ["c/007", "c/7"].map(|key| rows(&[(key, 1), ("c/8", 1)]));
        assert_eq!(unchanged_rows("lines", &actual, &before, &rows(&[("c/8", 1)])), []);
    }
}
