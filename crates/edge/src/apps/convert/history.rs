//! Conversion of a migration history between the manifest and the log.

use client::wire::{
    AggregateDeclaration, AppManifest, BaselineDeclaration, BaselineTable, GroupsDeclaration, MigrationDeclaration,
    StepDeclaration,
};
use machine::manifest::Error;
use machine::{
    Aggregate, AggregateFunction, Baseline, DataMigration, GroupConversion, Head, MigrationHistory, Shape, Version,
};

use super::{pointer, steps};

/// Returns a manifest's history, which is empty if it has none.
pub(super) fn read(manifest: &AppManifest) -> Result<MigrationHistory, Error> {
    let history = read_declared(
        manifest.baseline.as_ref(),
        manifest.migrations.as_deref().unwrap_or_default(),
    )?;
    match released_declaration(manifest).filter(|_| !history.is_empty()) {
        Some((pointer, what)) => Err(Error::new(
            pointer,
            format!(
                "a manifest with migrations cannot declare {what}. Adopt the current layout with `seachange app migration \
                 baseline`, and then remove the declaration"
            ),
        )),
        None => Ok(history),
    }
}

pub(crate) fn read_declared(
    baseline: Option<&BaselineDeclaration>,
    migrations: &[MigrationDeclaration],
) -> Result<MigrationHistory, Error> {
    let history = MigrationHistory {
        baseline: baseline.map(read_baseline).transpose()?.unwrap_or_default(),
        migrations: migrations
            .iter()
            .enumerate()
            .map(read_migration)
            .collect::<Result<_, _>>()?,
    };
    history.check().map(|()| history)
}

/// Returns the pointer to a declaration that a history replaces, and its description.
fn released_declaration(manifest: &AppManifest) -> Option<(String, &'static str)> {
    let mut tables = manifest.tables.iter();
    let shaped = tables.position(|it| it.shape != 1 || !it.converts.is_empty() || !it.chain.is_empty());
    (shaped.map(|position| (format!("/tables/{position}"), "`shape`, `converts` or `chain`")))
        .or_else(|| (!manifest.moves.is_empty()).then(|| ("/moves".to_owned(), "moves")))
        .or_else(|| (!manifest.steps.is_empty()).then(|| ("/steps".to_owned(), "steps")))
}

fn read_baseline(baseline: &BaselineDeclaration) -> Result<Baseline, Error> {
    let head = |(name, table): (&String, &BaselineTable)| {
        let identity = table.identity.as_ref().map_or(Ok(0), |it| u128::from_str_radix(it, 16));
        let identity = identity
            .ok()
            .filter(|it| table.shape > 0 && table.migration.is_some() == (*it != 0));
        let invalid = || {
            Error::new(
                "/baseline",
                format!("the baseline of {name:?} is invalid: restore the generated one"),
            )
        };
        let head = Head {
            shape: Shape(table.shape),
            migration: table.migration.clone().unwrap_or_default(),
            identity: identity.ok_or_else(invalid)?,
        };
        Ok((name.clone(), head))
    };
    Ok(Baseline {
        version: baseline.version.map(Version),
        steps: baseline.steps.clone(),
        subjects: baseline.tables.iter().map(head).collect::<Result<_, Error>>()?,
    })
}

fn read_migration((position, migration): (usize, &MigrationDeclaration)) -> Result<DataMigration, Error> {
    let name = &migration.name;
    let groups = migration.groups.iter().enumerate().map(|(part, groups)| {
        read_groups(DataMigration::step_name(name, part), groups).map_err(|reason| {
            Error::new(
                format!("/migrations/{position}/groups/{part}"),
                format!("migration {name:?}: {reason}"),
            )
        })
    });
    Ok(DataMigration {
        name: name.clone(),
        rows: migration.rows.iter().cloned().collect(),
        groups: groups.collect::<Result<_, _>>()?,
        renames: migration.renames.clone(),
        timers: migration.timers.iter().cloned().collect(),
        calls: migration.calls.iter().cloned().collect(),
    })
}

fn read_groups(name: String, groups: &GroupsDeclaration) -> Result<GroupConversion, String> {
    let aggregate = |(name, declared): (&String, &AggregateDeclaration)| {
        let function = AggregateFunction::ALL
            .into_iter()
            .find(|it| it.name() == declared.function);
        let unknown = || format!("aggregate {name:?} has an unknown function: use count, sum, min, max or first");
        let aggregate = Aggregate {
            function: function.ok_or_else(unknown)?,
            table: declared.table.clone(),
            by: declared.by.iter().map(|it| pointer(it)).collect(),
            field: declared.field.as_deref().map(pointer),
        };
        Ok((name.clone(), aggregate))
    };
    Ok(GroupConversion {
        step: machine::TableStep {
            name,
            from: steps::read_groupings(&groups.from)?,
            to: steps::read_groupings(&groups.to)?,
            reads: steps::read_lookups(&groups.reads),
            ..Default::default()
        },
        changes_keys: groups.changes_keys || groups.computes_keys,
        computes_keys: groups.computes_keys,
        aggregates: groups.aggregates.iter().map(aggregate).collect::<Result<_, String>>()?,
    })
}

