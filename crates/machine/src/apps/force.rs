//! Replaces the active version without a change, for replay.

use std::collections::BTreeSet;

use super::plan::{forget_contract, store_contract};
use super::steps::{abort, activate, finalize_with_earlier};
use super::{gc, preconditions};
use crate::tables::indexes;
use crate::{
    ApplicationVersion, Catalog, Code, Contract, Decision, Feature, Index, Machine, Manifest, Module, PlanApplication,
    Safeguards, Shape, TimeMs, refused,
};

/// Activates a version without a change, to simulate what would have happened. Ends the open changes of the
/// application. Returns the rejections that a normal upgrade would have received, but that do not prevent a simulation.
pub(crate) fn force(
    catalog: &mut Catalog,
    index: Index,
    manifest: Manifest,
    mut contract: Contract,
    code: Code,
) -> Result<Vec<Decision>, Decision> {
    let (name, to) = (manifest.application.clone(), manifest.version);
    while let Some((id, ..)) = catalog.upcoming_change(&name) {
        abort(catalog, TimeMs(0), id)?;
    }
    if let Some(id) = catalog.applications.get(&name).and_then(|it| it.reversible) {
        finalize_with_earlier(catalog, (index, TimeMs(0)), id)?;
    }
    if let Code::Wasm { module, .. } = &code {
        // The module was never uploaded through this log. The caller supplies its bytes.
        let here = Module {
            bytes_total: 0,
            local_bytes: 0,
            since: TimeMs(0),
        };
        catalog.modules.entry(*module).or_insert(here);
    }
    let plan = PlanApplication {
        manifest,
        code,
        finalize: true,
    };
    if !catalog.has(Feature::RowSchemas) {
        contract.row_schemas.clear();
    }
    let mut safeguards = Safeguards {
        contract: (!contract.is_empty()).then(|| Box::new(contract)),
        ..Safeguards::default()
    };
    super::history::add_renames(catalog, &plan.manifest, &mut safeguards);
    if let Some(step) = crate::planned_steps(catalog, &plan, &safeguards).first() {
        let reason = format!(
            "version {to} has the {}, which a replay cannot run: start after its upgrade",
            step.title()
        );
        return Err(refused("rows_unmoved", reason));
    }
    let refusals = preconditions::check_trial(catalog, &plan, &safeguards)?;
    let PlanApplication { manifest, code, .. } = plan;
    // Collect the stored shapes first, because the forced version may replace one with the same number.
    let tables = manifest.tables.iter().map(|table| table.name.clone());
    let stored: Vec<(String, BTreeSet<Shape>)> = tables
        .map(|table| (table.clone(), catalog.shapes_stored(&name, &table, None)))
        .collect();
    match safeguards.contract {
        Some(contract) => store_contract(catalog, &name, to, *contract),
        // A different version may have used the same number.
        None => forget_contract(catalog, &name, to),
    }
    gc::unretire(catalog, &name, to);
    let application = catalog.applications.entry(name.clone()).or_default();
    application.versions.insert(to, ApplicationVersion { manifest, code });
    application.reversible = None;
    let table_next = catalog.table_next;
    activate(catalog, &name, index, to);
    crate::tables::checks::background::end_all(catalog, &name);
    indexes::settle(catalog, &name, TimeMs(0), table_next);
    check_readable(catalog, &name, &stored)?;
    Ok(refusals)
}

/// Checks that some version can convert every stored shape to the shape that the active version reads.
fn check_readable(catalog: &Catalog, name: &str, stored: &[(String, BTreeSet<Shape>)]) -> Result<(), Decision> {
    let Some(version) = catalog.active_version(name) else {
        return Ok(());
    };
    for (table, shapes) in stored {
        let Some(reads) = version.manifest.table(table).map(|table| table.shape) else {
            continue;
        };
        let is_unread =
            |shape: &&Shape| **shape != reads && catalog.route(version, None, table, **shape, reads).is_none();
        if let Some(shape) = shapes.iter().find(is_unread) {
            let reason = format!(
                "table {table} may contain rows of shape {shape}, but version {} reads shape {reads}, and no \
                 available version converts between those shapes",
                version.manifest.version
            );
            return Err(refused("shape_not_converted", reason));
        }
    }
    Ok(())
}

impl Machine {
    /// Activates a version from the next entry on, without adding an entry to the log. Log indexes are unchanged, and
    /// so are the session ids and random numbers that derive from them.
    ///
    /// This is only for replay, which explores what would have happened, and the caller must provide the code. If the
    /// version can be run although a plan for it would be refused, returns those refusals.
    ///
    /// # Errors
    /// Returns the refusal if the version's results would be meaningless.
    pub fn force_version(
        &mut self,
        manifest: crate::Manifest,
        contract: crate::Contract,
        code: crate::Code,
    ) -> Result<Vec<Decision>, Decision> {
        let (index, application) = (self.position.applied, manifest.application.clone());
        // Modify a copy, so that a refusal leaves the catalog unchanged.
        let mut catalog = Catalog::clone(&self.catalog);
        let refusals = force(&mut catalog, index, manifest, contract, code)?;
        *self.catalog_mut() = catalog;
        self.deadline = self.catalog.deadline();
        self.record_switch(&application, &Default::default());
        Ok(refusals)
    }
}
