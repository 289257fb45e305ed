//! Preconditions for planning an application upgrade.

use std::collections::BTreeSet;

use super::breaks::{broken_events, dropped_commands};
use super::releases::{Release, admission};
use super::{history, replacement, row_schemas};
use crate::manifest::TableSpec;
use crate::tables::model::remainders::Contents;
use crate::tables::model::schema::{Compatibility, Schema, compare_payloads};
use crate::tables::moves;
use crate::tables::steps;
use crate::{
    ApplicationVersion, Break, Catalog, Change, ChangeId, Code, CommandSchema, Contract, Decision, Digest, Expected,
    Feature, Manifest, MeterNumber, PlanApplication, RehearsalPlan, RowSchema, Safeguards, Shape, Stage, TRANSFORM,
    Upgrade, limits, refused,
};

/// The newest version of the fuel metering rules that every level 1 binary supports.
const METER_MAX: MeterNumber = MeterNumber(1);

/// One precondition of an upgrade.
pub(super) struct Precondition {
    /// The machine-readable name.
    pub(super) name: &'static str,
    /// The message shown when the precondition is met.
    pub(super) holds: &'static str,
    /// Whether replay may force a version that fails this check. Its results are still meaningful, although a real
    /// upgrade would be rejected.
    pub(super) may_be_forced: bool,
    /// The check, which returns the rejection if the precondition is not met.
    pub(super) check: fn(&Catalog, &PlanApplication, &Safeguards) -> Result<(), Decision>,
}

/// The preconditions in evaluation order. A plan is rejected for the first one that fails, so the order must be the
/// same in every release.
pub(super) const PRECONDITIONS: [Precondition; 14] = [
    Precondition {
        name: "manifest",
        holds: "the manifest is valid",
        may_be_forced: false,
        check: check_manifest,
    },
    Precondition {
        name: "module",
        holds: "the code is available, and its meter is supported",
        may_be_forced: false,
        check: check_code,
    },
    Precondition {
        name: "no_other_change",
        holds: "no other change of the application prevents this one",
        may_be_forced: false,
        check: check_running,
    },
    Precondition {
        name: "room",
        holds: "the cluster's application limit is not exceeded",
        may_be_forced: false,
        check: check_application_limit,
    },
    Precondition {
        name: "newer",
        holds: "the version number is higher than that of the active version",
        may_be_forced: true,
        check: check_newer,
    },
    Precondition {
        name: "number",
        holds: "the version number has not been used for different code or a different manifest",
        may_be_forced: true,
        check: check_number,
    },
    Precondition {
        name: "contract",
        holds: "the jq programs are valid, and the application that runs them is installed",
        may_be_forced: false,
        check: check_contract,
    },
    Precondition {
        name: "commands",
        holds: "the version accepts every command that clients can currently send",
        may_be_forced: true,
        check: check_commands,
    },
    Precondition {
        name: "schemas",
        holds: "the schemas of existing payload versions are compatible",
        may_be_forced: true,
        check: check_schemas,
    },
    Precondition {
        name: "events",
        holds: "every known reader still receives events in its version",
        may_be_forced: true,
        check: check_events,
    },
    Precondition {
        name: "history",
        holds: "the version's migrations, if any, continue those that have been applied",
        may_be_forced: false,
        check: history::check,
    },
    Precondition {
        name: "shapes",
        holds: "the version can read every layout in which rows are stored",
        may_be_forced: true,
        check: check_shapes,
    },
    Precondition {
        name: "moves",
        holds: "no existing rows are left unconverted",
        may_be_forced: false,
        check: check_moves,
    },
    Precondition {
        name: "streams",
        holds: "no topic has the name of a new stream",
        may_be_forced: true,
        check: super::streams::check,
    },
];

/// Checks all preconditions, and returns the first rejection.
pub(super) fn check(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    PRECONDITIONS
        .iter()
        .try_for_each(|precondition| (precondition.check)(catalog, plan, safeguards))
}

