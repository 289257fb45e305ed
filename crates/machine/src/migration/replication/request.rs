//! Determines the next page that a migration needs, and whether it can apply the source's response.
//!
//! The leader uses the same functions as apply, so it proposes only pages that are valid and contain news.

use bytes::Bytes;

use crate::migration::model::journal::{
    JournalPosition, PageRequest, PageStatus, RequestedTable, RowsDigest, SourcePage, SourceTable,
};
use crate::migration::model::mapping::Mapping;
use crate::migration::model::replication::{Origin, Replication, ReplicationVerdict};
use crate::{Catalog, ChangeId, Feature, Migration, MigrationTable, MoveProgram, Subject, TableId, Version, limits};

/// A verified migration that is in progress.
#[derive(Clone, Copy)]
pub(super) struct Running<'c> {
    pub(super) catalog: &'c Catalog,
    pub(super) migration: &'c Migration,
    pub(super) state: &'c Replication,
    pub(super) origin: &'c Origin,
}

impl Catalog {
    pub(super) fn running_replication(&self, change: ChangeId) -> Option<Running<'_>> {
        let state = self.replications.get(&change)?;
        let running = self.changes.get(&change).filter(|change| !change.stage.is_final())?;
        let Subject::Migration(migration) = &running.subject else {
            return None;
        };
        Some(Running {
            catalog: self,
            migration,
            state,
            origin: self.origins.get(&state.origin)?,
        })
    }

    /// Returns the next request of a verified migration, or `None` if it has ended or needs an operator.
    #[must_use]
    pub fn page_request(&self, change: ChangeId, rows_max: u64) -> Option<PageRequest> {
        let running = self
            .running_replication(change)
            .filter(|it| !it.migration.needs_operator())?;
        let (plan, state) = (&running.migration.plan, running.state);
        let manifest = &self.active_version(&plan.application)?.manifest;
        // Looked-up tables come first, because the rows that depend on them would otherwise have to be queued.
        let mut scans: Vec<usize> = (0..plan.tables.len())
            .filter(|at| state.sources[*at].scan.is_some())
            .collect();
        scans.sort_by_key(|position| !state.mapping.is_looked_up(&plan.tables[*position].from));
        scans.truncate(usize::try_from(state.options.concurrency).unwrap_or(usize::MAX).max(1));
        let tables = plan.tables.iter().enumerate().map(|(position, spec)| RequestedTable {
            name: spec.from.clone(),
            shape_max: state.mapping.shape_max(manifest, spec, position),
            scan_after: state.sources[position]
                .scan
                .clone()
                .filter(|_| scans.contains(&position)),
        });
        let from = match state.cursor {
            Some(cursor) => JournalPosition::After { cursor },
            None if running.origin.is_reverse && state.resynchronizations == 0 => JournalPosition::Switch,
            None => JournalPosition::End,
        };
        Some(PageRequest {
            reader: self.cluster.id,
            from,
            tables: tables.chain(running.schedule_request(change)).collect(),
            rows_max,
        })
    }

    /// Checks that a verified migration can apply the source's response to `request`.
    ///
    /// # Errors
    /// Returns a human-readable reason with a remedy.
    pub fn check_page(&self, change: ChangeId, request: &PageRequest, page: &SourcePage) -> Result<(), String> {
        let running = self.running_replication(change);
        running.map_or(Ok(()), |running| running.check_page(request, page))
    }

    /// Returns whether applying a valid page would do more than advance the index of the migration's verdict.
    #[must_use]
    pub fn has_news(&self, change: ChangeId, page: &SourcePage) -> bool {
        let Some(running) = self.running_replication(change) else {
            return false;
        };
        let state = running.state;
        let mut noted = state.clone();
        running.note_tables(page, &mut noted);
        let has_digests = noted.sources.iter().all(|source| source.digest.is_some());
        let is_auditing = !running.origin.is_reverse && state.targets.values().any(|target| target.audit.is_some());
        page.status != PageStatus::Continuous
            || state.cursor != Some(page.next)
            || state.is_scanning()
            || self.has_schedule_news(&running.migration.plan, page)
            || state.has_queue
            || is_auditing
            || (state.consistent_at.is_none() && has_digests)
            || noted != *state
            || !running.missing_stores(page).is_empty()
    }
}

