//! Conversion of a migration's filters, maps and lookups between their API form and their form in the log.

mod documents;

use std::collections::BTreeMap;

use client::wire::{LookupSpec, MappingSpec, MigrationMove, TableRules};
use machine::migration::model::mapping::{Lookup, Mapping, TableMapping};
use machine::{Catalog, ClusterId, Manifest, MigrationTable, Shape, Version};

use crate::documents::collections;

/// The table in which an application stores the chunks of files, and the command that uploads them.
const CHUNKS: (&str, &str) = ("pieces", "piece");

/// A source table with its rules.
type Rules = (MigrationTable, TableMapping);

/// The source cluster's active version of an application.
pub(crate) struct SourceLayout {
    pub(crate) cluster: ClusterId,
    pub(crate) version: Version,
    pub(crate) tables: BTreeMap<String, Shape>,
}

/// Builds the mapping of a migration. Extends `tables` with the tables that the rules require: looked-up tables, mapped
/// tables that this cluster lacks, and the files and earlier versions of the selected collections.
///
/// # Errors
/// Returns a human-readable reason if the rules do not match the tables. [`Mapping::check`] validates the rest.
pub(crate) fn resolve(
    catalog: &Catalog,
    application: &str,
    source: &SourceLayout,
    tables: &mut Vec<MigrationTable>,
    spec: &MappingSpec,
) -> Result<Mapping, String> {
    let mut mapping = Mapping::between(catalog, application, source.version, &source.tables)?;
    let Some(manifest) = catalog.active_version(application).map(|version| &version.manifest) else {
        // The plan is refused for that reason.
        return Ok(mapping);
    };
    check_spec(application, source, spec)?;
    add_required_tables(tables, spec)?;
    let is_documents = application == collections::APPLICATION;
    let mut all: Vec<Rules> = Vec::new();
    for table in tables.drain(..) {
        let is_internal = if is_documents {
            collections::is_internal_table(&table.from)
        } else {
            table.from == CHUNKS.0 && manifest.command(CHUNKS.1).is_some()
        };
        let (table, mut rules) = rules_of(table, spec, is_internal, manifest, &mapping);
        if is_documents && !rules.lookups.is_empty() && !table.program.is_empty() {
            return Err(format!(
                "the transform of collection {:?} cannot read lookups: use a map",
                table.from
            ));
        }
        if is_documents {
            documents::adapt(&mut rules);
        }
        all.push((table, rules));
    }
    mapping.new_table_filter = spec.filter.clone().unwrap_or_default();
    if is_documents {
        documents::adapt_reader(&mut mapping.new_table_filter);
        add_files(catalog, application, source, &mut all);
        add_history(source, &mut all, spec.history, &mapping.new_table_filter);
    }
    (*tables, mapping.tables) = all.into_iter().unzip();
    if mapping.tables.iter().all(|rules| *rules == TableMapping::default()) {
        mapping.tables.clear();
    }
    Ok(mapping)
}

fn check_spec(application: &str, source: &SourceLayout, spec: &MappingSpec) -> Result<(), String> {
    let is_documents = application == collections::APPLICATION;
    if !spec.moves.is_empty() {
        return Err("a request cannot specify moves: declare them in the application's manifest".to_owned());
    }
    if spec.history && !is_documents {
        return Err(format!(
            "only the application {} has earlier versions of documents",
            collections::APPLICATION
        ));
    }
    if spec.programs().any(|program| program.trim().is_empty()) {
        return Err("a filter, map or lookup has an empty program".to_owned());
    }
    for (position, rules) in spec.tables.iter().enumerate() {
        let table = &rules.table;
        let mut read = std::iter::once(table).chain(rules.lookups.iter().map(|lookup| &lookup.table));
        let is_unknown = |table: &&String| {
            !source.tables.contains_key(*table) || (is_documents && collections::is_internal_table(table))
        };
        if let Some(unknown) = read.find(is_unknown) {
            let kind = if is_documents { "collection" } else { "table" };
            return Err(format!("{application} has no {kind} {unknown:?} in the other cluster"));
        }
        if spec.tables[..position].iter().any(|other| other.table == *table) {
            return Err(format!("the rules for table {table:?} are specified twice"));
        }
        if rules.map.is_none() && (rules.reverse_map.is_some() || !rules.targets.is_empty()) {
            return Err(format!("table {table:?} has a reverse map or map targets, but no map"));
        }
        if rules
            .targets
            .iter()
            .any(|target| target.is_empty() || (is_documents && collections::is_internal_table(target)))
        {
            return Err(format!("a map target of table {table:?} is empty or an internal table"));
        }
    }
    Ok(())
}

fn unchanged(from: &str, to: &str) -> MigrationTable {
    MigrationTable {
        from: from.to_owned(),
        to: to.to_owned(),
        program: String::new(),
        undo: String::new(),
        command: String::new(),
    }
}

