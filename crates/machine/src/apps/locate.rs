//! Finds the declaration that fails a precondition. The result is never stored, and apply does not depend on it.

use super::breaks::{broken_events, dropped};
use super::preconditions::{changed_schema, unconverted_shape, unsupported_wildcard};
use crate::manifest::nested_pointers;
use crate::tables::moves;
use crate::tables::steps;
use crate::{Break, Catalog, Contract, Feature, Manifest, PlanApplication, Safeguards, TableMove};

/// Returns a JSON pointer into the manifest for the failed check `name` of a preview, or `None` if the manifest is not
/// the cause. The pointer can refer to a declaration that is missing.
#[must_use]
pub fn locate_failure(
    catalog: &Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    name: &str,
) -> Option<String> {
    let manifest = &plan.manifest;
    let contract = safeguards.contract.as_deref();
    if matches!(name, "history" | "moves" | "shapes") && !safeguards.history().is_empty() {
        return Some("/migrations".to_owned());
    }
    if name == "moves"
        && let Err((pointer, _)) = steps::plan::check(catalog, plan, safeguards)
    {
        return Some(pointer);
    }
    match name {
        "manifest" => Some(manifest.check().err()?.pointer),
        "newer" | "number" => Some("/version".to_owned()),
        "contract" => locate_in_contract(catalog, manifest, contract?),
        "commands" => {
            let (command, _) = *dropped(catalog, plan, safeguards).first()?;
            let is_internal = contract.is_some_and(|contract| contract.internal.contains(command));
            let field = if is_internal { "internal" } else { "versions" };
            Some(format!("{}/{field}", manifest.command_pointer(command)))
        }
        "schemas" => {
            let changed = changed_schema(catalog, plan, safeguards)?;
            let position = contract?.schemas.iter().position(|schema| schema == changed)?;
            contract?.schema_pointers(manifest).into_iter().nth(position)
        }
        "events" => {
            let broken = broken_events(catalog, plan, safeguards);
            let (Break::Consumer { stream, .. } | Break::Group { stream, .. } | Break::Stream { stream, .. }) =
                broken.first()?
            else {
                return None;
            };
            Some(format!("{}/event_version", manifest.stream_pointer(stream)))
        }
        "shapes" => {
            let table = match unconverted_shape(catalog, plan, safeguards) {
                Some((table, _)) => table,
                None => super::row_schemas::conflict(catalog, plan, safeguards)?.0,
            };
            Some(format!("{}/shape", manifest.table_pointer(&table.name)))
        }
        "moves" if safeguards.replace => Some(super::replacement::check_layout(catalog, plan, safeguards).err()?.0),
        "moves" => {
            let declared = safeguards.moves();
            let (invalid, _) = moves::check_due(catalog, plan, safeguards).err()?;
            TableMove::pointers(declared).nth(declared.iter().position(|one| one == invalid)?)
        }
        _ => None,
    }
}

fn locate_in_contract(catalog: &Catalog, manifest: &Manifest, contract: &Contract) -> Option<String> {
    if let Err(error) = contract.check_for(manifest, catalog.has(Feature::StreamFormats)) {
        return Some(error.pointer);
    }
    let tables = contract
        .indexes
        .iter()
        .map(|index| manifest.table_pointer(&index.table));
    let mut indexes = nested_pointers(tables, "indexes");
    match contract.needs().filter(|feature| !catalog.has(*feature)) {
        Some(Feature::Indexes) => indexes.next(),
        Some(Feature::MigrationHistory) => Some("/migrations".to_owned()),
        Some(Feature::Steps) => Some("/steps".to_owned()),
        Some(Feature::Moves) => Some("/moves".to_owned()),
        Some(Feature::ChainedConversions) => Some(manifest.table_pointer(contract.chains.keys().next()?) + "/chain"),
        Some(Feature::Calls) => Some("/endpoints".to_owned()),
        Some(Feature::DerivedCallKeys) => Some("/propagate_idempotency_keys".to_owned()),
        Some(Feature::InternalCommands) => Some(manifest.command_pointer(contract.internal.first()?) + "/internal"),
        Some(_) => Some("/config".to_owned()),
        None => indexes.nth(unsupported_wildcard(catalog, &manifest.application, &contract.indexes)?),
    }
}