/// Checks a version that replay forces. Fails if the version's results would be meaningless. Otherwise, returns the
/// rejections that a real upgrade would receive.
pub(super) fn check_trial(
    catalog: &Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Result<Vec<Decision>, Decision> {
    let mut refusals = Vec::new();
    for precondition in &PRECONDITIONS {
        match (precondition.check)(catalog, plan, safeguards) {
            Ok(()) => {}
            Err(refusal) if precondition.may_be_forced => refusals.push(refusal),
            Err(refusal) => return Err(refusal),
        }
    }
    Ok(refusals)
}

/// Checks that the safeguards are valid and consistent with the plan.
pub(super) fn check_safeguards(
    catalog: &Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Result<(), Decision> {
    if safeguards.replace && (plan.finalize || safeguards.may_revert()) {
        let reason = "a replacement leaves the open change and its safeguards in place: remove the options for \
                      finalizing and for automatic reverts";
        return Err(refused("plan_contradicts_itself", reason));
    }
    if plan.finalize && safeguards.may_revert() {
        let reason =
            "a change that is finalized at the switch cannot be reverted automatically: remove one of the two options";
        return Err(refused("plan_contradicts_itself", reason));
    }
    if safeguards.refusals_max.is_some_and(|max| max > limits::REFUSALS_MAX) {
        let reason = format!(
            "the refusal threshold for an automatic revert exceeds the limit of {}: use a lower threshold",
            limits::REFUSALS_MAX
        );
        return Err(refused("plan_contradicts_itself", reason));
    }
    let unfit = |why: &String| why.is_empty() || why.len() > limits::REASON_BYTES_MAX;
    if safeguards.allow_breaking.as_ref().is_some_and(unfit) {
        let reason = format!(
            "a breaking change requires a reason of 1 to {} bytes",
            limits::REASON_BYTES_MAX
        );
        return Err(refused("plan_contradicts_itself", reason));
    }
    if active_manifest(catalog, plan).is_none() && (safeguards.rehearse.is_some() || safeguards.verify_data) {
        let reason = "a first installation has no commands to rehearse and no rows to verify: remove those options";
        return Err(refused("plan_contradicts_itself", reason));
    }
    if let Some(rehearse) = &safeguards.rehearse {
        check_rehearsal(rehearse)?;
    }
    if let Some(feature) = safeguards.differences_need().filter(|feature| !catalog.has(*feature)) {
        let reason = format!(
            "expected differences in timers, expiry times or calls require cluster level {}: raise it first (seachange level raise)",
            feature.level()
        );
        return Err(refused("level_too_low", reason));
    }
    if safeguards.confirm_within_ms == Some(0) {
        let reason = "the confirmation deadline must be greater than zero: increase it or omit it";
        return Err(refused("plan_contradicts_itself", reason));
    }
    Ok(())
}

fn check_rehearsal(plan: &RehearsalPlan) -> Result<(), Decision> {
    if plan.commands == 0 && plan.for_ms == 0 {
        let reason = "a rehearsal requires a number of commands or a duration";
        return Err(refused("plan_contradicts_itself", reason));
    }
    if plan.one_in == 0 {
        let reason = "the rehearsal's sampling interval must be at least 1, which rehearses every command";
        return Err(refused("plan_contradicts_itself", reason));
    }
    if plan.expected.len() > limits::EXPECTED_MAX || !plan.expected.iter().all(Expected::is_valid) {
        let reason = format!(
            "a rehearsal accepts at most {} expected differences, each with a valid name and a JSON pointer of at \
             most {} bytes",
            limits::EXPECTED_MAX,
            limits::POINTER_BYTES_MAX
        );
        return Err(refused("plan_contradicts_itself", reason));
    }
    Ok(())
}

/// Returns the manifest of the active version that the plan would replace.
pub(super) fn active_manifest<'c>(catalog: &'c Catalog, plan: &PlanApplication) -> Option<&'c Manifest> {
    catalog
        .active_version(&plan.manifest.application)
        .map(|version| &version.manifest)
}

fn check_manifest(_: &Catalog, plan: &PlanApplication, _: &Safeguards) -> Result<(), Decision> {
    let checked = plan.manifest.check();
    checked.map_err(|error| refused("manifest_invalid", error.to_string()))
}

fn check_running(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    let name = &plan.manifest.application;
    if safeguards.replace {
        replacement::check_open(catalog, name)?;
    }
    if admission::applies_to(catalog, name) {
        return admission::check(catalog, Release::planned(plan, safeguards));
    }
    match catalog.running_change(name).filter(|_| !safeguards.replace) {
        Some((id, change, upgrade)) if change.stage == Stage::Switched && catalog.has(Feature::Replacements) => {
            let reason = format!(
                "change {id} of {name} to version {} is switched: finalize or revert it first, or replace its version \
                 (--replace)",
                upgrade.to
            );
            Err(refused("change_running", reason))
        }
        Some((id, change, upgrade)) => Err(change_running(id, change, upgrade)),
        None => Ok(()),
    }
}

