//! Lets retained values follow a row to another group.
//!
//! Groups are merged one by one, so a converted row that leaves one group and arrives in another would look deleted and new.
//! This module finds such rows before the merges, and corrects the receiving groups after them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::backward::COST_MAX;
use super::groups::Transition;
use super::lookups::Lookups;
use super::{StepError, Steps, outcome};
use crate::command::step_changes::{self, Changes, Run};
use crate::tables::model::remainders::patch::Item;
use crate::tables::model::steps::ledger::GroupKey;
use crate::tables::model::steps::merge::Merge;
use crate::tables::model::steps::pairing::pair;
use crate::tables::model::steps::remainder::StepRemainder;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows, Value};
use crate::{Feature, Grouping, Misuse};

/// The changed rows of each changed group.
type ChangedGroups = BTreeMap<Bytes, BTreeSet<Name>>;

/// A changed group, and its rows in the other layout.
struct Converted {
    written: Transition,
    before: Rows,
    after: Rows,
    /// The rows that the other version had before the write.
    actual: Rows,
}

/// A row of the other layout that has arrived in a group.
pub(super) struct Arrival {
    /// The id of the group in the written layout.
    pub group: Bytes,
    /// The row's name in the result of the conversion.
    pub converted: Name,
    pub name: Name,
    pub value: Value,
    /// The retained values that the write has replaced.
    displaced: Vec<(Name, Item)>,
    /// The written rows of the group.
    members: Rows,
}

/// A converted row before and after its move, each with its group.
type Move<'g> = [(&'g Bytes, Name); 2];

