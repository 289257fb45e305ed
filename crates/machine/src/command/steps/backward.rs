//! Applies the new version's writes to the old rows.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::forward::describe_group;
use super::lookups::Lookups;
use super::regrouping::Arrival;
use super::{StepError, Steps, outcome};
use crate::command::step_changes::{self, Changes, Run};
use crate::tables::model::remainders::patch::{Item, difference};
use crate::tables::model::steps::ledger::{GroupKey, Link, watch};
use crate::tables::model::steps::messages::{check_size, group_of, is_limit};
use crate::tables::model::steps::remainder::{StepRemainder, document};
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows, Value, describe_row};
use crate::{Catalog, Failure, FailureCode, Feature, Misuse, Shape, TableId, limits};

/// The cost above which a command fails. Changing it requires a new level.
pub(super) const COST_MAX: usize = 256 << 20;

/// The effect of a command on one group.
struct Update {
    new_id: Bytes,
    new: Rows,
    /// The old rows before the command.
    existing: Rows,
    old: Rows,
    old_id: Option<Bytes>,
    /// Whether the command has deleted all rows that the group had.
    has_ended: bool,
    watches: BTreeSet<u64>,
}

fn failure(run: Run<'_>, reason: &str) -> Misuse {
    let text = format!(
        "the write could not be reverted, because {} cannot convert it back: {reason}",
        run.spec().title()
    );
    Misuse::Failed(Failure::new(FailureCode::MigrationFailed, text))
}

/// The start of the message of a write that exceeds a limit. It is not a [`crate::Cause`], because a takeover can transfer the
/// reply to a cluster that runs an older release.
const LIMIT_EXCEEDED: &str = "nothing was changed, because the write exceeds a limit of the open migration";

const KEY_RESERVED: &str = "nothing was changed, because the write uses a key that is reserved by the open migration";

/// Returns whether a command has failed because of a step's limit or reserved key. Any client can cause that, so it causes no
/// revert.
pub(crate) fn is_limit_failure(failure: &Failure) -> bool {
    match failure {
        Failure::Message {
            code: FailureCode::TooLarge,
            text,
        } => text.starts_with(LIMIT_EXCEEDED),
        Failure::Message {
            code: FailureCode::MigrationFailed,
            text,
        } => text.starts_with(KEY_RESERVED),
        _ => false,
    }
}

fn reserved_key(run: Run<'_>, key: &[u8], reason: &str) -> StepError {
    let (name, key) = (&run.spec().name, String::from_utf8_lossy(key));
    let text = format!("{KEY_RESERVED} {name}: {key:?} {reason}. Use another key, or finalize the change");
    Misuse::Failed(Failure::new(FailureCode::MigrationFailed, text)).into()
}

fn limit_failure(catalog: &Catalog, run: Run<'_>, reason: &str) -> Misuse {
    if !catalog.has(Feature::GroupLimitErrors) || run.spec().action.is_some() {
        return failure(run, reason);
    }
    let text = format!(
        "{LIMIT_EXCEEDED} {} ({reason}). The limit ends when its change is finalized",
        run.spec().name
    );
    Misuse::Failed(Failure::new(FailureCode::TooLarge, text))
}

fn in_group<T>(catalog: &Catalog, run: Run<'_>, id: &[u8], result: Result<T, StepError>) -> Result<T, Misuse> {
    outcome(result)?.map_err(|reason| {
        let described = format!("{}: {reason}", describe_group(id));
        if is_limit(&reason) {
            limit_failure(catalog, run, &described)
        } else {
            failure(run, &described)
        }
    })
}

/// Gives the groups of `updates` the old rows that have arrived in them.
fn add_arrivals(run: Run<'_>, updates: &mut [Update], arrivals: &mut [Arrival]) {
    for arrival in arrivals {
        let id = run.group_id(Layout::Old, &arrival.name, Some(&arrival.value));
        match updates
            .iter_mut()
            .find(|it| it.new_id == arrival.group && it.old_id == id)
        {
            Some(update) => {
                update.old.remove(&arrival.converted);
                update.old.insert(arrival.name.clone(), arrival.value.clone());
            }
            None => arrival.displace(),
        }
    }
}