/// Returns the rejection for an operation on an application that has a running change. The message names the steps that
/// can end the change in its current stage.
pub(crate) fn change_running(id: ChangeId, change: &Change, upgrade: &Upgrade) -> Decision {
    let ends_by_itself = upgrade.finalize || upgrade.from.is_none();
    let first = match change.stage {
        Stage::Preparing | Stage::Ready if ends_by_itself => "wait until it has switched, or abort it first",
        Stage::Preparing | Stage::Ready => "abort it first",
        Stage::Switched => "finalize or revert it first",
        Stage::Finalized | Stage::Aborted | Stage::Reverted => "it no longer blocks other changes",
    };
    let reason = format!(
        "change {id} of {} to version {} is {}: {first}",
        upgrade.application,
        upgrade.to,
        change.stage.name()
    );
    refused("change_running", reason)
}

fn check_application_limit(catalog: &Catalog, plan: &PlanApplication, _: &Safeguards) -> Result<(), Decision> {
    let known = catalog.applications.contains_key(&plan.manifest.application);
    if known || catalog.applications.len() < limits::APPLICATIONS_MAX {
        return Ok(());
    }
    let reason = format!(
        "the cluster has reached the limit of {} applications",
        limits::APPLICATIONS_MAX
    );
    Err(refused("too_many_applications", reason))
}

fn check_newer(catalog: &Catalog, plan: &PlanApplication, _: &Safeguards) -> Result<(), Decision> {
    let manifest = &plan.manifest;
    let name = &manifest.application;
    let application = catalog.applications.get(name);
    let Some(active) = application.and_then(|application| application.active) else {
        return Ok(());
    };
    if manifest.version > active {
        return Ok(());
    }
    let reason = format!(
        "{name} is at version {active}: a new version must have a higher number (to roll back, revert the change \
         that activated it)"
    );
    Err(refused("version_not_newer", reason))
}

fn check_number(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    let manifest = &plan.manifest;
    let name = &manifest.application;
    let Some(application) = catalog.applications.get(name) else {
        return Ok(());
    };
    let retained = application.versions.get(&manifest.version);
    let archived = catalog.archived.get(name).map(|summary| summary.newest);
    if let Some(newest) = archived.filter(|newest| retained.is_none() && manifest.version <= *newest) {
        let reason = format!(
            "version {} of {name} cannot be installed, because the versions up to {newest} are archived. Use a higher number",
            manifest.version
        );
        return Err(refused("version_reused", reason));
    }
    let was_in_force = application.was_ever_active(manifest.version);
    // Row schemas are omitted below level 4, and by older clients.
    let contracts = [catalog.contract(name, manifest.version), safeguards.contract.as_deref()];
    let lacks_schemas = contracts.iter().any(|it| it.is_none_or(|it| it.row_schemas.is_empty()));
    let normalized = |contract: Option<&Contract>| {
        let mut normalized = contract.cloned().unwrap_or_default();
        // These fields are determined at planning time, so they do not identify the version.
        normalized.transform = None;
        for schema in &mut normalized.schemas {
            schema.constraints = Digest([0; 32]);
        }
        if !normalized.history.is_empty() {
            normalized.moves.clear();
        }
        if lacks_schemas {
            normalized.row_schemas.clear();
        }
        normalized
    };
    let before = normalized(catalog.contract(name, manifest.version));
    let same = |retained: &ApplicationVersion| {
        retained.code == plan.code
            && retained.manifest == *manifest
            && before == normalized(safeguards.contract.as_deref())
    };
    if !was_in_force || retained.is_none_or(same) {
        return Ok(());
    }
    let reason = format!(
        "version {} of {name} was previously active with different code or a different manifest: use a new version \
         number",
        manifest.version
    );
    Err(refused("version_reused", reason))
}

/// Returns the position of a new index whose wildcard would select no elements.
pub(super) fn unsupported_wildcard(catalog: &Catalog, name: &str, indexes: &[crate::TableIndex]) -> Option<usize> {
    let active = catalog.active_version(name);
    let active = active.and_then(|version| catalog.contract(name, version.manifest.version));
    indexes.iter().position(|index| {
        active.is_none_or(|active| !active.indexes.contains(index)) && index.has_unsupported_wildcard()
    })
}