pub(crate) fn show_migration(migration: &DataMigration) -> MigrationDeclaration {
    let mut shown = MigrationDeclaration::default();
    (shown.name, shown.renames) = (migration.name.clone(), migration.renames.clone());
    [shown.rows, shown.timers, shown.calls] =
        [&migration.rows, &migration.timers, &migration.calls].map(|names| names.iter().cloned().collect());
    shown.groups = migration.groups.iter().map(show_groups).collect();
    shown
}

fn show_groups(conversion: &GroupConversion) -> GroupsDeclaration {
    let (StepDeclaration { from, to, reads, .. }, mut shown) =
        (steps::show(&conversion.step), GroupsDeclaration::default());
    (shown.from, shown.to, shown.reads) = (from, to, reads);
    shown.computes_keys = conversion.computes_keys;
    shown.changes_keys = conversion.changes_keys && !conversion.computes_keys;
    for (name, aggregate) in &conversion.aggregates {
        let declared = shown.aggregates.entry(name.clone()).or_default();
        (declared.function, declared.table) = (aggregate.function.name().to_owned(), aggregate.table.clone());
        (declared.by, declared.field) = (aggregate.by.clone(), aggregate.field.clone());
    }
    shown
}

pub(crate) fn show_baseline(baseline: &Baseline) -> BaselineDeclaration {
    let mut shown = BaselineDeclaration::default();
    (shown.version, shown.steps) = (baseline.version.map(|it| it.0), baseline.steps.clone());
    for (name, head) in &baseline.subjects {
        let table = shown.tables.entry(name.clone()).or_default();
        table.shape = head.shape.0;
        if head.identity != 0 {
            (table.migration, table.identity) = (Some(head.migration.clone()), Some(format!("{:032x}", head.identity)));
        }
    }
    shown
}

/// Returns the baseline that replaces a manifest's baseline and its first `count` migrations, or that adopts its shapes, moves
/// and steps if it has no history.
pub(crate) fn baseline_of(manifest: &AppManifest, count: usize) -> Result<BaselineDeclaration, Error> {
    let history = read(manifest)?;
    if !history.is_empty() {
        return Ok(show_baseline(&history.baseline_after(count)));
    }
    let shaped = manifest.tables.iter().filter(|it| it.shape != 1);
    let head = |shape| Head {
        shape: Shape(shape),
        ..Head::default()
    };
    Ok(show_baseline(&Baseline {
        version: (manifest
            .moves
            .iter()
            .map(|it| Version(it.since.unwrap_or(manifest.version))))
        .max(),
        steps: manifest.steps.iter().map(|it| it.name.clone()).collect(),
        subjects: shaped.map(|it| (it.name.clone(), head(it.shape))).collect(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HISTORY: &str = r#"
        application = "a"
        version = 3
        tables = [{ name = "t" }, { name = "u" }]
        [[migrations]]
        name = "20270101000000_one"
        rows = ["t"]
        timers = ["remind"]
        [[migrations]]
        name = "20270102000000_two"
        [[migrations.groups]]
        from = { u = "key" }
        to = { u = "key" }
        changes_keys = true
        aggregates.total = { function = "sum", table = "t", by = ["u"], field = "amount" }
        [[migrations]]
        name = "20270103000000_three"
        rows = ["t"]
    "#;

    #[test]
    fn shown_history_is_read_unchanged() {
        let history = read(&AppManifest::from_toml(HISTORY).unwrap()).unwrap();
        let shown = Vec::from_iter(history.migrations.iter().map(show_migration));
        assert_eq!(read_declared(None, &shown).unwrap(), history);
    }

    #[test]
    fn baseline_preserves_shapes() {
        let whole = AppManifest::from_toml(HISTORY).unwrap();
        for count in 0..=3 {
            let mut short = whole.clone();
            short.baseline = Some(baseline_of(&whole, count).unwrap());
            short.migrations.as_mut().unwrap().drain(..count);
            assert_eq!(
                super::super::read_manifest(short),
                super::super::read_manifest(whole.clone())
            );
        }
    }

    #[test]
    fn mistakes_are_located() {
        for (from, to, pointer) in [
            ("{ name = \"u\" }", "{ name = \"u\", shape = 2 }", "/tables/1"),
            ("20270103000000_three", "three", "/migrations/2"),
            ("20270103000000_three", "20270101000000_one", "/migrations/2"),
            ("\"sum\"", "\"mean\"", "/migrations/1/groups/0"),
            (", field = \"amount\"", "", "/migrations/1"),
            ("to = { u = \"key\" }", "to = { u = \"id\" }", "/migrations/1/groups/0"),
            ("_two\"", "_two\"\nrows = [\"u\"]", "/migrations/1"),
            ("_one\"", "_one\"\nrenames = { u = \"v\" }", "/migrations/0"),
        ] {
            let manifest = AppManifest::from_toml(&HISTORY.replace(from, to)).unwrap();
            assert_eq!(read(&manifest).unwrap_err().pointer, pointer, "{to}");
        }
    }
}
