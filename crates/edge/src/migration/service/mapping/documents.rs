//! Adapts a mapping to the `documents` application. Its rows contain a client's document together with metadata, and
//! all collections share one table of earlier versions.

use std::collections::BTreeMap;

use machine::MigrationTable;
use machine::migration::model::mapping::TableMapping;
use serde_json::json;

use super::Rules;
use crate::documents::collections::is_internal_table;

/// The table of earlier versions. A key is `COLLECTION/ID`, followed by a NUL byte and 16 hexadecimal digits.
pub(super) const HISTORY: &str = "history";

/// Replaces the rows in a program's input with the clients' documents. A file has a null document and a member `file`.
const UNWRAP: &str = "(if .document.value then .file = (.document.value | {media, bytes}) else . end) \
    | .document = .document.document | (if .lookup then .lookup |= map_values(.document) else . end)";

/// Binds `$collection` to the collection of an earlier version.
const COLLECTION: &str = "(.key | split(\"/\") | .[0]) as $collection";

/// Replaces the key of an earlier version with its document's id.
const ID: &str = ".key |= .[($collection | length) + 1:-17]";

/// Makes a collection's programs work on the clients' documents.
pub(super) fn adapt(rules: &mut TableMapping) {
    let lookups = rules.lookups.iter_mut().map(|lookup| &mut lookup.key);
    lookups.chain([&mut rules.filter]).for_each(adapt_reader);
    for map in [&mut rules.map, &mut rules.reverse_map] {
        if !map.is_empty() {
            *map = adapt_map(map);
        }
    }
}

/// Wraps a filter or a lookup's key program, unless it is absent.
pub(super) fn adapt_reader(program: &mut String) {
    if !program.is_empty() {
        *program = format!("{UNWRAP} | ({program}\n)");
    }
}

/// Wraps a map, so that each output inherits the source row's metadata. The state machine then replaces the ETag of a
/// changed document. Files pass unchanged.
fn adapt_map(map: &str) -> String {
    format!(
        ".document as $row | if $row.value then {{key, document}} else {UNWRAP} | ({map}\n) \
         | def pointers: map(\"/document\" + (if startswith(\"/\") then . else \
           \"/\" + (split(\"~\") | join(\"~0\") | split(\"/\") | join(\"~1\")) end)); \
         if type == \"object\" and .document != null then \
           .document = $row + {{document: .document}} \
           | (if .fields then .fields |= pointers else . end) | (if .except then .except |= pointers else . end) \
         else . end end"
    )
}

/// Returns the rules that apply each collection's filter, transform and new name to its earlier versions. `others`
/// is the filter for the versions of collections that are not in `tables`, or `None` if they are left alone.
pub(super) fn history_rules(tables: &[Rules], others: Option<&str>) -> TableMapping {
    let default = match others {
        None | Some("") => "true".to_owned(),
        Some(filter) => format!("{ID} | ({filter})"),
    };
    let collections = tables.iter().filter(|(table, _)| !is_internal_table(&table.from));
    let is_written = |(table, _): &&Rules| !table.to.is_empty() && table.command.is_empty();
    // A map may derive the id from the document, which would file a version under another document. An earlier version
    // has no matching state of the rows that it would look up.
    let has_history = |one @ (_, rules): &&Rules| is_written(one) && rules.map.is_empty() && rules.lookups.is_empty();
    let copied: Vec<&Rules> = collections.clone().filter(has_history).collect();
    let mut filters = BTreeMap::<&str, Vec<&str>>::new();
    for one @ (table, rules) in collections.clone() {
        let filter = match rules.filter.as_str() {
            _ if !has_history(&one) => "false",
            "" => continue,
            filter => filter,
        };
        filters.entry(filter).or_default().push(&table.from);
    }
    let mut rules = TableMapping::default();
    if others.is_some_and(|filter| !filter.is_empty()) || !filters.is_empty() {
        let branches = filters
            .into_iter()
            .map(|(filter, names)| (names, format!("{ID} | ({filter})")));
        rules.filter = by_collection(branches.collect(), &default);
    }
    if others.is_none() {
        let selected = collections.filter(is_written);
        rules.scope = Some(selected.map(|(table, _)| format!("{}/", table.from)).collect());
        rules.reverse_scope = Some(copied.iter().map(|(table, _)| format!("{}/", table.to)).collect());
    }
    let changed = copied.iter().map(|(table, _)| table);
    let changed: Vec<&MigrationTable> = changed
        .filter(|table| table.from != table.to || !table.program.is_empty())
        .collect();
    if !changed.is_empty() {
        let forward = changed
            .iter()
            .map(|table| history_map(&table.from, &table.to, &table.program));
        rules.map = by_collection(forward.collect(), "{key, document}");
        if changed
            .iter()
            .all(|table| table.program.is_empty() || !table.undo.is_empty())
        {
            let back = changed
                .iter()
                .map(|table| history_map(&table.to, &table.from, &table.undo));
            rules.reverse_map = by_collection(back.collect(), "{key, document}");
        }
    }
    rules
}

/// Returns the branch of a map that moves an earlier version to another collection. `program` is already adapted.
fn history_map<'t>(from: &'t str, to: &str, program: &str) -> (Vec<&'t str>, String) {
    let document = if program.is_empty() {
        ".document".to_owned()
    } else {
        format!("{ID} | ({program}\n)")
    };
    let key = format!("{} + .key[($collection | length):]", json!(to));
    (vec![from], format!("{{key: ({key}), document: ({document})}}"))
}

/// Builds a program that runs the branch for an earlier version's collection, or `default` if there is none.
fn by_collection(branches: Vec<(Vec<&str>, String)>, default: &str) -> String {
    let mut positions = BTreeMap::new();
    let mut programs = Vec::new();
    for (position, (names, program)) in branches.into_iter().enumerate() {
        positions.extend(names.into_iter().map(|name| (name, position)));
        programs.push(format!("(select($branch == {position}) | {program})"));
    }
    programs.push(format!("(select($branch == null) | {default})"));
    let (positions, programs) = (json!(positions), programs.join(", "));
    format!("{COLLECTION} | ({positions} | .[$collection]) as $branch | {programs}")
}