/// Refuses a new index with an unsupported wildcard. An index that an earlier level accepted can remain.
fn check_wildcards(catalog: &Catalog, name: &str, indexes: &[crate::TableIndex]) -> Result<(), Decision> {
    match unsupported_wildcard(catalog, name, indexes).and_then(|position| indexes.get(position)) {
        Some(index) if catalog.has(Feature::ElementIndexes) => {
            let reason = format!(
                "index {:?} of table {}: an index over array elements cannot be unique, and only one of its fields can \
                 contain `*`",
                index.name, index.table
            );
            Err(refused("manifest_invalid", reason))
        }
        Some(_) | None => Ok(()),
    }
}

fn schema_bytes<'s>(schemas: impl IntoIterator<Item = &'s RowSchema>) -> usize {
    schemas.into_iter().map(|schema| schema.text().len()).sum()
}

/// Checks that the catalog has capacity for the contract's row schemas.
fn check_row_schema_total(catalog: &Catalog, manifest: &Manifest, contract: &Contract) -> Result<(), Decision> {
    let bytes_of = |contract: &Contract| schema_bytes(contract.row_schemas.values());
    let replaced = catalog
        .contract(&manifest.application, manifest.version)
        .map_or(0, bytes_of);
    let added = bytes_of(contract).saturating_sub(replaced);
    if added == 0 {
        return Ok(());
    }
    let contracts = catalog.contracts.values().flat_map(|versions| versions.values());
    let mut total = added + contracts.map(bytes_of).sum::<usize>();
    for store in catalog.remainders.values().flatten() {
        if let Contents::Fields { schema, superseded, .. } = &store.contents {
            total += schema.text().len() + schema_bytes(superseded);
        }
    }
    if total <= limits::CATALOG_ROW_SCHEMAS_BYTES_MAX {
        return Ok(());
    }
    let reason = format!(
        "the row schemas of all applications and their versions would total {total} bytes, which exceeds the cluster's \
         limit of {} bytes: shorten or omit this version's row schemas, or remove an unused application",
        limits::CATALOG_ROW_SCHEMAS_BYTES_MAX
    );
    Err(refused("manifest_invalid", reason))
}

/// Checks that the contract is consistent with the manifest and the level, and that the transform application is
/// installed if it is needed.
fn check_contract(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    let Some(contract) = &safeguards.contract else {
        return Ok(());
    };
    if let Err(error) = contract.check_for(&plan.manifest, catalog.has(Feature::StreamFormats)) {
        return Err(refused("manifest_invalid", error.to_string()));
    }
    if let Some(feature) = contract.needs().filter(|feature| !catalog.has(*feature)) {
        let what = match feature {
            Feature::Indexes => "the manifest declares indexes",
            Feature::Moves => "the manifest declares table moves",
            Feature::Steps => "the manifest declares steps",
            Feature::MigrationHistory => "the manifest declares migrations",
            Feature::ChainedConversions => "the manifest declares a chain of conversions",
            Feature::RowSchemas => "the manifest declares row schemas",
            Feature::Calls => "the manifest declares endpoints",
            Feature::DerivedCallKeys => "the manifest sets propagate_idempotency_keys",
            Feature::InternalCommands => "the manifest declares internal commands",
            _ => "the manifest declares a configuration",
        };
        let reason = format!(
            "{what}, which requires cluster level {}: raise the level first (seachange level raise)",
            feature.level()
        );
        return Err(refused("level_too_low", reason));
    }
    check_wildcards(catalog, &plan.manifest.application, &contract.indexes)?;
    check_row_schema_total(catalog, &plan.manifest, contract)?;
    let runs = |version: &ApplicationVersion| version.manifest.queries.iter().any(|query| query == TRANSFORM);
    if contract.programs().next().is_some() && !catalog.active_version(TRANSFORM).is_some_and(runs) {
        let reason = format!(
            "the manifest contains jq programs, but the application {TRANSFORM}, which runs them, is not installed: \
             `seachange app upgrade` installs it automatically"
        );
        return Err(refused("transform_missing", reason));
    }
    Ok(())
}

