//! The values that a step's functions can request: other rows, generated keys and digests.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{StepError, Steps};
use crate::command::step_changes::{self, Changes, Run};
use crate::tables::model::json::quoted;
use crate::tables::model::moves::fields::with_fields_of;
use crate::tables::model::steps::ledger::{GroupKey, Kind, watch};
use crate::tables::model::steps::remainder::{Pins, StepRemainder};
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Value, messages};
use crate::{Digest, Feature, Misuse, Shape, limits};

// The names of the virtual tables. A table's name follows the last two.
const DIGEST: &str = "/digest";
pub(super) const NEW_KEY: &str = "/new-key/";
pub(super) const OLD_KEY: &str = "/old-key/";

/// The lookups of one conversion.
#[derive(Default)]
pub(super) struct Lookups<'l> {
    /// The changes to ignore, in order to convert a group as it was before them.
    pub before: Option<&'l Changes>,
    pub pins: Option<&'l Pins>,
    /// The old and the new id of the group, which take precedence over its generated key and over its link.
    pub own_key: Option<(&'l Bytes, &'l Bytes)>,
    /// Whether the function has used `own_key`, and it differs from the generated key.
    pub needs_own_key: bool,
    pub results: BTreeMap<Name, Option<Bytes>>,
    pub watches: BTreeSet<u64>,
    /// For each generated key, its key in the ledger and the old id.
    pub generated: Vec<(Vec<u8>, Bytes)>,
}

