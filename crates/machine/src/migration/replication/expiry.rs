//! The expiry of rows that moves split or merge. A part must never expire because of another part's time.

use bytes::Bytes;

use super::batch::{Batch, Update, UpdateCause};
use super::ledger::{Output, RowId, TargetRecord};
use super::sources::Claim;
use crate::migration::model::journal::RowImage;
use crate::migration::model::mapping::Mapping;
use crate::tables::model::json;
use crate::{Misuse, MoveProgram, StateError, Stop, TimeMs};

/// The time by which this cluster's clock may be behind if the source does not report why it deleted a row. Changing it
/// requires a new level.
const CLOCK_SKEW_MS: u64 = 5000;

impl Mapping {
    /// Returns the number of parts that a merged row has, if every move into its table lists its fields.
    pub(super) fn listed_parts(&self, table: &str, document: &[u8]) -> Option<usize> {
        let has_part = |program: &Option<MoveProgram>| match program {
            Some(MoveProgram::Pick { fields }) => Some(fields.iter().any(|it| json::find(document, it).is_some())),
            Some(_) | None => None,
        };
        let moves = self.directed_moves().filter(|one| one.target == table);
        moves
            .map(|one| has_part(&one.direction.document).map(usize::from))
            .sum()
    }
}

impl Batch<'_> {
    /// Returns whether a claim is one of several parts whose latest expiry time the row gets. A split row instead expires
    /// with its main part, if it has one.
    pub(super) fn shares_expiry(&self, claim: &Claim) -> bool {
        let (pass, mapping) = (self.pass, &self.pass.state.mapping);
        let patch = claim.mapped.patch.as_ref();
        pass.combines_expiry
            && mapping.consumes(&pass.plan.tables[claim.position].to)
            && patch.is_some_and(|patch| !(patch.is_only_part || (mapping.moves_backward && patch.has_main_part)))
    }

    /// Gives each merged row the latest expiry time of its parts. The times of parts outside the batch are unknown, but
    /// none is later than that of the row.
    pub(super) fn combine_expiry_times(&mut self) -> Result<(), StateError> {
        let (pass, mut rows) = (self.pass, std::mem::take(&mut self.rows));
        for (id, local) in rows.iter_mut().filter(|(_, local)| !local.part_times.is_empty()) {
            let (table, Some(image)) = (pass.origin.table_of(id.0), &mut local.row.image) else {
                continue;
            };
            // A takeover warns about such a table, even if every merged row is permanent.
            if local.part_times.iter().any(Option::is_some) {
                self.imports.mark_expiring(table);
            }
            let parts = if pass.is_reverse() {
                let moves = pass.state.mapping.directed_moves().filter(|one| one.target == table);
                (pass.state.mapping.listed_parts(table, &image.document)).unwrap_or_else(|| moves.count())
            } else {
                self.record(id)?.target.as_ref().map_or(0, |target| target.owners.len())
            };
            let has_other_parts = parts > local.part_times.len() && !local.is_recreated;
            let others = local.stored.iter().filter(|_| has_other_parts);
            let times = others
                .map(|stored| stored.expires_at)
                .chain(local.part_times.iter().copied());
            image.expires_at = times.reduce(|one, other| Some(one?.max(other?))).flatten();
        }
        self.rows = rows;
        Ok(())
    }

    /// Gives each row that the later version has split without a main part the latest expiry time of its parts. The groups
    /// have the times of the parts outside the batch.
    pub(super) fn join_expiry_times(&mut self) -> Result<(), Stop> {
        let (pass, mapping) = (self.pass, &self.pass.state.mapping);
        for (id, local) in self
            .rows
            .iter_mut()
            .filter(|(_, local)| !local.changed_parts.is_empty())
        {
            let (table, Some(image)) = (pass.origin.table_of(id.0), &mut local.row.image) else {
                continue;
            };
            let moves = || mapping.directed_moves().filter(|one| one.target == table);
            if moves().any(|one| matches!(one.direction.document, Some(MoveProgram::Keep { .. }))) {
                continue;
            }
            let positions = moves().filter_map(|one| pass.position_named(one.source));
            for position in positions.filter(|it| !local.changed_parts.contains(it)) {
                if let Some(stored) = local.stored.as_ref().filter(|_| !local.is_recreated) {
                    let (part, source, time) = (pass.table(position), pass.plan.cluster, stored.expires_at);
                    match self.imports.unmap_expiry(part, source, table, &id.1, time) {
                        Err(Misuse::Stop(stop)) => return Err(stop),
                        found => local.part_times.extend(found.unwrap_or(Some(time))),
                    }
                }
            }
            let latest = local
                .part_times
                .iter()
                .copied()
                .reduce(|one, other| Some(one?.max(other?)));
            image.expires_at = latest.unwrap_or(image.expires_at);
        }
        Ok(())
    }

    /// Returns whether a part of a split row remains although its source row no longer provides it. That is the case if
    /// the source row has expired, and this cluster's version has given the part a longer life.
    ///
    /// Such a part is recorded, because a later scan could not distinguish it from one that the source has deleted.
    pub(super) fn outlives_source(&mut self, update: &Update, part: &Output) -> Result<bool, StateError> {
        let (pass, mapping) = (self.pass, &self.pass.state.mapping);
        let table = &pass.plan.tables[update.position].to;
        let is_split = !mapping.moves_backward && mapping.moves_from(table).count() > 1;
        if !pass.retains_values || !is_split || part.patch.is_some() {
            return Ok(false);
        }
        let Some(stored) = self.stored_image(&part.row)? else {
            return Ok(false);
        };
        let hash = Some(stored.hash(&part.row.1));
        let is_due = |at: TimeMs| at.0 <= pass.time.0.saturating_add(CLOCK_SKEW_MS);
        let lives_longer = |ended: TimeMs| stored.expires_at.is_none_or(|at| at > ended.max(pass.time));
        let survives = match &update.cause {
            UpdateCause::Changed {
                before: None, after, ..
            } => return Ok(after.is_some()),
            UpdateCause::Changed {
                before: Some(before),
                after,
                is_recreated,
            } => {
                let ended = before.image.expires_at.filter(|_| after.is_none() || *is_recreated);
                ended.is_some_and(|at| before.has_expired.unwrap_or(is_due(at)) && lives_longer(at))
            }
            UpdateCause::Scanned { row, .. } => {
                let main = self.main_part(table, &update.key)?;
                let record = self.record(&part.row)?.target.as_ref();
                if record.is_some_and(|it| it.has_lost_parts && it.hash == hash) && (row.is_some() || main.is_none()) {
                    return Ok(true);
                }
                // A cluster that has handed over does not delete expired rows, so it still has the last known time.
                let main = main.filter(|(_, main)| main.expires_at.is_some_and(|at| is_due(at) && lives_longer(at)));
                if let Some((main, _)) = main.clone().filter(|_| row.is_some()) {
                    // The source has either created the row again, or extended its life and removed the part.
                    self.displaced_parts.push((main, part.row.0, stored.document));
                    return Ok(false);
                }
                // The source may have deleted the row before it expired, so an operator must accept that the part returns.
                self.counters(update.position).0.untraced += u64::from(main.is_some());
                main.is_some()
            }
            UpdateCause::Queued => false,
        };
        if survives {
            self.record(&part.row)?.target = Some(TargetRecord {
                hash,
                has_lost_parts: true,
                ..TargetRecord::default()
            });
        }
        Ok(survives)
    }

    /// Returns the stored main part of a source row.
    fn main_part(&self, table: &str, key: &Bytes) -> Result<Option<(RowId, RowImage)>, StateError> {
        let mut moves = self.pass.state.mapping.moves_from(table);
        let main = moves.find(|one| matches!(one.direction.document, Some(MoveProgram::Keep { .. })));
        let Some(target) = main.and_then(|main| self.pass.state.targets.get(main.target)) else {
            return Ok(None);
        };
        let id = (target.space, key.clone());
        Ok(self.stored_image(&id)?.map(|image| (id, image)))
    }
}
