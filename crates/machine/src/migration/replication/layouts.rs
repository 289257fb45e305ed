//! Opens the stores that a migration between two layouts needs in order to retain the values of both.

use bytes::Bytes;

use super::pass::Pass;
use super::request::Running;
use crate::Feature;
use crate::migration::model::journal::SourcePage;
use crate::migration::model::replication::ReplicationVerdict;
use crate::state::machine::Machine;
use crate::tables::model::remainders::Contents;

/// A store that does not exist yet.
pub(super) struct MissingStore {
    /// The source table's position in the plan.
    position: usize,
    table: String,
    contents: Contents,
}

impl Running<'_> {
    /// Returns whether the migration retains the values that only one cluster's layout can represent. A copy that does
    /// not follow its source has no cutover that could be reverted.
    pub(super) fn retains_values(self) -> bool {
        self.catalog.has(Feature::Remainders) && self.migration.plan.follow
    }

    pub(super) fn missing_stores(self, page: &SourcePage) -> Vec<MissingStore> {
        let (plan, mapping, mut missing) = (&self.migration.plan, &self.state.mapping, Vec::new());
        let active = self.catalog.active_version(&plan.application);
        let Some(active) = active.filter(|_| self.retains_values()) else {
            return missing;
        };
        let contract = self.catalog.contract_of(active);
        for (position, (spec, sent)) in plan.tables.iter().zip(&page.tables).enumerate() {
            let Some(sent) = sent.as_ref().filter(|_| mapping.changes_only_layout(spec, position)) else {
                continue;
            };
            for table in mapping.targets_of(spec, position) {
                let Some((own, rows_of)) = active.manifest.table(&table).zip(self.table_id(&table)) else {
                    continue;
                };
                let mut moves = mapping.moves_from(&spec.to);
                let has_program = moves.any(|one| one.target == table && one.direction.document.is_some());
                let contents = if !has_program && own.shape != sent.shape && own.converts_from(contract, sent.shape) {
                    Contents::Shape {
                        rows_of,
                        shape: sent.shape,
                        successor: None,
                    }
                } else if (has_program && self.origin.is_reverse) || self.needs_list(position) {
                    Contents::Displaced { rows_of }
                } else {
                    continue;
                };
                if !self.catalog.has_foreign_store(&plan.application, &contents) {
                    missing.push(MissingStore {
                        position,
                        table,
                        contents,
                    });
                }
            }
        }
        missing
    }
}

impl Machine {
    /// Opens the missing stores. A forward migration that began below level 4 scans the affected tables again, because
    /// the rows that it has copied have no remainders.
    pub(super) fn open_missing_stores(&mut self, pass: &mut Pass<'_>, running: Running<'_>, page: &SourcePage) {
        for store in running.missing_stores(page) {
            self.open_foreign_store(&pass.plan.application, &store.table, page.version, store.contents);
            if !pass.is_reverse() {
                pass.state.sources[store.position].scan = Some(Bytes::new());
                pass.state.verdict = ReplicationVerdict::Pending;
            }
        }
    }
}
