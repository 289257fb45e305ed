//! The records of a step's store: what the new version wrote, and `up` does not derive from the old rows.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::aggregate::AGGREGATE;
use super::ledger::GroupKey;
use super::{Name, Rows, Value};
use crate::log::codec::Codec;
use crate::tables::model::remainders::patch::{self, Item};
use crate::tables::model::remainders::rows::{RECORD, Record};
use crate::{TimeMs, record};

/// The key prefix of [`PinnedRow`]s.
const PINNED: u8 = 1;
/// The second byte in the key of a shared row's record. A [`GroupKey`] starts with a lower one.
const SHARED: u8 = 2;

pub(crate) type Pins = BTreeMap<Name, Pin>;

/// The remainder of a group, or of one shared row.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StepRemainder {
    pub(crate) patches: BTreeMap<Name, RowPatch>,
    /// Whether the patches are the complete rows, instead of changes to the result of `up`.
    pub(crate) is_complete: bool,
    /// The key that the new version chose in place of the generated one.
    pub(crate) key: Option<Bytes>,
    /// The results of the lookups of `up`. Each applies until the old version changes its row.
    pub(crate) pins: Pins,
    /// The old rows that are grouped by a field, because a revert deletes their index.
    pub(crate) members: BTreeSet<Name>,
    /// The old rows that the patches refer to, if `up` has failed on the current ones.
    pub(crate) anchor: Option<Rows>,
    /// For a shared row, the hash of the document that it replaces.
    pub(crate) replaces: Option<u128>,
    pub(crate) is_rewritten: bool,
}
record!(StepRemainder {
    patches,
    is_complete,
    key,
    pins,
    members,
    anchor,
    replaces,
    is_rewritten
});

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RowPatch {
    pub(crate) items: Vec<Item>,
    /// Whether `expires` replaces the derived expiry time.
    has_expiry: bool,
    expires: Option<TimeMs>,
}
record!(RowPatch {
    items,
    has_expiry,
    expires
});

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pin {
    pub(crate) value: Option<Bytes>,
    /// The value of [`PinnedRow::changes`] at the lookup.
    pub(crate) changes: u64,
}
record!(Pin { value, changes });

/// A row whose lookup is part of some remainders.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct PinnedRow {
    pub(crate) pins: u64,
    /// The number of times that the old version has changed the visible fields.
    pub(crate) changes: u64,
}
record!(PinnedRow { pins, changes });

impl PinnedRow {
    pub(crate) fn key(name: &Name) -> Vec<u8> {
        [&[PINNED], &name.to_bytes()[..]].concat()
    }
}

impl Record for StepRemainder {
    fn is_rewritten(&self) -> bool {
        self.is_rewritten
    }
}

impl StepRemainder {
    pub(crate) fn key_of(group: &GroupKey) -> Vec<u8> {
        [&[RECORD], &group.0[..]].concat()
    }

    pub(crate) fn shared_key(name: &Name) -> Vec<u8> {
        [&[RECORD, SHARED], &name.to_bytes()[..]].concat()
    }

    /// Returns the patches that turn `derived` into `actual`. `derived` is `None` if `up` has no result.
    pub(crate) fn between(actual: &Rows, derived: Option<&Rows>) -> StepRemainder {
        let names: BTreeSet<&Name> = actual.keys().chain(derived.into_iter().flat_map(Rows::keys)).collect();
        let patches = names.into_iter().filter_map(|name| {
            let (actual, derived) = (actual.get(name), derived.and_then(|it| it.get(name)));
            let items = patch::difference(document(actual), document(derived));
            let has_expiry = actual.is_some() && expiry(actual) != expiry(derived);
            let expires = expiry(actual).filter(|_| has_expiry);
            (has_expiry || !items.is_empty()).then(|| {
                (
                    name.clone(),
                    RowPatch {
                        items,
                        has_expiry,
                        expires,
                    },
                )
            })
        });
        StepRemainder {
            patches: patches.collect(),
            is_complete: derived.is_none(),
            ..StepRemainder::default()
        }
    }

    /// Returns the actual rows. Adds the values whose row or enclosing object no longer exists to `displaced`.
    pub(crate) fn apply(&self, derived: &Rows, displaced: &mut Vec<(Name, Item)>) -> Rows {
        let mut rows = if self.is_complete { Rows::new() } else { derived.clone() };
        for (name, patch) in &self.patches {
            let (derived, mut lost) = (rows.remove(name), Vec::new());
            let expires = if patch.has_expiry {
                patch.expires
            } else {
                expiry(derived.as_ref())
            };
            if let Some(document) = patch::restore(derived.map(|it| it.document), &patch.items, &mut lost) {
                rows.insert(name.clone(), Value { document, expires });
            }
            displaced.extend(lost.into_iter().map(|item| (name.clone(), item)));
        }
        rows
    }

    /// Returns the rows of a complete remainder.
    pub(crate) fn rows(&self) -> Rows {
        self.apply(&Rows::new(), &mut Vec::new())
    }

    pub(crate) fn items(&self) -> Vec<(Name, Item)> {
        let patches = self.patches.iter();
        patches
            .flat_map(|(name, patch)| patch.items.iter().map(|item| (name.clone(), item.clone())))
            .collect()
    }

    /// Removes and returns the values of a row that overlap any of `fields`.
    pub(crate) fn take_fields(&mut self, name: &Name, fields: &[String]) -> Vec<(Name, Item)> {
        let Some(patch) = self.patches.get_mut(name) else {
            return Vec::new();
        };
        let items = patch
            .items
            .extract_if(.., |item| fields.iter().any(|field| item.overlaps(field)));
        let items = items.map(|item| (name.clone(), item)).collect();
        self.patches.retain(|_, it| it.has_expiry || !it.items.is_empty());
        items
    }

    /// Removes and returns all values in the table of the row `name`, if `up` does not derive that row.
    pub(crate) fn take_table_of(&mut self, name: &Name) -> Vec<(Name, Item)> {
        let creates_row = |patch: &RowPatch| patch.items.iter().any(|it| it.pointer.is_empty() && it.value.is_some());
        if self.is_complete || !self.patches.get(name).is_some_and(creates_row) {
            return Vec::new();
        }
        let mut items = self.items();
        items.retain(|((table, _), _)| *table == name.0);
        self.patches.retain(|(table, _), _| *table != name.0);
        items
    }

    /// Returns whether a pin has the value of an aggregate. It applies for as long as the aggregate has that value.
    pub(crate) fn is_aggregate(name: &Name) -> bool {
        name.0.starts_with(AGGREGATE)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.patches.is_empty() && self.key.is_none() && self.pins.keys().all(StepRemainder::is_aggregate)
    }

    pub(crate) fn next_expiry(&self) -> Option<TimeMs> {
        self.patches.values().filter_map(|it| it.expires).min()
    }

    /// Deletes the rows whose retained expiry time has passed.
    pub(crate) fn expire(&mut self, now: TimeMs) {
        self.patches.retain(|_, patch| {
            if patch.expires.is_none_or(|at| at > now) {
                return true;
            }
            *patch = RowPatch {
                items: vec![Item::whole(None)],
                has_expiry: false,
                expires: None,
            };
            !self.is_complete
        });
    }
}

pub(crate) fn document(value: Option<&Value>) -> Option<&[u8]> {
    value.map(|it| &it.document[..])
}

pub(crate) fn expiry(value: Option<&Value>) -> Option<TimeMs> {
    value?.expires
}
