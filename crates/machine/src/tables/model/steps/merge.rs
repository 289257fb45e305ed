//! The three-way merge that applies a write in one layout to a group's rows in the other.

use std::collections::{BTreeMap, BTreeSet};

use super::pairing::{edited_rows, hidden_rows, unchanged_rows};
use super::remainder::{StepRemainder, document, expiry};
use super::{Name, Rows, Value};
use crate::tables::model::remainders::patch::{self, Item};

/// The actual rows of a group, and the values that they have lost.
#[derive(Debug, Default)]
pub(crate) struct Merge {
    pub(crate) rows: Rows,
    /// The values that a write has replaced.
    pub(crate) displaced: Vec<(Name, Item)>,
    /// The values of the rows that a write has removed.
    pub(crate) removed: Vec<(Name, Item)>,
    /// Whether an edited row keeps a key that the conversion does not know.
    pub(crate) keeps_keys: bool,
}

impl Merge {
    /// Applies a write that changes the converted rows from `before` to `after`.
    pub(crate) fn apply(&mut self, before: &Rows, after: &Rows) {
        let mut actual = std::mem::take(&mut self.rows);
        if after.is_empty() {
            return self
                .removed
                .extend(StepRemainder::between(&actual, Some(before)).items());
        }
        if self.keeps_keys {
            let tables = unmatched_tables(&actual, before, after).into_iter();
            let hidden = tables.flat_map(|table| hidden_rows(table, &actual, before).unwrap_or_default());
            let hidden = BTreeSet::from_iter(hidden.filter(|name| !after.contains_key(*name)).cloned());
            self.rows.extend(actual.extract_if(.., |name, _| hidden.contains(name)));
        }
        let unmatched = unmatched_tables(&actual, before, after);
        let (unchanged, mut covered): (BTreeSet<_>, BTreeSet<_>) = unmatched
            .iter()
            .flat_map(|table| unchanged_rows(table, &actual, before, after))
            .unzip();
        let edited = unmatched.iter().filter(|_| self.keeps_keys);
        let edited = BTreeMap::from_iter(edited.flat_map(|table| edited_rows(table, &actual, before, after)));
        covered.extend(edited.values());
        for name in actual.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let converted = edited.get(name).copied().unwrap_or(name);
            let (actual, before, after) = (actual.get(name), before.get(converted), after.get(converted));
            let named = |items: Vec<Item>| items.into_iter().map(|item| (name.clone(), item));
            let retained = || named(patch::difference(document(actual), document(before)));
            if unchanged.contains(name) {
                self.rows.extend(actual.map(|it| (name.clone(), it.clone())));
            } else if unmatched.contains(&name.0) && !edited.contains_key(name) {
                self.displaced.extend(retained());
                self.rows.extend(
                    after
                        .filter(|_| !covered.contains(name))
                        .map(|it| (name.clone(), it.clone())),
                );
            } else if before.is_some() && after.is_none() {
                self.removed.extend(retained());
            } else {
                let mut split = patch::split(document(actual), document(before), document(after));
                let keeps_expiry = actual.is_some() && before.map(|it| it.expires) == after.map(|it| it.expires);
                let expires = expiry(if keeps_expiry { actual } else { after });
                let document = patch::restore(after.map(|it| it.document.clone()), &split.kept, &mut split.displaced);
                self.rows
                    .extend(document.map(|document| (name.clone(), Value { document, expires })));
                self.displaced.extend(named(split.displaced));
            }
        }
    }
}

/// Returns the changed tables in which the conversion gives the rows other keys than they have. Merging those by key would
/// duplicate a changed row, and would keep a deleted one.
fn unmatched_tables<'r>(actual: &'r Rows, before: &'r Rows, after: &'r Rows) -> BTreeSet<&'r String> {
    let only_in = |rows: &'r Rows, other: &Rows| -> BTreeSet<&'r String> {
        rows.keys()
            .filter(|name| !other.contains_key(*name))
            .map(|(table, _)| table)
            .collect()
    };
    let mut tables = &only_in(actual, before) & &only_in(before, actual);
    tables.retain(|table| {
        let [before, after] = [before, after].map(|rows| rows.iter().filter(|(name, _)| name.0 == **table));
        before.ne(after)
    });
    tables
}
