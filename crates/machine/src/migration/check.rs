//! Validation of migration plans.

use super::{Migration, MigrationTable, PlanMigration};
use crate::{ApplicationVersion, Catalog, ClusterId, limits};

/// Validates a plan. The error is a human-readable reason.
pub(super) fn check(catalog: &Catalog, plan: &PlanMigration) -> Result<(), String> {
    let PlanMigration {
        application,
        from,
        cluster,
        tables,
        streams,
        rate,
        ..
    } = plan;
    if *cluster == catalog.cluster.id {
        return Err("the rows would come from this very cluster: give the addresses of the other one".to_owned());
    }
    if plan.follow && catalog.serves() && catalog.cluster.service.predecessors.contains(cluster) {
        return Err(
            "this cluster serves the clients of that one: what changes is written here, and what lies there is older"
                .to_owned(),
        );
    }
    let Some(version) = catalog.active_version(application) else {
        return Err(format!(
            "application {application:?} does not answer here: install it first"
        ));
    };
    let is_address = |address: &String| !address.is_empty() && address.len() <= limits::ADDRESS_BYTES_MAX;
    // In an import, a client sends the rows, so there is no source cluster.
    let is_sent = *cluster == ClusterId(0) && from.is_empty();
    if from.is_empty() != is_sent || from.len() > limits::MIGRATION_ADDRESSES_MAX || !from.iter().all(is_address) {
        let most = limits::MIGRATION_ADDRESSES_MAX;
        return Err(format!("the other cluster has 1 to {most} addresses"));
    }
    let most = limits::MANIFEST_ITEMS_MAX;
    if (tables.is_empty() && streams.is_empty()) || tables.len().max(streams.len()) > most {
        return Err(format!("1 to {most} tables may come"));
    }
    let is_its = |stream: &String| {
        let name = stream.strip_prefix(application.as_str());
        let name = name.and_then(|name| name.strip_prefix('.'));
        stream.len() <= 3 * limits::NAME_BYTES_MAX && name.is_some_and(|name| !name.ends_with(".changes"))
    };
    if let Some(stream) = streams.iter().find(|stream| !is_its(stream)) {
        return Err(format!("{stream:?} is no stream that {application} emits"));
    }
    if *rate == 0 {
        return Err("no rows a second would come: give 1 or more, or pause it".to_owned());
    }
    let mut places = 0..tables.len();
    places.try_for_each(|position| check_table(catalog, (plan, version), position))
}

fn check_table(
    catalog: &Catalog,
    (plan, version): (&PlanMigration, &ApplicationVersion),
    position: usize,
) -> Result<(), String> {
    let PlanMigration {
        application, tables, ..
    } = plan;
    let MigrationTable {
        from,
        to,
        program,
        undo,
        command,
    } = &tables[position];
    let program_bytes = program.len().max(undo.len());
    if from.len().max(to.len()) > limits::NAME_BYTES_MAX || program_bytes > limits::MANIFEST_BYTES_MAX {
        return Err(format!("the name of table {to:?}, or its program, is too long"));
    }
    if !command.is_empty() && version.manifest.command(command).is_none() {
        return Err(format!(
            "{application} version {} takes no command {command:?}",
            version.manifest.version
        ));
    }
    if let Some(tables) = crate::apply::Tables::of(catalog, application) {
        tables.require_public(command).map_err(|_| {
            format!("rows cannot be imported with command {command}, because it is internal. Use a public command")
        })?;
    }
    if command.is_empty() && version.manifest.table(to).is_none() {
        return Err(format!(
            "{application} version {} has no table {to:?} here, which rows of table {from:?} could go to",
            version.manifest.version
        ));
    }
    if tables[..position].iter().any(|other| other.to == *to) {
        return Err(format!("the rows of two tables would go to table {to:?}"));
    }
    let fills = |(_, _, other): &(_, _, &Migration)| {
        other.plan.application == *application && other.plan.tables.iter().any(|other| other.to == *to)
    };
    if let Some((id, ..)) = catalog.migrations().find(fills) {
        return Err(format!(
            "migration {id} brings rows to table {to:?} already: stop it first"
        ));
    }
    Ok(())
}
