//! The markers that a cluster lacks when it reaches [`Feature::VariantFields`](crate::Feature::VariantFields).
//!
//! Earlier levels did not mark a table if another version's additional fields were declared for some variant of a union.

use crate::apps::archive::ArchivedVersion;
use crate::state::machine::Machine;
use crate::tables::remainders::{Contents, fields};
use crate::{ApplicationVersion, Contract, Stage, StateError, StateRead, Subject, Version};

impl Machine {
    /// Protects the variant fields of open upgrades, of earlier versions and of other clusters.
    pub(super) fn mark_variant_fields(&mut self, state: &dyn StateRead) -> Result<(), StateError> {
        fields::mark_open_upgrades(self.catalog_mut());
        let catalog = self.catalog.clone();
        for (name, application) in &catalog.applications {
            let mut mark = |version: &ApplicationVersion, contract: Option<&Contract>| {
                if let Some(contract) = contract {
                    fields::mark_earlier_version(self.catalog_mut(), &version.manifest, contract);
                }
            };
            ArchivedVersion::for_each(state, name, &mut |it| mark(&it.version, it.contract.as_ref()))?;
            for version in application.activated_versions() {
                mark(version, catalog.contract(name, version.manifest.version));
            }
            self.mark_after_cutover(name);
        }
        Ok(())
    }

    /// Marks every table whose schema has a union, because a takeover does not store the other cluster's schemas.
    fn mark_after_cutover(&mut self, name: &str) {
        let catalog = self.catalog.clone();
        let is_reverted = catalog.changes.values().any(|change| {
            matches!(change.stage, Stage::Switched | Stage::Finalized)
                && matches!(&change.subject, Subject::Takeover(takeover) if takeover.is_reverse())
        });
        let Some((application, version)) = catalog.applications.get(name).zip(catalog.active_version(name)) else {
            return;
        };
        for table in &version.manifest.tables {
            let schema = catalog.row_schema(name, version.manifest.version, &table.name);
            let schema = schema.filter(|it| it.parsed().has_object_union());
            let Some((schema, rows_of)) = schema.zip(application.tables.get(&table.name)) else {
                continue;
            };
            let marker = Contents::Fields {
                rows_of: *rows_of,
                shape: table.shape,
                schema: schema.clone(),
                superseded: Vec::new(),
                is_closed: false,
            };
            if is_reverted {
                self.open_store(name, &table.name, Version::default(), marker);
            } else if catalog.records_for_revert(name) {
                self.open_foreign_store(name, &table.name, Version::default(), marker);
            }
        }
    }
}