impl Mapping {
    /// Returns whether a user's program or a command receives a table's documents, and so depends on their shape.
    pub(super) fn reads_documents(&self, spec: &MigrationTable, position: usize) -> bool {
        let rules = self.rules(position);
        let programs = [&spec.program, &spec.command, &rules.filter, &rules.map];
        programs.iter().any(|program| !program.is_empty()) || self.is_looked_up(&spec.from)
    }

    /// Returns whether a table's rows may be written under other keys.
    pub(super) fn changes_keys(&self, spec: &MigrationTable, position: usize) -> bool {
        !self.rules(position).map.is_empty() || self.moves_from(&spec.to).any(|one| one.direction.key.is_some())
    }
}

impl Running<'_> {
    /// Returns the id of a table of the active version.
    pub(super) fn table_id(self, name: &str) -> Option<TableId> {
        let application = &self.migration.plan.application;
        self.catalog.active_version(application)?.manifest.table(name)?;
        self.catalog.applications.get(application)?.tables.get(name).copied()
    }

    pub(super) fn is_fenced(self) -> bool {
        let takeover = self.catalog.takeover();
        takeover.is_some_and(|(_, it)| it.plan.cluster == self.migration.plan.cluster && it.fence.is_some())
    }

    /// Returns whether the plan includes every source table from which a local table has ever been filled.
    pub(super) fn reads_all_sources_of(self, table: &str) -> bool {
        let mut filling = self.origin.spaces.iter().filter(|space| space.targets.contains(table));
        filling.all(|space| self.migration.plan.tables.iter().any(|spec| space.is_for(spec)))
    }

    /// Returns whether a revert depends on this migration, because a new one could not run the source's moves backward.
    pub(super) fn is_irreplaceable(self) -> bool {
        self.origin.is_reverse && self.retains_values() && self.state.mapping.moves_backward
    }

    /// Returns the advice for a reverse migration that cannot continue.
    fn advice(self) -> &'static str {
        if self.is_irreplaceable() {
            "no revert to this version is possible; to return to this cluster, stop this migration, upgrade the \
             application to the source's version, and start a new migration with --overwrite"
        } else {
            "no revert is possible; to go back, stop this migration and start a new one with --overwrite"
        }
    }

    /// Returns whether a scan can repair a table. A reverse migration has no provenance, so it must be able to find the
    /// local rows whose source rows were deleted.
    fn can_rescan(self, position: usize) -> bool {
        if self.is_irreplaceable() {
            return self.has_same_keys(position) || self.needs_list(position);
        }
        !self.origin.is_reverse || (self.state.options.mirrors_source && self.has_same_keys(position))
    }

    pub(super) fn needs_list(self, position: usize) -> bool {
        let is_moved = self.state.mapping.consumes(&self.migration.plan.tables[position].to);
        self.is_irreplaceable() && is_moved && !self.has_same_keys(position)
    }

    /// See [`super::pass::Pass::listed`].
    pub(super) fn listed_tables(self) -> Vec<usize> {
        (0..self.state.sources.len())
            .filter(|it| self.needs_list(*it))
            .collect()
    }

    /// Returns whether a table's rows can be removed from the local rows with the same keys, even if they never existed.
    fn has_same_keys(self, position: usize) -> bool {
        let (tables, mapping) = (&self.migration.plan.tables, &self.state.mapping);
        let spec = &tables[position];
        // Source tables can share a target only if each provides certain fields of its rows.
        let is_separable = |target: &String| {
            let fills = |(other, table): &(usize, &MigrationTable)| mapping.targets_of(table, *other).contains(target);
            let moves = mapping.directed_moves().filter(|one| one.target == target);
            let parts = moves.filter(|one| {
                matches!(
                    one.direction.document,
                    Some(MoveProgram::Pick { .. } | MoveProgram::Keep { .. })
                )
            });
            let fillers: Vec<_> = tables
                .iter()
                .enumerate()
                .filter(fills)
                .map(|(_, table)| &*table.to)
                .collect();
            fillers.len() == 1 || fillers.len() == parts.filter(|one| fillers.contains(&one.source)).count()
        };
        !mapping.changes_keys(spec, position) && mapping.targets_of(spec, position).iter().all(is_separable)
    }

    pub(super) fn can_rescan_all(self) -> bool {
        (0..self.state.sources.len()).all(|position| self.can_rescan(position))
    }

    /// Returns the source's and this cluster's active version.
    fn versions(self, page: &SourcePage) -> Option<(Version, Version)> {
        let active = self.catalog.active_version(&self.migration.plan.application)?;
        Some((page.version, active.manifest.version))
    }

    /// Returns both versions at the last page or, before the first page, those for which the mapping was built.
    fn previous_versions(self, page: &SourcePage) -> Option<(Version, Version)> {
        let options = &self.state.options;
        let planned = Some(options.source_version.unwrap_or(page.version)).zip(options.local_version);
        self.state.versions.or(planned)
    }

    /// Returns whether a new version can affect rows. The version of the built-in documents application also changes
    /// with its collections, which does not.
    fn has_upgrades(self) -> bool {
        !self.catalog.is_builtin_documents(&self.migration.plan.application)
    }

    /// Returns whether either cluster has activated other code since the last page, or since the plan.
    fn has_new_version(self, page: &SourcePage) -> bool {
        self.previous_versions(page) != self.versions(page) && self.has_upgrades()
    }

    /// Returns whether the source has reverted to an earlier shape. Its rows then have values that this cluster lacks
    /// if they arrived in the later shape.
    fn has_restored_values(self, position: usize, table: Option<&SourceTable>) -> bool {
        let shapes = self.state.sources[position].shape.zip(table.map(|table| table.shape));
        self.catalog.has(Feature::SourceObservations)
            && shapes.is_some_and(|(before, now)| now < before)
            && self.can_rescan(position)
    }

    /// Returns whether an upgrade of a reverse migration's source has replaced or removed a table. A scan would then
    /// read rows in a layout for which the mapping was not built.
    fn has_source_moved(self, position: usize, page: &SourcePage) -> bool {
        let (Some(switch), table) = (self.migration.plan.since, page.tables[position].as_ref()) else {
            return false;
        };
        match self.state.versions {
            Some(_) => self.is_discontinuous(position, table) && self.has_new_version(page),
            // The plan does not include the version that the source ran at the switch.
            None => self.has_upgrades() && table.map_or(self.has_local_target(position), |table| table.since > switch),
        }
    }

    /// Returns whether this cluster has one of the tables to which the source's table maps.
    fn has_local_target(self, position: usize) -> bool {
        let spec = &self.migration.plan.tables[position];
        let targets = self.state.mapping.targets_of(spec, position);
        targets.iter().any(|target| self.table_id(target).is_some())
    }

    /// Returns whether this cluster has run moves since the last page or the plan, in an upgrade or its revert.
    fn has_moved_rows(self, page: &SourcePage) -> bool {
        let Some(((_, before), (_, now))) = self.previous_versions(page).zip(self.versions(page)) else {
            return false;
        };
        let contract = self.catalog.contract(&self.migration.plan.application, before.max(now));
        before != now && contract.is_some_and(|contract| contract.moves.iter().any(|one| one.since > before.min(now)))
    }

    /// Returns whether the journal does not lead from the rows that were consumed to those of the source's table.
    fn is_discontinuous(self, position: usize, table: Option<&SourceTable>) -> bool {
        let source = &self.state.sources[position];
        if table.is_none() && self.origin.is_reverse && !self.has_local_target(position) {
            return false;
        }
        match self.state.versions {
            Some(_) => source.since != table.map(|table| table.since),
            None => source.scan.is_none() && table.is_none_or(|table| table.digest_at_switch.is_none()),
        }
    }

    /// Records the state of both clusters' tables, and restarts the scans and audits that it invalidates.
    pub(super) fn note_tables(self, page: &SourcePage, state: &mut Replication) {
        let is_reverse = self.origin.is_reverse;
        let maps_again = !is_reverse && self.has_new_version(page);
        let mut is_restarted = false;
        for (position, (source, table)) in state.sources.iter_mut().zip(&page.tables).enumerate() {
            let table = table.as_ref();
            if maps_again || self.has_restored_values(position, table) || self.is_discontinuous(position, table) {
                is_restarted |= source.scan != Some(Bytes::new());
                source.restart(is_reverse);
            } else if is_reverse && table.is_none() {
                source.consumed = RowsDigest::default();
            } else if let Some(digest) = table
                .and_then(|it| it.digest_at_switch)
                .filter(|_| self.state.versions.is_none())
            {
                source.consumed = digest;
            }
            source.since = table.map(|table| table.since);
            source.shape = table.map(|table| table.shape).or(source.shape);
            source.sent_shapes = self.sent_shapes(position, page);
            source.digest = table.map_or(Some(RowsDigest::default()), |table| table.digest);
        }
        if is_restarted {
            state.verdict = ReplicationVerdict::Pending;
            state.resynchronizations += u64::from(state.cursor.is_some());
        }
        for (name, target) in &mut state.targets {
            let table = self.table_id(name);
            if table != target.table {
                target.table = table;
                target.restart();
            }
        }
        state.versions = self.versions(page);
    }

    pub(super) fn check_page(self, request: &PageRequest, page: &SourcePage) -> Result<(), String> {
        let (plan, state) = (&self.migration.plan, self.state);
        if page.cluster != plan.cluster {
            let (found, planned) = (page.cluster.name(), plan.cluster.name());
            return Err(format!(
                "cluster {found} responded at the source addresses, but the migration is from cluster {planned}"
            ));
        }
        if page.next.history != state.options.source_history && !state.accepts_history {
            return Err(crate::migration::RECOVERED_SOURCE.to_owned());
        }
        let advice = self.advice();
        match page.status {
            PageStatus::UnknownReader if self.origin.is_reverse => Err(format!(
                "the source no longer records its changes for this cluster: {advice}"
            )),
            PageStatus::UnknownReader => Err("the source does not record its changes for this cluster".to_owned()),
            PageStatus::Gap if !self.can_rescan_all() => {
                Err(format!("the source trimmed changes before they were copied: {advice}"))
            }
            PageStatus::Gap => Ok(()),
            PageStatus::Continuous
                if request.tables.len() < plan.tables.len() || !is_well_formed(plan, request, page) =>
            {
                Err("the source sent a malformed page".to_owned())
            }
            PageStatus::Continuous => self.check_tables(page),
        }
    }

    fn check_tables(self, page: &SourcePage) -> Result<(), String> {
        let plan = &self.migration.plan;
        let (application, advice) = (&plan.application, self.advice());
        // The old cluster may not know the successor's version, so a reverse migration checks only its own side.
        let needs_other_moves = if self.origin.is_reverse {
            self.has_moved_rows(page)
        } else {
            self.has_new_version(page) && !self.state.mapping.fits(self.catalog, application, page.version)
        };
        if needs_other_moves {
            return Err(format!(
                "the active version of {application} has changed in one of the clusters, so its rows need other \
                 moves: revert that change, or stop this migration and start a new one"
            ));
        }
        for (position, table) in page.tables.iter().take(plan.tables.len()).enumerate() {
            let (spec, name) = (&plan.tables[position], &plan.tables[position].from);
            let is_lost = self.is_discontinuous(position, table.as_ref()) && !self.can_rescan(position);
            if is_lost || self.has_source_moved(position, page) {
                return Err(format!("the source has replaced or removed table {name}: {advice}"));
            }
            if let Some((before, table)) = self.state.sources[position].shape.zip(table.as_ref())
                && before != table.shape
                && self.state.mapping.reads_documents(spec, position)
            {
                return Err(format!(
                    "the rows of table {name} now arrive in shape {}, but the migration's programs or command expect \
                     shape {before}: revert the change of {application}, or stop this migration and start a new one",
                    table.shape
                ));
            }
            self.check_sent_shapes(position, page)?;
        }
        Ok(())
    }
}

/// Returns whether a page refers only to requested tables and valid keys, and is sorted.
fn is_well_formed(plan: &crate::PlanMigration, request: &PageRequest, page: &SourcePage) -> bool {
    let is_key = |position: u64, key: &Bytes| {
        if position < plan.tables.len() as u64 {
            (1..=limits::KEY_BYTES_MAX).contains(&key.len())
        } else {
            super::schedules::is_item_of(&plan.application, key)
        }
    };
    let is_scan = |((requested, table), position): ((&RequestedTable, &Option<SourceTable>), u64)| {
        let keys = || table.iter().flat_map(|table| &table.rows).map(|(key, _)| key);
        keys().all(|key| is_key(position, key))
            && requested
                .scan_after
                .iter()
                .chain(keys())
                .is_sorted_by(|one, next| one < next)
    };
    let tables = request.tables.len();
    page.tables.len() == tables
        && request.tables.iter().zip(&page.tables).zip(0..).all(is_scan)
        && page
            .changes
            .iter()
            .all(|change| change.table < tables as u64 && is_key(change.table, &change.key))
        && page
            .changes
            .iter()
            .map(|change| change.index)
            .chain(page.partial_entry)
            .is_sorted()
}
