//! Background conversion of rows to the current shape, which runs in batches once a migration can no longer be reverted.
//!
//! A switch never waits for it, because rows are also converted when they are read. It ensures that old shapes
//! eventually disappear, so that reverted versions can be retired.

mod batch;

use std::collections::BTreeMap;

pub(crate) use self::batch::convert_row;
use crate::manifest::TableSpec;
use crate::{
    ApplicationVersion, Catalog, ControlConversion, Conversion, Conversions, ConvertRows, Decision, Feature, Index,
    TimeMs, Version, limits, refused,
};

/// Starts converting every table whose rows may differ in shape from the newly finalized version. `from` is the
/// previous version, or `None` after an installation or reinstallation.
pub(crate) fn begin(catalog: &mut Catalog, time: TimeMs, name: &str, from: Option<Version>) {
    let Some(application) = catalog.applications.get(name) else {
        return;
    };
    let Some(now) = catalog.active_version(name).map(|version| &version.manifest) else {
        return;
    };
    let earlier = catalog.conversions.get(name);
    let mut started = Conversions::new();
    for table in &now.tables {
        let is_other = |version: &ApplicationVersion| {
            let before = catalog.spec_in(&version.manifest, &table.name);
            before.is_some_and(|before| before.shape != table.shape)
        };
        // If the previous version did not declare the table, its rows have the shapes of still earlier versions.
        let names_it = |from: &Version| {
            let from = application.versions.get(from);
            from.is_some_and(|from| from.manifest.table(&table.name).is_some())
        };
        let was_other = match from.filter(|from| names_it(from) || !catalog.has(Feature::KeptTables)) {
            Some(from) => application.versions.get(&from).is_some_and(is_other),
            None => {
                let mut archived = catalog.archived_shapes(name, &table.name);
                application.activated_versions().any(is_other) || archived.any(|(shape, _)| shape != table.shape)
            }
        };
        let known = earlier.and_then(|conversions| conversions.get(&table.name));
        let is_whole = known.is_none_or(|known| known.done.is_some() && known.failed == 0 && known.to == table.shape);
        match known {
            Some(known) if !was_other && is_whole => drop(started.insert(table.name.clone(), known.clone())),
            None if !was_other => {}
            known => drop(started.insert(table.name.clone(), Conversion::begin(table.shape, time, known))),
        }
    }
    if started.is_empty() {
        drop(catalog.conversions.remove(name))
    } else {
        drop(catalog.conversions.insert(name.to_owned(), started))
    }
}

/// Restarts the conversion of the tables that a reverted version reshaped, because the rows that it wrote still have
/// its shapes.
pub(crate) fn restart_after_revert(catalog: &mut Catalog, time: TimeMs, name: &str, reverted: Version) {
    let Some(application) = catalog.applications.get(name) else {
        return;
    };
    let version = |number: Version| application.versions.get(&number).map(|version| &version.manifest);
    let Some((gone, now)) = version(reverted).zip(application.active.and_then(version)) else {
        return;
    };
    let was_other = |table: &&TableSpec| gone.table(&table.name).is_some_and(|gone| gone.shape != table.shape);
    let tables: Vec<TableSpec> = now.tables.iter().filter(was_other).cloned().collect();
    for table in tables {
        let conversions = catalog.conversions.entry(name.to_owned()).or_default();
        let restarted = Conversion::begin(table.shape, time, conversions.get(&table.name));
        conversions.insert(table.name, restarted);
    }
}

/// Pauses, resumes or throttles an application's background row processing, or rejects the request. Resuming also
/// restarts each finished conversion that has failed rows, because they may have been repaired.
pub(crate) fn control(catalog: &mut Catalog, index: Index, time: TimeMs, request: &ControlConversion) -> Decision {
    let restarts = request.paused == Some(false) && catalog.has(Feature::RowChecks);
    let moves = catalog.moves.get_mut(&request.application);
    let moving = moves.and_then(|moves| moves.running.as_mut());
    let stepping = Vec::from_iter(
        catalog
            .steps
            .get_mut(&request.application)
            .into_iter()
            .flat_map(|it| it.open_mut()),
    );
    let (conversions, indexes) = (
        catalog.conversions.get_mut(&request.application),
        catalog.indexes.get_mut(&request.application),
    );
    if conversions.is_none() && indexes.is_none() && moving.is_none() && stepping.is_empty() {
        let reason = format!(
            "{} has no row conversion, table move or index backfill in progress",
            request.application
        );
        return refused("no_conversion", reason);
    }
    if request
        .rate
        .is_some_and(|rate| rate == 0 || rate > limits::CONVERSION_RATE_MAX)
    {
        let reason = format!(
            "the rate must be between 1 and {} rows per second; to stop temporarily, pause the conversion",
            limits::CONVERSION_RATE_MAX
        );
        return refused("no_conversion", reason);
    }
    for conversion in conversions.into_iter().flat_map(BTreeMap::values_mut) {
        if restarts && conversion.done.is_some() && conversion.failed > 0 {
            *conversion = Conversion::begin(conversion.to, time, Some(conversion));
        }
        conversion.paused = request.paused.unwrap_or(conversion.paused);
        conversion.rate = request.rate.unwrap_or(conversion.rate);
    }
    if let Some(moving) = moving {
        moving.paused = request.paused.unwrap_or(moving.paused);
        moving.rate = request.rate.unwrap_or(moving.rate);
    }
    for running in stepping {
        running.paused = request.paused.unwrap_or(running.paused);
        running.rate = request.rate.unwrap_or(running.rate);
    }
    if let Some(indexes) = indexes {
        indexes.paused = request.paused.unwrap_or(indexes.paused);
        indexes.rate = request.rate.unwrap_or(indexes.rate);
    }
    Decision::Done { index }
}

/// Returns the entry that converts the application's next batch of at most `rows` rows, if one is due.
#[must_use]
pub fn next_batch(catalog: &Catalog, name: &str, rows: u64) -> Option<ConvertRows> {
    let application = catalog.applications.get(name)?;
    if catalog.switched_migration(name).is_some() {
        return None;
    }
    let manifest = &application.versions.get(&application.active?)?.manifest;
    let conversions = catalog.conversions.get(name)?;
    let due = |(table, conversion): &(&String, &Conversion)| {
        let shape = manifest.table(table).map(|table| table.shape);
        conversion.done.is_none() && !conversion.paused && shape == Some(conversion.to)
    };
    let (table, conversion) = conversions.iter().find(due)?;
    Some(ConvertRows {
        application: name.to_owned(),
        table: table.clone(),
        to: conversion.to,
        after: conversion.reached.clone(),
        rows,
    })
}