impl<'a> Steps<'_, 'a> {
    /// Returns the rows that have changed their group and have retained values. Until [`Self::end_regrouping`], their former
    /// groups do not displace those values.
    pub(super) fn begin_regrouping(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        groups: &ChangedGroups,
        changes: &Changes,
    ) -> Result<Vec<Arrival>, Misuse> {
        if groups.len() < 2
            || !self.tables.catalog.has(Feature::RegroupedRows)
            || !self.may_regroup(run, layout, groups)?
        {
            return Ok(Vec::new());
        }
        let mut converted = BTreeMap::new();
        for (id, changed) in groups.iter().filter(|(_, changed)| !changed.is_empty()) {
            converted.extend(
                outcome(self.convert_change(run, layout, id, changed, changes))?
                    .ok()
                    .map(|it| (id, it)),
            );
        }
        let mut moves = moves_by_name(run, layout, &converted, changes);
        self.add_renamed_moves(run, layout, &converted, changes, &mut moves)?;
        for group in converted.values() {
            // A group displaces the values of all rows that it loses if one has moved. Those of a deleted row must end.
            let deleted = group
                .written
                .before
                .keys()
                .filter(|it| has_ended(run, layout, changes, it));
            self.step_work()
                .followed
                .extend(deleted.filter(|it| group.before.contains_key(*it)).cloned());
        }
        let mut arrivals = Vec::new();
        for [(from, left), (to, arrived)] in moves {
            if let Some((own, arrival)) = arrival(run, layout, (&converted[from], &left), (&converted[to], arrived), to)
            {
                self.step_work().followed.extend([own, left]);
                arrivals.push(arrival);
            }
        }
        Ok(arrivals)
    }

    /// Displaces the values that the writes to the regrouped rows have replaced.
    pub(super) fn end_regrouping(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        arrivals: Vec<Arrival>,
    ) -> Result<(), Misuse> {
        self.step_work().followed.clear();
        arrivals.into_iter().try_for_each(|it| {
            let holder = it.members.get_key_value(&it.name).or(it.members.first_key_value());
            self.displace_from_group(run, layout, holder.map(|(name, _)| name), it.displaced)
        })
    }

    /// Returns `false` if no row can have retained values and another group. That spares most commands the conversions.
    fn may_regroup(&self, run: Run<'a>, layout: Layout, groups: &ChangedGroups) -> Result<bool, Misuse> {
        let has_field = |layout| run.spec().tables(layout).values().any(Grouping::is_indexed);
        let (rows, mut distinct) = (groups.values().map(BTreeSet::len).sum::<usize>(), BTreeSet::new());
        distinct.extend(groups.values().flatten());
        // An element can also move between arrays, or between key prefixes, and keep the key that it has in the other layout.
        let has_stable_keys = run.spec().tables(layout.other()).iter().any(|(table, grouping)| {
            grouping.is_indexed() && !run.spec().tables(layout).get(table).is_some_and(Grouping::is_indexed)
        });
        if !(has_field(layout) && distinct.len() < rows || has_stable_keys) {
            return Ok(false);
        }
        let mut has_values = layout == Layout::New;
        for id in groups.keys().filter(|_| layout == Layout::Old) {
            let key = StepRemainder::key_of(&GroupKey::new(Layout::Old, id));
            has_values |= step_changes::step_remainder(self.buffer, run, &key)?.is_some();
        }
        Ok(has_values)
    }

    fn convert_change(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        id: &Bytes,
        changed: &BTreeSet<Name>,
        changes: &Changes,
    ) -> Result<Converted, StepError> {
        let known = match layout {
            Layout::Old => {
                let key = StepRemainder::key_of(&GroupKey::new(Layout::Old, id));
                step_changes::step_remainder(self.buffer, run, &key)?.unwrap_or_default()
            }
            Layout::New => StepRemainder::default(),
        };
        let written = self.transition(run, layout, id, changes, &(changed | &known.members))?;
        // Only a pin has the value of an aggregate while the step is reverted.
        let mut aggregates = known.pins.clone();
        aggregates.retain(|name, _| StepRemainder::is_aggregate(name));
        let lookups = |before| Lookups {
            before,
            ..Lookups::pinned(&aggregates)
        };
        let before = self.convert_group(run, layout, id, &written.before, &mut lookups(Some(changes)))?;
        let after = self.convert_group(run, layout, id, &written.after, &mut lookups(None))?;
        let actual = if layout == Layout::New {
            let old_id = self.owner_of(run, id)?.and_then(|(group, _)| group.id_in(Layout::Old));
            self.indexed_rows(run, Layout::Old, old_id.as_ref())?
        } else if known.is_empty() || known.anchor.is_some() {
            before.clone()
        } else {
            let pins = self.current_pins(run, &known)?;
            let pinned = self.convert_group(run, layout, id, &written.before, &mut Lookups::pinned(&pins))?;
            known.apply(&pinned, &mut Vec::new())
        };
        Ok(Converted {
            written,
            before,
            after,
            actual,
        })
    }

    /// Adds the converted rows whose names differ between their groups. Such a row is the one that a group's result lacks
    /// without the written row that has moved.
    fn add_renamed_moves<'g>(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        converted: &BTreeMap<&'g Bytes, Converted>,
        changes: &Changes,
        moves: &mut Vec<Move<'g>>,
    ) -> Result<(), Misuse> {
        let mut taken: BTreeSet<_> = moves.iter().flatten().cloned().collect();
        for (&from, source) in converted {
            for name in moved_rows(run, layout, &source.written, changes) {
                let mut left = source.before.keys().filter(|it| !source.after.contains_key(*it));
                let is_explained = left.all(|it| taken.contains(&(from, it.clone())));
                let target = converted.iter().find(|(_, it)| it.written.after.contains_key(name));
                let Some((&to, target)) = target.filter(|_| !is_explained && self.step_work().cost < COST_MAX / 2)
                else {
                    continue;
                };
                let mut results_of = |id, rows: &Rows, all: &Rows, mut lookups| -> Result<Vec<Name>, Misuse> {
                    let mut others = rows.clone();
                    others.remove(name);
                    let rest = outcome(self.convert_group(run, layout, id, &others, &mut lookups))?;
                    let own = all
                        .keys()
                        .filter(|it| rest.as_ref().is_ok_and(|rest| !rest.contains_key(*it)));
                    Ok(own.cloned().collect())
                };
                let left = results_of(from, &source.written.before, &source.before, Lookups::before(changes))?;
                let arrived = results_of(to, &target.written.after, &target.after, Lookups::default())?;
                for table in run.spec().tables(layout.other()).keys() {
                    let [left, arrived] =
                        [&left, &arrived].map(|names| Vec::from_iter(names.iter().filter(|it| it.0 == *table)));
                    if let ([left], [arrived]) = (&left[..], &arrived[..]) {
                        let ends = [(from, (*left).clone()), (to, (*arrived).clone())];
                        if ends.iter().all(|it| !taken.contains(it)) {
                            taken.extend(ends.clone());
                            moves.push(ends);
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the rows that have arrived in old groups to the remainders of those groups.
    pub(super) fn retain_arrivals(&mut self, run: Run<'a>, arrivals: &mut [Arrival]) -> Result<(), Misuse> {
        for arrivals in arrivals.chunk_by_mut(|one, other| one.group == other.group) {
            let (id, members) = (arrivals[0].group.clone(), &arrivals[0].members);
            let key = StepRemainder::key_of(&GroupKey::new(Layout::Old, &id));
            let known = step_changes::step_remainder(self.buffer, run, &key)?.unwrap_or_default();
            let mut lookups = Lookups::pinned(&known.pins);
            let derived = outcome(self.convert_group(run, Layout::Old, &id, members, &mut lookups))?;
            let (Ok(derived), None) = (derived, &known.anchor) else {
                arrivals.iter_mut().for_each(Arrival::displace);
                continue;
            };
            let mut actual = known.apply(&derived, &mut Vec::new());
            for arrival in arrivals.iter() {
                actual.remove(&arrival.converted);
                actual.insert(arrival.name.clone(), arrival.value.clone());
            }
            let remainder = StepRemainder {
                key: known.key.clone(),
                pins: self.pins_for(run, &lookups)?,
                members: run.members(members),
                is_rewritten: true,
                ..StepRemainder::between(&actual, Some(&derived))
            };
            self.put_remainder(run, &key, &remainder)?;
        }
        Ok(())
    }
}

impl Arrival {
    /// Displaces the whole row, because its group cannot retain it.
    pub(super) fn displace(&mut self) {
        let row = Rows::from([(self.name.clone(), self.value.clone())]);
        self.displaced.extend(StepRemainder::between(&row, None).items());
    }
}

fn has_ended(run: Run<'_>, layout: Layout, changes: &Changes, name: &Name) -> bool {
    run.previous(changes, layout, name).is_some_and(|it| it.has_ended)
}

/// Returns the written rows that have left a group, and were not deleted.
fn moved_rows<'g>(run: Run<'_>, layout: Layout, group: &'g Transition, changes: &Changes) -> Vec<&'g Name> {
    let left = group.before.keys().filter(|it| !group.after.contains_key(*it));
    left.filter(|it| !has_ended(run, layout, changes, it)).collect()
}

/// Returns the converted rows that leave one group and arrive in another under the same name. A row that is deleted and
/// created again is a new row, so its group passes on only the rows that have the key of a moved one.
fn moves_by_name<'g>(
    run: Run<'_>,
    layout: Layout,
    converted: &BTreeMap<&'g Bytes, Converted>,
    changes: &Changes,
) -> Vec<Move<'g>> {
    let arrived = converted.iter().flat_map(|(id, group)| {
        let names = group.after.keys().filter(|it| !group.before.contains_key(*it));
        names.map(move |name| (name, *id))
    });
    let (arrived, mut moves) = (BTreeMap::from_iter(arrived), Vec::new());
    let written = BTreeSet::from_iter(converted.values().flat_map(|it| it.written.after.keys()));
    for (&from, group) in converted {
        let mut ended = group
            .written
            .before
            .keys()
            .filter(|it| has_ended(run, layout, changes, it));
        let has_recreations = ended.any(|name| written.contains(name));
        let moved = BTreeSet::from_iter(
            moved_rows(run, layout, &group.written, changes)
                .into_iter()
                .map(|it| &it.1),
        );
        let left = group.before.keys().filter(|it| !group.after.contains_key(*it));
        let left = left.filter(|it| (!has_recreations || moved.contains(&it.1)) && run.is_indexed(layout.other(), it));
        moves.extend(left.filter_map(|name| Some([(from, name.clone()), (*arrived.get(name)?, name.clone())])));
    }
    moves.sort_by_key(|[_, (to, _)]| *to);
    moves
}

/// Applies the write to the actual row of a move. Returns that row's former name and its result, unless it retains nothing.
fn arrival(
    run: Run<'_>,
    layout: Layout,
    (source, left): (&Converted, &Name),
    (target, arrived): (&Converted, Name),
    group: &Bytes,
) -> Option<(Name, Arrival)> {
    let paired = || {
        pair(&left.0, &source.actual, &source.before)?
            .into_iter()
            .find(|(_, it)| *it == left)
    };
    let own = source
        .actual
        .get_key_value(left)
        .map(|it| it.0)
        .or_else(|| Some(paired()?.0))?;
    let (actual, before, after) = (
        source.actual.get(own)?,
        source.before.get(left)?,
        target.after.get(&arrived)?,
    );
    // A key that the conversion does not know stays with its row, unless it determines the group.
    let keeps_key = own != left && run.is_indexed(layout.other(), own) && !target.after.contains_key(own);
    if actual == before && !keeps_key {
        return None;
    }
    let name = if keeps_key { own.clone() } else { arrived.clone() };
    let [actual, before, after] = [actual, before, after].map(|it| Rows::from([(name.clone(), it.clone())]));
    let mut merge = Merge {
        rows: actual,
        ..Merge::default()
    };
    merge.apply(&before, &after);
    let arrival = Arrival {
        group: group.clone(),
        converted: arrived,
        value: merge.rows.remove(&name)?,
        name,
        displaced: merge.displaced,
        members: target.written.after.clone(),
    };
    Some((own.clone(), arrival))
}