/// Adds the tables that only a map's targets or a lookup select.
fn add_required_tables(tables: &mut Vec<MigrationTable>, spec: &MappingSpec) -> Result<(), String> {
    for rules in &spec.tables {
        if tables.iter().any(|table| table.from == rules.table) {
            continue;
        }
        if rules.targets.is_empty() {
            return Err(format!(
                "table {:?} has a filter, map or lookup, but is not migrated: select it, or specify its map's targets",
                rules.table
            ));
        }
        tables.push(unchanged(&rules.table, &rules.table));
    }
    for lookup in spec.tables.iter().flat_map(|rules| &rules.lookups) {
        if tables.iter().all(|table| table.from != lookup.table) {
            tables.push(unchanged(&lookup.table, ""));
        }
    }
    Ok(())
}

/// Returns a table with its rules. The filter for all tables does not apply to an internal table.
fn rules_of(
    mut table: MigrationTable,
    spec: &MappingSpec,
    is_internal: bool,
    manifest: &Manifest,
    moves: &Mapping,
) -> Rules {
    let none = TableRules::default();
    let own = spec
        .tables
        .iter()
        .find(|rules| rules.table == table.from)
        .unwrap_or(&none);
    let general = spec.filter.as_ref().filter(|_| !is_internal && !table.to.is_empty());
    let filter = match (general, &own.filter) {
        (Some(general), Some(own)) => format!("if [{general}\n] | any then ({own}\n) else false end"),
        (general, own) => general.or(own.as_ref()).cloned().unwrap_or_default(),
    };
    let mut targets: Vec<String> = Vec::new();
    for target in &own.targets {
        if *target != table.to && !targets.contains(target) {
            targets.push(target.clone());
        }
    }
    if manifest.table(&table.to).is_none() && !moves.consumes(&table.to) && !targets.is_empty() {
        table.to = targets.remove(0);
    }
    let lookups = own.lookups.iter().map(|lookup| Lookup {
        name: lookup.name.clone(),
        table: lookup.table.clone(),
        key: lookup.key.clone(),
    });
    let rules = TableMapping {
        filter,
        map: own.map.clone().unwrap_or_default(),
        reverse_map: own.reverse_map.clone().unwrap_or_default(),
        lookups: lookups.collect(),
        targets,
        ..TableMapping::default()
    };
    (table, rules)
}

/// Adds the chunks of files to a selection of collections, unless another migration from the source copies them.
fn add_files(catalog: &Catalog, application: &str, source: &SourceLayout, all: &mut Vec<Rules>) {
    let is_selected = |name: &str| all.iter().any(|(table, _)| table.from == name);
    let has_collections = all
        .iter()
        .any(|(table, _)| table.command.is_empty() && !collections::is_internal_table(&table.from));
    let mut others = catalog.migrations_from(source.cluster).map(|(.., other)| &other.plan);
    // A running migration of the same collections is not another one: the request repeats it.
    let is_copied = others.any(|plan| {
        plan.application == application
            && plan.tables.iter().any(|table| table.to == CHUNKS.0)
            && !plan.tables.iter().any(|table| is_selected(&table.from))
    });
    if has_collections && !is_selected(CHUNKS.0) && !is_copied && source.tables.contains_key(CHUNKS.0) {
        all.push((unchanged(CHUNKS.0, CHUNKS.0), TableMapping::default()));
    }
}

/// Applies the collections' rules to their earlier versions, if those are selected or `is_requested` is set.
fn add_history(source: &SourceLayout, all: &mut Vec<Rules>, is_requested: bool, new_table_filter: &str) {
    let history = unchanged(documents::HISTORY, documents::HISTORY);
    match all.iter().position(|(table, _)| table.from == history.from) {
        Some(position) if all[position].0 == history => {
            all[position].1 = documents::history_rules(all, Some(new_table_filter))
        }
        None if is_requested && source.tables.contains_key(&history.from) => {
            let rules = documents::history_rules(all, None);
            all.push((history, rules));
        }
        Some(_) | None => {}
    }
}

/// Returns a migration's rules as they run. For `documents`, the programs include the code that unwraps rows.
pub(crate) fn describe(tables: &[MigrationTable], mapping: &Mapping) -> MappingSpec {
    let program = |program: &String| (!program.is_empty()).then(|| program.clone());
    let mut spec = MappingSpec::default();
    for (table, rules) in tables.iter().zip(&mapping.tables) {
        let mut shown = TableRules::new(&table.from);
        shown.filter = program(&rules.filter);
        shown.map = program(&rules.map);
        shown.reverse_map = program(&rules.reverse_map);
        shown.targets.clone_from(&rules.targets);
        let lookups = rules.lookups.iter();
        shown.lookups = lookups
            .map(|it| LookupSpec::new(&it.name, &it.table, &it.key))
            .collect();
        if shown != TableRules::new(&table.from) {
            spec.tables.push(shown);
        }
    }
    for one in &mapping.moves {
        spec.moves.push(if mapping.moves_backward {
            MigrationMove::new(&one.to, &one.from)
        } else {
            MigrationMove::new(&one.from, &one.to)
        });
    }
    spec
}
