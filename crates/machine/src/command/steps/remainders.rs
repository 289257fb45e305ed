//! Stores the new version's remainders, and updates them when the old version writes.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::groups::Transition;
use super::lookups::Lookups;
use super::{Steps, outcome};
use crate::command::remainders;
use crate::command::step_changes::{self, Changes, Run};
use crate::log::codec::Codec;
use crate::tables::model::remainders::patch::{Item, pointer_to};
use crate::tables::model::steps::ledger::{GroupKey, watch};
use crate::tables::model::steps::merge::Merge;
use crate::tables::model::steps::remainder::{Pin, PinnedRow, Pins, StepRemainder};
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows};
use crate::tables::model::timers::owner_of_rows;
use crate::{Feature, Misuse, Row, TableId};

impl Run<'_> {
    pub(super) fn members(self, old: &Rows) -> BTreeSet<Name> {
        old.keys()
            .filter(|name| self.is_indexed(Layout::Old, name))
            .cloned()
            .collect()
    }
}

impl<'a> Steps<'_, 'a> {
    /// Replaces a remainder. An empty one is not stored.
    pub(super) fn put_remainder(&mut self, run: Run<'_>, key: &[u8], after: &StepRemainder) -> Result<(), Misuse> {
        let before = step_changes::step_remainder(self.buffer, run, key)?.unwrap_or_default();
        if before.is_empty() && after.is_empty() {
            return Ok(());
        }
        for (remainder, other, change) in [(after, &before, 1), (&before, after, -1)] {
            let rows = remainder.pins.keys().filter(|name| !StepRemainder::is_aggregate(name));
            for name in rows.filter(|name| !other.pins.contains_key(*name)) {
                self.update_pinned(run, name, |it| it.pins = it.pins.saturating_add_signed(change))?;
            }
        }
        if after.is_empty()
            && let Some(new_id) = GroupKey(Bytes::copy_from_slice(&key[1..])).id_in(Layout::New)
        {
            self.remainders.delete_displaced(self.buffer, run.store.id, &new_id)?;
        }
        if before.next_expiry() != after.next_expiry() {
            let owner = owner_of_rows(self.buffer.application(), run.store.id);
            self.timers
                .put_timer(self.buffer, &owner, key, after.next_expiry().map(|at| (at, &[][..])))?;
        }
        self.remainders
            .put_record(self.buffer, run.store, key, Some(after).filter(|it| !it.is_empty()))
    }

    pub(super) fn pinned(&self, run: Run<'_>, name: &Name) -> Result<PinnedRow, Misuse> {
        Ok(remainders::read_record(self.buffer, run.store, &PinnedRow::key(name))?.unwrap_or_default())
    }

    pub(super) fn update_pinned(
        &mut self,
        run: Run<'_>,
        name: &Name,
        update: impl FnOnce(&mut PinnedRow),
    ) -> Result<(), Misuse> {
        let mut row = self.pinned(run, name)?;
        let was_pinned = row.pins > 0;
        update(&mut row);
        if was_pinned || row.pins > 0 {
            let stored = (row.pins > 0).then(|| Row::system(row.to_bytes()));
            self.buffer.insert(run.store.id, &PinnedRow::key(name), stored);
        }
        Ok(())
    }

    pub(super) fn pins_for(&self, run: Run<'_>, lookups: &Lookups<'_>) -> Result<Pins, Misuse> {
        let rows = lookups
            .rows()
            .filter(|((_, key), _)| key.len() <= crate::limits::KEY_BYTES_MAX);
        let aggregates = lookups
            .results
            .iter()
            .filter(|(name, _)| StepRemainder::is_aggregate(name));
        let pins = rows.chain(aggregates).map(|(name, value)| {
            let is_row = !StepRemainder::is_aggregate(name);
            let changes = if is_row { self.pinned(run, name)?.changes } else { 0 };
            let value = value.clone();
            Ok((name.clone(), Pin { value, changes }))
        });
        pins.collect()
    }

    /// Returns the pins of a remainder whose rows or aggregates the old version has not changed.
    pub(super) fn current_pins(&self, run: Run<'a>, remainder: &StepRemainder) -> Result<Pins, Misuse> {
        let mut current = Pins::new();
        for (name, pin) in &remainder.pins {
            let has_changed = if StepRemainder::is_aggregate(name) {
                self.has_aggregate_changed(run, name, pin.value.as_ref())?
            } else {
                self.pinned(run, name)?.changes != pin.changes
            };
            current.extend((!has_changed).then(|| (name.clone(), pin.clone())));
        }
        Ok(current)
    }

    pub(super) fn new_merge(&self) -> Merge {
        Merge {
            keeps_keys: self.tables.catalog.has(Feature::RegroupedRows),
            ..Merge::default()
        }
    }

    /// Applies the old version's writes to the remainder of the group `id`, and returns the result. `changed` has the
    /// group's rows in `changes`.
    pub(super) fn update_remainder(
        &mut self,
        run: Run<'a>,
        id: &Bytes,
        changes: &Changes,
        changed: &BTreeSet<Name>,
    ) -> Result<StepRemainder, Misuse> {
        let key = StepRemainder::key_of(&GroupKey::new(Layout::Old, id));
        let Some(known) = step_changes::step_remainder(self.buffer, run, &key)? else {
            return Ok(StepRemainder::default());
        };
        let current = self.current_pins(run, &known)?;
        let is_current = current.len() == known.pins.len() && known.anchor.is_none();
        if is_current && changed.is_empty() {
            return Ok(known);
        }
        let updated = match outcome(self.transition(run, Layout::Old, id, changes, &(changed | &known.members)))? {
            Ok(group) if group.survivors.is_empty() => {
                self.displace_from_group(run, Layout::Old, group.moved.as_ref(), known.items())?;
                StepRemainder::default()
            }
            Ok(group) if is_current && group.survivors == group.before && group.before == group.after => {
                return Ok(known);
            }
            Ok(group) => StepRemainder {
                members: run.members(&group.after),
                is_rewritten: true,
                ..self.merge_remainder(run, id, &known, &current, &group)?
            },
            // The group has become too large to compare.
            Err(_) => {
                self.displace_from_group(run, Layout::Old, changed.first(), known.items())?;
                StepRemainder {
                    key: known.key.clone(),
                    members: known.members.clone(),
                    ..StepRemainder::default()
                }
            }
        };
        self.put_remainder(run, &key, &updated)?;
        if updated.key != known.key {
            self.notify_steps(watch(Layout::Old, run.store.id, &key), |_| true)?;
        }
        Ok(updated)
    }

    fn merge_remainder(
        &mut self,
        run: Run<'a>,
        id: &Bytes,
        known: &StepRemainder,
        pins: &Pins,
        group: &Transition,
    ) -> Result<StepRemainder, Misuse> {
        // The new version may since have created a row that it found missing.
        let is_miss = |name: &Name| pins.get(name).is_some_and(|pin| pin.value.is_none());
        let [earlier, pins] =
            [&known.pins, pins].map(|all| Pins::from_iter(all.clone().into_iter().filter(|(name, _)| !is_miss(name))));
        let (base, mut lookups) = (known.anchor.as_ref().unwrap_or(&group.before), Lookups::pinned(&pins));
        let mut merge = self.new_merge();
        let mut up = |rows, lookups: &mut Lookups<'_>| {
            outcome(self.convert_group(run, Layout::Old, id, rows, lookups)).map(Result::ok)
        };
        let Some(after) = up(&group.after, &mut lookups)? else {
            return Ok(StepRemainder {
                anchor: Some(base.clone()),
                ..known.clone()
            });
        };
        if let Some(mut before) = up(base, &mut Lookups::pinned(&known.pins))? {
            merge.rows = known.apply(&before, &mut merge.displaced);
            if earlier.len() < known.pins.len() {
                before = up(base, &mut Lookups::pinned(&earlier))?.unwrap_or(before);
            }
            // If `up` skips a row with a dangling reference, its result does not show a write to that row.
            if known.pins.values().any(|pin| pin.value.is_none()) && *base != group.after {
                let skipped: Rows = merge
                    .rows
                    .extract_if(.., |name, _| !before.contains_key(name))
                    .collect();
                merge.displaced.extend(StepRemainder::between(&skipped, None).items());
            }
            if group.has_recreated_rows()
                && let Some(between) = up(&group.survivors, &mut Lookups::pinned(&earlier))?
            {
                merge.apply(&before, &between);
                before = between;
            }
            merge.apply(&before, &after);
        } else {
            (merge.rows, merge.displaced) = (after.clone(), known.items());
        }
        self.displace_merged(run, Layout::Old, group, &mut merge, after.is_empty())?;
        let pins = self.pins_for(run, &lookups)?;
        Ok(StepRemainder {
            key: known.key.clone(),
            pins,
            ..StepRemainder::between(&merge.rows, Some(&after))
        })
    }

    /// Stores the values that a write in `layout` has displaced. A removed row's values end with it, unless the write has
    /// deleted nothing: it has moved a row to another group, or `is_skipped` says that the conversion has no result.
    pub(super) fn displace_merged(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        group: &Transition,
        merge: &mut Merge,
        is_skipped: bool,
    ) -> Result<(), Misuse> {
        if group.moved.is_some() || is_skipped && group.survivors.len() == group.before.len() {
            merge.displaced.append(&mut merge.removed);
        }
        self.displace_from_group(run, layout, group.holder(), std::mem::take(&mut merge.displaced))
    }

    /// Stores values of the other layout with the row `holder` of `layout`. The pointer starts with a value's key if that is
    /// not the holder's.
    pub(super) fn displace_from_group(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        holder: Option<&Name>,
        mut values: Vec<(Name, Item)>,
    ) -> Result<(), Misuse> {
        let Some(holder) = holder else {
            return Ok(());
        };
        values.retain(|(name, _)| self.state.work.as_ref().is_none_or(|it| !it.followed.contains(name)));
        let previous = self.tables.before.filter(|_| layout == Layout::New);
        let version = previous.map_or(run.store.version, |it| it.manifest.version);
        for ((table, key), mut item) in values {
            if key != holder.1 {
                item.pointer
                    .insert_str(0, &pointer_to("", &String::from_utf8_lossy(&key)));
            }
            self.remainders
                .displace(self.buffer, run.row_id(layout, holder)?, &table, version, &[item])?;
        }
        Ok(())
    }

    /// Copies the displaced values of a group in `layout` to the other layout, so that they outlast the change.
    pub(super) fn copy_group_values(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        from: &Rows,
        to: &Rows,
    ) -> Result<(), Misuse> {
        for name in from.keys() {
            let Some((holder, _)) = to.get_key_value(name).or(to.first_key_value()) else {
                break;
            };
            let (from, to) = (run.row_id(layout, name)?, run.row_id(layout.other(), holder)?);
            match layout {
                Layout::Old => self.writer().copy_displaced(from, to)?,
                Layout::New => self.remainders.copy_displaced_values(self.buffer, from, to)?,
            }
        }
        Ok(())
    }

    /// Deletes the expired rows of a remainder. While the new version is active, their own timers do that.
    pub(crate) fn expire_step_remainder(&mut self, store: TableId, key: &[u8]) -> Result<(), Misuse> {
        let Some(run) = step_changes::step_runs(self.buffer)
            .find(|it| it.store.id == store && it.running.is_none_or(|it| !it.switched))
        else {
            return Ok(());
        };
        let mut remainder = step_changes::step_remainder(self.buffer, run, key)?.unwrap_or_default();
        remainder.expire(self.buffer.time);
        self.put_remainder(run, key, &remainder)
    }
}
