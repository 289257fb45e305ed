//! Reports the values that a cutover does not retain, or that its finalization discards.

use client::wire::{TakeoverFinding, TakeoverFindingStatus};
use client::{Admin, Error};
use machine::Feature;
use machine::migration::model::assessment::Finding;

use super::dry_run::finding;
use crate::cli::output;

/// Returns a warning for each application whose rows a destination below level 4 converts. Release 0.3.0 has none.
pub(super) async fn unretained(destination: &Admin) -> Result<Vec<TakeoverFinding>, Error> {
    let (level, required) = (destination.level().await?.level, Feature::Remainders.level().0);
    let mut warnings = Vec::new();
    if level >= required {
        return Ok(warnings);
    }
    let migrations = destination.list_migrations().await?.migrations;
    for migration in migrations.iter().filter(|it| it.follow && !it.stage.is_final()) {
        let (name, status) = (
            &migration.application,
            destination.migration_status(migration.id).await?,
        );
        if status.sources.iter().any(|source| source.transformed > 0) {
            let message = format!(
                "rows of {name} are converted, and the destination is at level {level}. After a revert, the rows that it \
                 has written lack any values that the conversion drops. Level {required} retains those of shapes and moves"
            );
            warnings.push(finding(
                Finding::LOSSY_LAYOUTS,
                TakeoverFindingStatus::Warning,
                name,
                message,
            ));
        }
    }
    Ok(warnings)
}

/// Describes the values of earlier versions that a revert would restore, by table.
pub(super) async fn previous_values(admin: &Admin) -> Result<Vec<(String, u64)>, Error> {
    let mut tables = Vec::new();
    for app in admin.apps().await?.apps.iter().filter(|app| app.in_force.is_some()) {
        let summaries = admin.remainders(&app.name).await?.remainders.into_iter();
        tables.extend(summaries.filter(|it| it.purpose == "previous").map(|it| {
            let version = it.version.unwrap_or_default();
            (
                format!("version {version} had in table {}.{}", app.name, it.table),
                it.count,
            )
        }));
    }
    Ok(tables)
}

/// Reports those of the [`previous_values`] that a finalization has discarded. It has succeeded, so errors are ignored.
pub(super) async fn report_discarded(admin: &Admin, before: Vec<(String, u64)>) {
    if before.is_empty() {
        return;
    }
    let Ok(after) = previous_values(admin).await else {
        return;
    };
    for (what, rows) in before.iter().filter(|(what, _)| after.iter().all(|it| it.0 != *what)) {
        let what = output::one_line(what);
        output::progress(format!("discarded the values that only {what} (rows: {rows})"));
    }
}