/// Checks that the new version accepts everything that clients can send now, because clients learn about it only after
/// the switch.
fn check_commands(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    let dropped = dropped_commands(catalog, plan, safeguards);
    if dropped.is_empty() || safeguards.allow_breaking.is_some() {
        return Ok(());
    }
    let manifest = &plan.manifest;
    let is_internal = |one: &Break| match (one, &safeguards.contract) {
        (Break::Command { name, version }, Some(contract)) => contract.upcasts_of(manifest, name, *version).is_some(),
        _ => false,
    };
    // A dropped command that the version still accepts has become internal.
    if dropped.iter().all(is_internal) {
        let reason = format!(
            "version {} of {} makes {} internal, so clients that still send it would be rejected. If no client does, allow \
             the breaking change and give a reason",
            manifest.version,
            manifest.application,
            Break::commands(&dropped)
        );
        return Err(refused("commands_dropped", reason));
    }
    let reason = format!(
        "version {} of {} does not accept {}, which version {} accepts, so clients that still send it would be \
         rejected after the switch. Keep it under `commands` in the manifest, add a program under `upcasts` that \
         converts it to an accepted version, or allow the breaking change and give a reason",
        manifest.version,
        manifest.application,
        Break::commands(&dropped),
        active_manifest(catalog, plan).map_or_else(Default::default, |manifest| manifest.version)
    );
    Err(refused("commands_dropped", reason))
}

/// Returns a payload schema whose constraints differ from the active version's schema for the same payload version.
/// From level 4, a schema that accepts every earlier payload counts as unchanged.
pub(super) fn changed_schema<'s>(
    catalog: &Catalog,
    plan: &PlanApplication,
    safeguards: &'s Safeguards,
) -> Option<&'s CommandSchema> {
    let before = active_manifest(catalog, plan)?;
    let missing = catalog.missing_migrations(&before.application, safeguards.history());
    let before = catalog.contract(&before.application, before.version)?;
    // No client sends an internal command, and the migration converts what timers and calls send.
    let is_converted = |command: &String| {
        before.internal.contains(command)
            && missing
                .iter()
                .any(|it| it.timers.contains(command) || it.calls.contains(command))
    };
    let schemas = safeguards.contract.as_ref()?.schemas.iter();
    schemas.filter(|it| !is_converted(&it.command)).find(|schema| {
        let known = before.schema(&schema.command, schema.version);
        let is_compatible = |known: &CommandSchema| {
            let [old, new] = [known, *schema].map(|it| Schema::parse(it.schema.as_bytes()));
            compare_payloads(&old, &new) == Compatibility::Compatible
        };
        known
            .filter(|known| known.constraints != schema.constraints && known.schema != schema.schema)
            .is_some_and(|known| !catalog.has(Feature::RowSchemas) || !is_compatible(known))
    })
}

/// Checks that no payload version changes its schema, because existing clients rely on it.
fn check_schemas(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    let manifest = &plan.manifest;
    let changed = changed_schema(catalog, plan, safeguards).filter(|_| safeguards.allow_breaking.is_none());
    let Some(CommandSchema { command, version, .. }) = changed else {
        return Ok(());
    };
    let reason = format!(
        "version {} of {} changes the schema of version {version} of command {command}, which existing clients rely \
         on. Give the new payload its own version and add an upcast from the old one, or allow the breaking change \
         and give a reason",
        manifest.version, manifest.application
    );
    Err(refused("schema_changed", reason))
}

/// Checks that every known reader can still be served, and that no stream's event version decreases.
fn check_events(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    let broken = broken_events(catalog, plan, safeguards);
    if broken.is_empty() || safeguards.allow_breaking.is_some() {
        return Ok(());
    }
    let manifest = &plan.manifest;
    let reason = format!(
        "version {} of {} would break consumers of its events: {}. Add a program under the stream's `downcasts` in \
         the manifest, declare the emitted version with `event_version`, or allow the breaking change and give a \
         reason",
        manifest.version,
        manifest.application,
        crate::translate(&Break::all(&broken))
    );
    Err(refused("events_unserved", reason))
}

