//! Validation of migration plans.

use crate::command::tables::Tables;
use crate::{ApplicationVersion, Catalog, ClusterId, Migration, MigrationTable, PlanMigration, limits};

/// Validates the plan of a migration that reads feeds, or of an import. The error is a human-readable reason.
pub(super) fn check(catalog: &Catalog, plan: &PlanMigration) -> Result<(), String> {
    check_plan(catalog, plan, false, check_target)
}

/// Validates a verified migration's plan, except for its target tables, which depend on the mapping.
pub(super) fn check_source(catalog: &Catalog, plan: &PlanMigration, overwrite: bool) -> Result<(), String> {
    if plan.since.is_none() && !overwrite && is_predecessor(catalog, plan) {
        return Err(
            "this cluster has taken over from the source cluster, so the source's data is older than the data \
                    here: to replace newer rows with it anyway, pass --overwrite"
                .to_owned(),
        );
    }
    check_plan(catalog, plan, overwrite, |_, _, _, _| Ok(()))
}

fn is_predecessor(catalog: &Catalog, plan: &PlanMigration) -> bool {
    catalog.serves() && catalog.cluster.service.predecessors.contains(&plan.cluster)
}

fn check_plan(
    catalog: &Catalog,
    plan: &PlanMigration,
    overwrite: bool,
    check_target: fn(&Catalog, &PlanMigration, &ApplicationVersion, usize) -> Result<(), String>,
) -> Result<(), String> {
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
        return Err("the source is this cluster itself: specify the addresses of the other cluster".to_owned());
    }
    if plan.follow && !overwrite && is_predecessor(catalog, plan) {
        return Err(
            "this cluster has taken over from the source cluster, so the source's data is older than the data here"
                .to_owned(),
        );
    }
    let Some(version) = catalog.active_version(application) else {
        return Err(format!(
            "application {application:?} is not active on this cluster: install it first"
        ));
    };
    let is_address = |address: &String| !address.is_empty() && address.len() <= limits::ADDRESS_BYTES_MAX;
    // In an import, a client sends the rows, so there is no source cluster.
    let is_sent = *cluster == ClusterId(0) && from.is_empty();
    if from.is_empty() != is_sent || from.len() > limits::MIGRATION_ADDRESSES_MAX || !from.iter().all(is_address) {
        let max = limits::MIGRATION_ADDRESSES_MAX;
        return Err(format!("specify 1 to {max} addresses for the source cluster"));
    }
    let max = limits::MANIFEST_ITEMS_MAX;
    if (tables.is_empty() && streams.is_empty()) || tables.len().max(streams.len()) > max {
        return Err(format!("specify 1 to {max} tables to migrate"));
    }
    let is_its = |stream: &String| {
        let name = stream.strip_prefix(application.as_str());
        let name = name.and_then(|name| name.strip_prefix('.'));
        stream.len() <= 3 * limits::NAME_BYTES_MAX && name.is_some_and(|name| !name.ends_with(".changes"))
    };
    if let Some(stream) = streams.iter().find(|stream| !is_its(stream)) {
        return Err(format!("{stream:?} is not an event stream of {application}"));
    }
    if *rate == 0 {
        return Err("the rate must be at least 1 row per second; to stop temporarily, pause the migration".to_owned());
    }
    let mut positions = 0..tables.len();
    positions.try_for_each(|position| {
        check_table(catalog, plan, version, position)?;
        check_target(catalog, plan, version, position)
    })
}

fn check_table(
    catalog: &Catalog,
    plan: &PlanMigration,
    version: &ApplicationVersion,
    position: usize,
) -> Result<(), String> {
    let (application, tables) = (&plan.application, &plan.tables);
    let MigrationTable {
        from,
        to,
        program,
        undo,
        command,
    } = &tables[position];
    let program_bytes = program.len().max(undo.len());
    if from.len().max(to.len()) > limits::NAME_BYTES_MAX || program_bytes > limits::MANIFEST_BYTES_MAX {
        return Err(format!("the name or the program of table {to:?} is too long"));
    }
    if !command.is_empty() && version.manifest.command(command).is_none() {
        return Err(format!(
            "{application} version {} does not accept command {command:?}",
            version.manifest.version
        ));
    }
    if let Some(tables) = Tables::of(catalog, application) {
        tables.require_public(command).map_err(|_| {
            format!("rows cannot be imported with command {command}, because it is internal. Use a public command")
        })?;
    }
    Ok(())
}

fn check_target(
    catalog: &Catalog,
    plan: &PlanMigration,
    version: &ApplicationVersion,
    position: usize,
) -> Result<(), String> {
    let (application, tables) = (&plan.application, &plan.tables);
    let MigrationTable { from, to, command, .. } = &tables[position];
    if command.is_empty() && version.manifest.table(to).is_none() {
        return Err(format!(
            "{application} version {} has no table {to:?} to receive the rows of table {from:?}",
            version.manifest.version
        ));
    }
    if tables[..position].iter().any(|other| other.to == *to) {
        return Err(format!("two source tables have the same target table {to:?}"));
    }
    check_unfilled(catalog, application, to)
}

/// Checks that no running migration writes to the table `to`.
pub(super) fn check_unfilled(catalog: &Catalog, application: &str, to: &str) -> Result<(), String> {
    let fills = |(id, _, other): &(_, _, &Migration)| {
        let is_mapped = catalog
            .replications
            .get(id)
            .is_some_and(|it| it.targets.contains_key(to));
        other.plan.application == application && (is_mapped || other.plan.tables.iter().any(|other| other.to == to))
    };
    if let Some((id, ..)) = catalog.migrations().find(fills) {
        return Err(format!(
            "migration {id} is already copying rows to table {to:?}: stop it first"
        ));
    }
    Ok(())
}