impl<'l> Lookups<'l> {
    pub fn pinned(pins: &'l Pins) -> Lookups<'l> {
        Lookups {
            pins: Some(pins),
            ..Lookups::default()
        }
    }

    pub fn before(changes: &'l Changes) -> Lookups<'l> {
        Lookups {
            before: Some(changes),
            ..Lookups::default()
        }
    }

    pub fn aggregates(&self) -> BTreeSet<Name> {
        self.results
            .keys()
            .filter(|name| StepRemainder::is_aggregate(name))
            .cloned()
            .collect()
    }

    /// Returns the results that came from an application's table.
    pub fn rows(&self) -> impl Iterator<Item = (&Name, &Option<Bytes>)> {
        self.results.iter().filter(|((table, _), _)| !table.starts_with('/'))
    }
}

impl Run<'_> {
    /// Returns the fields of a row that the step declares under `reads`.
    pub(super) fn visible(self, table: &str, value: Option<&Value>) -> Option<Bytes> {
        let document = &value?.document;
        let fields = self.spec().reads.get(table).and_then(Option::as_ref);
        let selected = fields.and_then(|fields| with_fields_of(None, Some(document), fields, true).ok());
        Some(selected.map_or_else(|| document.clone(), Bytes::from))
    }
}

pub(super) fn json_string(text: &[u8]) -> Option<Bytes> {
    Some(quoted(&String::from_utf8_lossy(text)).into())
}

/// Returns a name-based UUID of version 8 (RFC 9562, section 5.8). It needs no state to survive a revert.
pub(super) fn generated_key(application: &str, step: &str, id: &[u8]) -> Bytes {
    let Digest(mut bytes) = Digest::of(&[application.as_bytes(), step.as_bytes(), id].join(&b'/'));
    (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x80, bytes[8] & 0x3f | 0x80);
    let hex = Digest(bytes).to_string();
    [0..8, 8..12, 12..16, 16..20, 20..32]
        .map(|part| &hex[part])
        .join("-")
        .into()
}

impl<'a> Steps<'_, 'a> {
    /// Returns the changed rows for which a lookup now has another result.
    pub(super) fn changed_lookups(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        changes: &Changes,
    ) -> Result<Vec<Name>, Misuse> {
        let mut names = Vec::new();
        for (name, previous) in run.changed(changes, layout) {
            if run.spec().may_look_up(layout, &name.0)
                && run.visible(
                    &name.0,
                    step_changes::step_value(self.buffer, self.expiry, self.remainders, run, layout, &name)?.as_ref(),
                ) != run.visible(&name.0, previous.value.as_ref())
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// Returns whether a lookup would call the application, to convert the row to another shape.
    pub(super) fn lookup_needs_code(&self, run: Run<'a>, layout: Layout, (table, key): &Name) -> Result<bool, Misuse> {
        match run.bound.bindings(layout).get(table) {
            Some((id, shape)) if (1..=limits::KEY_BYTES_MAX).contains(&key.len()) => {
                Ok(self.buffer.row(*id, key)?.is_some_and(|row| row.shape != *shape))
            }
            Some(_) | None => Ok(false),
        }
    }

    /// Performs a lookup that the conversion has not made yet, and records its result.
    pub(super) fn look_up(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        lookups: &mut Lookups<'_>,
        name: Name,
    ) -> Result<Option<Bytes>, StepError> {
        if lookups.results.len() >= limits::STEP_LOOKUPS_MAX {
            return Err(messages::too_many_lookups().into());
        }
        let (table, key) = &name;
        let result = if table == DIGEST {
            json_string(&Digest::of(key).to_string().as_bytes()[..32])
        } else if StepRemainder::is_aggregate(&name) && run.conversion.is_some() {
            if layout == Layout::New {
                return Err("only `up` can look up an aggregate".to_owned().into());
            }
            Some(self.look_up_aggregate(run, lookups, &name)?)
        } else if let Some(table) = table.strip_prefix(NEW_KEY).filter(|_| layout == Layout::Old) {
            json_string(&self.new_key(run, lookups, table, key)?)
        } else if let Some(table) = table.strip_prefix(OLD_KEY).filter(|_| layout == Layout::New) {
            json_string(&self.old_key(run, lookups, table, key)?)
        } else if let Some((id, _)) = run
            .bound
            .bindings(layout)
            .get(table)
            .filter(|_| run.spec().may_look_up(layout, table))
        {
            lookups.watches.insert(watch(layout, *id, key));
            match (
                lookups.pins.and_then(|it| it.get(&name)),
                lookups.before.and_then(|it| run.previous(it, layout, &name)),
            ) {
                (Some(pin), _) => pin.value.clone(),
                (None, Some(previous)) => run.visible(table, previous.value.as_ref()),
                (None, None) => run.visible(
                    table,
                    step_changes::step_value(self.buffer, self.expiry, self.remainders, run, layout, &name)?.as_ref(),
                ),
            }
        } else {
            return Err(
                format!("it looks up {table:?}, which is not a table of its input's layout under `reads`").into(),
            );
        };
        lookups.results.insert(name, result.clone());
        let bytes = lookups
            .results
            .iter()
            .map(|((_, key), it)| key.len() + it.as_ref().map_or(0, Bytes::len));
        if bytes.sum::<usize>() > limits::STEP_GROUP_BYTES_MAX {
            return Err(messages::oversized_lookups().into());
        }
        Ok(result)
    }

    /// Returns the step of the same version that converts `table`.
    fn step_of_keys(&self, run: Run<'a>, layout: Layout, table: &str, id: &[u8]) -> Result<Run<'a>, String> {
        if id.len() > limits::KEY_BYTES_MAX {
            return Err(format!(
                "it translates a key that exceeds the limit of {} bytes",
                limits::KEY_BYTES_MAX
            ));
        }
        let mut siblings = step_changes::step_runs(self.buffer).filter(|it| it.bound.version == run.bound.version);
        let found = siblings.find(|it| it.spec().tables(layout).contains_key(table));
        found.ok_or_else(|| format!("it translates a key of table {table:?}, which no step of this upgrade converts"))
    }

    pub(super) fn new_key(
        &self,
        run: Run<'a>,
        lookups: &mut Lookups<'_>,
        table: &str,
        id: &Bytes,
    ) -> Result<Bytes, StepError> {
        let owner = self.step_of_keys(run, Layout::Old, table, id)?;
        if owner.conversion.is_some_and(|it| !it.changes_keys) {
            return Err(messages::undeclared_key_change(table).into());
        }
        if owner.conversion.is_some_and(|it| it.computes_keys) {
            return Err(messages::unknown_computed_key(table).into());
        }
        let generated = generated_key(self.buffer.application(), &owner.spec().name, id);
        if let Some((_, own)) = lookups
            .own_key
            .filter(|(old, _)| *old == id && owner.store.id == run.store.id)
        {
            lookups.needs_own_key |= *own != generated;
            return Ok(own.clone());
        }
        let record = StepRemainder::key_of(&GroupKey::new(Layout::Old, id));
        let chosen = step_changes::step_remainder(self.buffer, owner, &record)?.and_then(|it| it.key);
        lookups
            .watches
            .extend(chosen.as_ref().map(|_| watch(Layout::Old, owner.store.id, &record)));
        let key = chosen.unwrap_or(generated);
        lookups
            .generated
            .push((Kind::OldKey.key(owner.number, &[&key]), id.clone()));
        Ok(key)
    }

    pub(super) fn old_key(
        &self,
        run: Run<'a>,
        lookups: &mut Lookups<'_>,
        table: &str,
        id: &Bytes,
    ) -> Result<Bytes, StepError> {
        let (owner, ledger) = (self.step_of_keys(run, Layout::New, table, id)?, run.ledger()?);
        let key = Kind::OldKey.key(owner.number, &[id]);
        lookups.watches.insert(watch(Layout::Old, ledger, &key));
        let recorded = match lookups.before.and_then(|it| it.get(&(ledger, Shape(0)))?.get(&key[..])) {
            Some(previous) => previous.value.as_ref().map(|it| it.document.clone()),
            None => match self.ledger_get(run, &key)? {
                None if self.tables.catalog.has(Feature::RegroupedRows) => {
                    let own = lookups
                        .own_key
                        .filter(|(_, new)| *new == id && owner.store.id == run.store.id);
                    match own {
                        Some((old, _)) => Some(old.clone()),
                        None => self
                            .owner_of(owner, id)?
                            .and_then(|(group, _)| group.id_in(Layout::Old)),
                    }
                }
                recorded => recorded,
            },
        };
        Ok(recorded.unwrap_or_else(|| id.clone()))
    }
}
