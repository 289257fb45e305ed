//! Records what `up` could not derive from the old rows. It runs after all steps have written those, because `up` can look up
//! the rows of another step.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::lookups::Lookups;
use super::{Steps, outcome};
use crate::Misuse;
use crate::command::step_changes::{self, Run};
use crate::tables::model::steps::ledger::watch;
use crate::tables::model::steps::remainder::StepRemainder;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows};

/// The groups and shared rows of one step that a command of the new version has affected.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// The old and the new rows, by new id.
    pub groups: BTreeMap<Bytes, (Rows, Rows)>,
    pub shared: BTreeSet<Name>,
    /// The shared rows that the command has written itself.
    pub own: BTreeSet<Name>,
}

impl<'a> Steps<'_, 'a> {
    pub(super) fn capture_written(&mut self) -> Result<(), Misuse> {
        let mut affected = Vec::new();
        for run in step_changes::step_runs(self.buffer).filter(|it| it.running.is_some()) {
            let Written {
                groups,
                mut shared,
                own,
            } = self.step_work().written.remove(&run.store.id).unwrap_or_default();
            for (new_id, (old, new)) in groups {
                shared.extend(self.capture(run, &new_id, &old, new)?);
            }
            affected.push((run, shared, own));
        }
        // A claim can move from one step to another, so the counts are complete only now.
        for (run, shared, own) in affected {
            shared
                .iter()
                .try_for_each(|name| self.capture_shared(run, name, own.contains(name)))?;
        }
        Ok(())
    }

    /// Stores the claims and the remainder of a group. Returns the claimed rows.
    fn capture(
        &mut self,
        run: Run<'a>,
        new_id: &Bytes,
        old: &Rows,
        mut actual: Rows,
    ) -> Result<BTreeSet<Name>, Misuse> {
        let Some((group, before)) = self.owner_of(run, new_id)? else {
            return Ok(BTreeSet::new());
        };
        let (old_id, mut link) = (group.id_in(Layout::Old), before.clone());
        let mut lookups = Lookups {
            own_key: old_id.as_ref().map(|old| (old, new_id)),
            ..Lookups::default()
        };
        let derived = match &old_id {
            Some(id) => outcome(self.convert_group(run, Layout::Old, id, old, &mut lookups))?.ok(),
            None => None,
        };
        // The other claims on a row are outdated if its aggregates have changed, so they do not contest it.
        let aggregates = lookups.aggregates();
        for (name, value) in derived
            .iter()
            .flatten()
            .filter(|(name, _)| run.spec().is_shared(Layout::New, &name.0))
        {
            if step_changes::step_value(self.buffer, self.expiry, self.remainders, run, Layout::New, name)?.is_some()
                && !(aggregates.is_empty() && self.is_contested(run, name, value)?)
            {
                self.count_claim(run, name, Some(value))?;
                self.set_shared_aggregates(run, (name, value), &aggregates)?;
                link.claims.insert(name.clone());
                // A deletion of the shared row must reach this remainder, even if `down` does not read that row.
                link.watches
                    .insert(watch(Layout::New, run.table(Layout::New, &name.0)?.0, &name.1));
                actual.insert(name.clone(), value.clone());
            }
        }
        let remainder = StepRemainder {
            key: lookups.needs_own_key.then(|| new_id.clone()),
            pins: self.pins_for(run, &lookups)?,
            members: run.members(old),
            ..StepRemainder::between(&actual, derived.as_ref())
        };
        self.put_remainder(run, &StepRemainder::key_of(&group), &remainder)?;
        self.replace_link(run, &group, &before, &link)?;
        Ok(link.claims)
    }
}