fn check_code(catalog: &Catalog, plan: &PlanApplication, _: &Safeguards) -> Result<(), Decision> {
    let Code::Wasm { module, meter } = &plan.code else {
        return Ok(());
    };
    if *meter > METER_MAX || meter.0 == 0 {
        let reason = format!("meter {meter} is not supported at this level: use meter {METER_MAX}");
        return Err(refused("meter_unknown", reason));
    }
    let reason = match catalog.modules.get(module) {
        Some(here) if here.local_bytes == here.bytes_total => return Ok(()),
        Some(here) => format!(
            "only {} of {} bytes of module {module} have been uploaded: upload the rest first",
            here.local_bytes, here.bytes_total
        ),
        None => format!("module {module} has not been uploaded: upload it first"),
    };
    Err(refused("module_incomplete", reason))
}

/// Checks the version's table moves. Replay cannot override this check, because a forced version has no phase in which
/// to move rows.
fn check_moves(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    steps::plan::check(catalog, plan, safeguards).map_err(|(_, refusal)| refusal)?;
    if safeguards.replace {
        return replacement::check_layout(catalog, plan, safeguards).map_err(|(_, refusal)| refusal);
    }
    moves::check_due(catalog, plan, safeguards).map_err(|(_, refusal)| refusal)
}

/// Checks that the new version can read every shape in which rows of its existing tables may be stored, and that its
/// row schemas do not require a new shape.
fn check_shapes(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    if history::has_diverged(catalog, &plan.manifest.application, safeguards.contract.as_deref()) {
        return Ok(());
    }
    let Some((table, shape)) = unconverted_shape(catalog, plan, safeguards) else {
        let conflict = row_schemas::conflict(catalog, plan, safeguards);
        return conflict.map_or(Ok(()), |(_, reason)| Err(refused("shape_not_converted", reason)));
    };
    if !safeguards.history().is_empty() {
        let reason = format!(
            "table {} may still contain rows that need a migration which the baseline of version {} has replaced: finalize the \
             open migration, and wait until `seachange app convert {}` shows that all rows are converted",
            table.name, plan.manifest.version, plan.manifest.application
        );
        return Err(refused("shape_not_converted", reason));
    }
    let reason = format!(
        "table {} may contain rows of shape {shape}, but version {} writes shape {} and does not declare a \
         conversion from shape {shape}: add that shape to `converts` in the manifest, and handle it in \
         `migrate`",
        table.name, plan.manifest.version, table.shape
    );
    Err(refused("shape_not_converted", reason))
}

/// Returns the first table that may contain rows which the new version cannot read, and the shape of those rows.
pub(super) fn unconverted_shape<'p>(
    catalog: &Catalog,
    plan: &'p PlanApplication,
    safeguards: &Safeguards,
) -> Option<(&'p TableSpec, Shape)> {
    let manifest = &plan.manifest;
    let application = catalog.applications.get(&manifest.application)?;
    let moved = moves::performed(catalog, plan, safeguards);
    for table in &manifest.tables {
        let is_retained = catalog.retained_table(&manifest.application, &table.name).is_some();
        if !is_retained && !application.tables.contains_key(&table.name) {
            continue;
        }
        // The target of a move or a step is a new table, whose rows are written in this version's shape.
        if moved.iter().any(|one| one.to == table.name) || steps::plan::fills(catalog, plan, safeguards, &table.name) {
            continue;
        }
        let archived = catalog.archived_shapes(&manifest.application, &table.name);
        let mut written: BTreeSet<Shape> = application
            .activated_versions()
            .filter_map(|version| catalog.spec_in(&version.manifest, &table.name))
            .map(|spec| spec.shape)
            .chain(archived.map(|(shape, _)| shape))
            .collect();
        // A baseline omits the conversions that no row needs any longer.
        if !safeguards.history().is_empty() {
            written = &written & &catalog.shapes_stored(&manifest.application, &table.name, None);
        }
        // A shape that the active version does not know is that of a reverted version. Its rows are converted to the
        // active version's shape first.
        let active = active_manifest(catalog, plan).and_then(|active| active.table(&table.name));
        let active = active.filter(|_| catalog.has(Feature::ConversionRoutes));
        let (before, after) = (
            catalog.active_contract(&manifest.application),
            safeguards.contract.as_deref(),
        );
        if let Some(shape) = written
            .into_iter()
            .filter(|shape| active.is_none_or(|active| active.shape == *shape || active.converts_from(before, *shape)))
            .find(|shape| *shape != table.shape && !table.converts_from(after, *shape))
        {
            return Some((table, shape));
        }
    }
    None
}