impl<'a> Steps<'_, 'a> {
    /// All groups give up their old rows before any writes its new ones, because a command can move rows between groups.
    pub(super) fn convert_new_writes(&mut self, run: Run<'a>, changes: &Changes) -> Result<(), Misuse> {
        let mut groups = self.changed_groups(run, Layout::New, changes)?;
        for id in self.dependent_groups(run, changes)? {
            groups.entry(id).or_default();
        }
        let changed = run.changed(changes, Layout::New).into_iter().map(|(name, _)| name);
        let mut shared: BTreeSet<Name> = changed
            .filter(|name| run.spec().is_shared(Layout::New, &name.0))
            .collect();
        self.step_work()
            .written
            .entry(run.store.id)
            .or_default()
            .own
            .extend(shared.clone());
        let (mut updates, mut arrivals) = (Vec::new(), self.begin_regrouping(run, Layout::New, &groups, changes)?);
        for (id, changed) in &groups {
            let had_own_key = self.has_own_key(run, id)?;
            let old_id = self.unlink(run, id, &mut shared)?;
            let merged = self.merge_back(run, id, old_id.as_ref(), changes, changed);
            let update = in_group(self.tables.catalog, run, id, merged)?;
            if let Some(old_id) = old_id.filter(|_| had_own_key && update.new.is_empty()) {
                self.end_own_key(run, id, &old_id)?;
            }
            updates.push(update);
            if self.step_work().cost > COST_MAX {
                return Err(limit_failure(
                    self.tables.catalog,
                    run,
                    "the command changes too many groups",
                ));
            }
        }
        add_arrivals(run, &mut updates, &mut arrivals);
        self.end_regrouping(run, Layout::New, arrivals)?;
        self.write_updates(run, updates, shared)
    }

    fn write_updates(
        &mut self,
        run: Run<'a>,
        mut updates: Vec<Update>,
        mut shared: BTreeSet<Name>,
    ) -> Result<(), Misuse> {
        for update in &mut updates {
            for (name, value) in update
                .existing
                .extract_if(.., |name, _| update.has_ended || !update.old.contains_key(name))
            {
                self.write_step_row(run, Layout::Old, &name, Some(&value), None)?;
            }
        }
        for update in updates.into_iter().filter(|it| !it.new.is_empty()) {
            in_group(self.tables.catalog, run, &update.new_id, self.write_back(run, &update))?;
            let group = update.old_id.map_or_else(
                || GroupKey::new(Layout::New, &update.new_id),
                |id| GroupKey::new(Layout::Old, &id),
            );
            let link = Link {
                new_id: Some(update.new_id.clone()),
                watches: update.watches,
                ..Link::default()
            };
            self.replace_link(run, &group, &Link::default(), &link)?;
            self.step_work()
                .written
                .entry(run.store.id)
                .or_default()
                .groups
                .insert(update.new_id, (update.old, update.new));
        }
        self.step_work()
            .written
            .entry(run.store.id)
            .or_default()
            .shared
            .append(&mut shared);
        Ok(())
    }

    /// Omits the reason for a failure if the caller may not read the collection, because it can quote stored values.
    pub(super) fn redact_failure(&self, run: Run<'a>, misuse: Misuse) -> Misuse {
        let is_hidden =
            self.tables
                .catalog
                .hides_documents(self.buffer.caller, self.buffer.application(), &run.spec().name);
        match misuse {
            Misuse::Failed(_) if is_hidden => failure(run, "the details require the permission to read the collection"),
            other => other,
        }
    }

    /// Returns the new ids of the groups for which a lookup of `down` now has another result.
    fn dependent_groups(&mut self, run: Run<'a>, changes: &Changes) -> Result<Vec<Bytes>, Misuse> {
        let (ledger, max) = (run.ledger()?, limits::STEP_DEPENDENTS_MAX);
        let mut rows = Vec::new();
        for (key, _) in changes.get(&(ledger, Shape(0))).into_iter().flatten() {
            rows.push((watch(Layout::Old, ledger, key), "a changed key".to_owned()));
        }
        for name in self.changed_lookups(run, Layout::New, changes)? {
            rows.push((
                watch(Layout::New, run.table(Layout::New, &name.0)?.0, &name.1),
                describe_row(&name),
            ));
        }
        let mut ids = Vec::new();
        for (row, description) in rows {
            let groups = self.watchers(run, row, &[], max + 1)?;
            if groups.len() > max {
                let reason = format!("more than {max} groups look up {description}");
                return Err(limit_failure(self.tables.catalog, run, &reason));
            }
            for group in groups {
                ids.extend(self.link_of(run, &group)?.and_then(|it| it.new_id));
            }
        }
        Ok(ids)
    }

    /// Removes the link, the claims and the remainder of a new group. Returns its old id.
    fn unlink(&mut self, run: Run<'a>, new_id: &Bytes, shared: &mut BTreeSet<Name>) -> Result<Option<Bytes>, Misuse> {
        let Some((group, mut link)) = self.owner_of(run, new_id)? else {
            return Ok(None);
        };
        self.replace_link(run, &group, &link, &Link::default())?;
        self.put_remainder(run, &StepRemainder::key_of(&group), &StepRemainder::default())?;
        for name in &link.claims {
            self.count_claim(run, name, None)?;
        }
        shared.append(&mut link.claims);
        Ok(group.id_in(Layout::Old))
    }

    fn merge_back(
        &mut self,
        run: Run<'a>,
        id: &Bytes,
        old_id: Option<&Bytes>,
        changes: &Changes,
        changed: &BTreeSet<Name>,
    ) -> Result<Update, StepError> {
        let (group, mut merge) = (
            self.transition(run, Layout::New, id, changes, changed)?,
            self.new_merge(),
        );
        let lookups_at = |before| Lookups {
            before,
            own_key: old_id.zip(Some(id)),
            ..Lookups::default()
        };
        let mut lookups = lookups_at(None);
        let after = self.convert_group(run, Layout::New, id, &group.after, &mut lookups)?;
        let existing = self.indexed_rows(run, Layout::Old, old_id)?;
        let mut down = |rows| {
            outcome(self.convert_group(run, Layout::New, id, rows, &mut lookups_at(Some(changes)))).map(Result::ok)
        };
        let has_ended = group.survivors.is_empty();
        if has_ended && group.moved.is_none() {
            merge.rows.clone_from(&after);
        } else if let Some(mut before) = down(&group.before)? {
            merge.rows.clone_from(&existing);
            if (has_ended || group.has_recreated_rows())
                && let Some(between) = down(&group.survivors)?
            {
                merge.apply(&before, &between);
                before = between;
            }
            merge.apply(&before, &after);
        } else {
            (merge.rows, merge.displaced) = (after.clone(), StepRemainder::between(&existing, Some(&after)).items());
        }
        // If the old id has changed, the rows that only the old layout has cannot follow.
        let old_id = group_of(run.spec(), Layout::Old, &after)?;
        let strays: Rows = merge
            .rows
            .extract_if(.., |name, value| run.group_id(Layout::Old, name, Some(value)) != old_id)
            .collect();
        merge.displaced.extend(StepRemainder::between(&strays, None).items());
        self.displace_merged(run, Layout::New, &group, &mut merge, after.is_empty())?;
        check_size(&merge.rows)?;
        let old_id = old_id.filter(|_| !merge.rows.is_empty());
        Ok(Update {
            new_id: id.clone(),
            new: group.after,
            existing,
            old: merge.rows,
            old_id,
            has_ended,
            watches: lookups.watches,
        })
    }

    /// Writes a group's old rows.
    fn write_back(&mut self, run: Run<'a>, update: &Update) -> Result<(), StepError> {
        let Some(old_id) = &update.old_id else {
            for name in update.new.keys() {
                self.remainders.copy_displaced_values(
                    self.buffer,
                    run.row_id(Layout::New, name)?,
                    run.retained_group(&update.new_id),
                )?;
            }
            return Ok(());
        };
        let group = GroupKey::new(Layout::Old, old_id);
        let link = self.link_of(run, &group)?;
        if link.as_ref().is_some_and(|it| it.new_id.is_some()) {
            if run.conversion.is_some_and(|it| it.changes_keys) {
                return Err(reserved_key(run, old_id, "is the old key of another row"));
            }
            return Err(format!("another group is also converted to the old {}", describe_group(old_id)).into());
        }
        if let Some(link) = link {
            // The step has removed this group with the operator's approval, and the new version now reuses its id.
            let removed = self.indexed_rows(run, Layout::Old, Some(old_id))?;
            if run.conversion.is_some() && self.is_referenced(run, &removed)? {
                return Err(reserved_key(
                    run,
                    old_id,
                    "is the key of a removed row, to which a revert would restore references",
                ));
            }
            self.displace_removed(run, update, &removed)?;
            self.replace_link(run, &group, &link, &Link::default())?;
        }
        for (name, value) in update
            .old
            .iter()
            .filter(|(name, value)| update.existing.get(*name) != Some(value))
        {
            let before = update.existing.get(name);
            if before.is_none()
                && step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::Old, name)?
                    .is_some()
            {
                return Err(format!("the old {} belongs to another group", describe_row(name)).into());
            }
            self.check_old_schema(name, value)?;
            self.write_step_row(run, Layout::Old, name, before, Some(value))?;
        }
        self.copy_group_values(run, Layout::New, &update.new, &update.old)?;
        Ok(self.set_old_key(run, &update.new_id, old_id)?)
    }

    fn displace_removed(&mut self, run: Run<'a>, update: &Update, removed: &Rows) -> Result<(), Misuse> {
        self.displace_from_group(
            run,
            Layout::New,
            update.new.keys().next(),
            StepRemainder::between(removed, None).items(),
        )?;
        removed
            .iter()
            .try_for_each(|(name, value)| self.write_step_row(run, Layout::Old, name, Some(value), None))
    }

    pub(super) fn check_old_schema(&self, name: &Name, value: &Value) -> Result<(), String> {
        let catalog = self.tables.catalog;
        let upgrade = catalog
            .migration_change(self.buffer.application())
            .map(|(.., it)| it)
            .filter(|it| !it.finalize);
        let schema = upgrade.and_then(|it| catalog.row_schema(self.buffer.application(), it.from?, &name.0));
        match schema.and_then(|it| it.parsed().violation(&value.document)) {
            Some(it) => Err(format!(
                "the previous version cannot read {}: {} at {:?}",
                describe_row(name),
                it.reason,
                it.pointer
            )),
            None => Ok(()),
        }
    }

    /// Returns the values of an old row that finalizing would discard. `converted` caches the last result of `down`.
    pub(crate) fn values_only_in_old_layout(
        &mut self,
        table: TableId,
        key: &Bytes,
        converted: &mut (Option<Bytes>, Rows),
    ) -> Result<Vec<Item>, Misuse> {
        let named = |run: Run<'a>| {
            Some((
                run,
                run.running
                    .and(run.bound.converted(Layout::Old).find(|(_, id)| *id == table))?
                    .0,
            ))
        };
        let Some((run, table)) = step_changes::step_runs(self.buffer).find_map(named) else {
            return Ok(Vec::new());
        };
        let name = (table.clone(), key.clone());
        let value = step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::Old, &name)?;
        if let Some(id) = run
            .group_id(Layout::Old, &name, value.as_ref())
            .filter(|id| converted.0.as_ref() != Some(id))
        {
            let new_id = self
                .link_of(run, &GroupKey::new(Layout::Old, &id))?
                .and_then(|it| it.new_id);
            let new = in_group(
                self.tables.catalog,
                run,
                &id,
                self.indexed_rows(run, Layout::New, new_id.as_ref()),
            )?;
            let back = self.convert_group(
                run,
                Layout::New,
                &new_id.unwrap_or_default(),
                &new,
                &mut Lookups::default(),
            );
            *converted = (Some(id.clone()), in_group(self.tables.catalog, run, &id, back)?);
        }
        Ok(difference(document(value.as_ref()), document(converted.1.get(&name))))
    }
}
