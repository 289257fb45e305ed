//! Stacked releases (docs/adr/0052). A release without a migration is deployed on top of the open ones, and beside a
//! backfill.
//!
//! Invariant: at most one open change of an application has a migration, apart from a change that is about to take over
//! its backfill. Every version above a switched migration declares it, so the active version's code runs it.

pub(super) mod admission;
pub(super) mod backfill;
pub(crate) mod migrations;
pub(super) mod stack;
pub(super) mod targets;

use crate::{
    Catalog, ChangeId, Contract, Manifest, PlanApplication, RowSchema, Safeguards, Shape, TableIndex, TableMove,
    TableStep, Version,
};

/// A version that a plan or a change deploys.
#[derive(Clone, Copy)]
pub(super) struct Release<'a> {
    pub(super) manifest: &'a Manifest,
    pub(super) contract: Option<&'a Contract>,
    /// Whether the change is finalized at its switch.
    finalize: bool,
    /// Whether the version replaces that of the newest switched change.
    replace: bool,
}

impl<'a> Release<'a> {
    pub(super) fn planned(plan: &'a PlanApplication, safeguards: &'a Safeguards) -> Release<'a> {
        Release {
            manifest: &plan.manifest,
            contract: safeguards.contract.as_deref(),
            finalize: plan.finalize,
            replace: safeguards.replace,
        }
    }

    fn of_change(catalog: &'a Catalog, id: ChangeId) -> Option<Release<'a>> {
        let upgrade = catalog.upgrade(id)?;
        Some(Release {
            finalize: upgrade.finalize,
            replace: catalog.is_replacement(id),
            ..Release::of_version(catalog, &upgrade.application, upgrade.to)?
        })
    }

    fn of_version(catalog: &'a Catalog, name: &str, version: Version) -> Option<Release<'a>> {
        Some(Release {
            manifest: &catalog.applications.get(name)?.versions.get(&version)?.manifest,
            contract: catalog.contract(name, version),
            finalize: false,
            replace: false,
        })
    }

    fn application(self) -> &'a str {
        &self.manifest.application
    }

    fn version(self) -> Version {
        self.manifest.version
    }

    pub(super) fn moves(self) -> &'a [TableMove] {
        self.contract.map_or(&[], |contract| &contract.moves)
    }

    fn steps(self) -> &'a [TableStep] {
        self.contract.map_or(&[], |contract| &contract.steps)
    }

    fn indexes(self) -> &'a [TableIndex] {
        self.contract.map_or(&[], |contract| &contract.indexes)
    }

    fn shape(self, table: &str) -> Option<Shape> {
        self.manifest.table(table).map(|spec| spec.shape)
    }

    fn schema(self, table: &str) -> Option<&'a RowSchema> {
        self.contract?.row_schemas.get(table)
    }

    /// Returns whether the version declares the index, under any name.
    fn has_index(self, index: &TableIndex) -> bool {
        let mut declared = self.indexes().iter();
        declared.any(|own| (&own.table, &own.fields, own.unique) == (&index.table, &index.fields, index.unique))
    }
}
