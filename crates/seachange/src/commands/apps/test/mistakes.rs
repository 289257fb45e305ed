//! Finds the mistakes after which a migration runs without an error, but leaves wrong rows.

use std::collections::BTreeSet;

use bytes::Bytes;
use node::replay::{Candidate, Sandbox};
use serde_json::Value;

use super::retention::accepted;
use super::round_trip::{Passed, Phase, Rows, Versions, Write, difference, read};

/// The findings of a test, each with its remedy.
#[derive(Default)]
pub(super) struct Findings {
    /// The findings that fail the test of a version with a history.
    pub mistakes: Vec<String>,
    pub warnings: Vec<String>,
}

fn rows_of<'r>(rows: &'r Rows, table: &'r str) -> impl Iterator<Item = (&'r Bytes, Value)> {
    let own = rows.iter().filter(move |(name, _)| name.0 == table);
    own.map(|((_, key), document)| (key, json::parse(document).unwrap_or_default()))
}

/// Returns the top-level fields that a table's schema or rows have.
fn fields_of(version: &Candidate, rows: &Rows, table: &str) -> BTreeSet<String> {
    let schema = version
        .contract
        .row_schemas
        .get(table)
        .and_then(|it| json::parse(it.text()).ok());
    let declared = schema.map(|mut it| it.get_mut("properties").map(Value::take).unwrap_or_default());
    let objects = declared.into_iter().chain(rows_of(rows, table).map(|(_, it)| it));
    objects
        .flat_map(|it| Vec::from_iter(it.as_object().into_iter().flat_map(|it| it.keys().cloned())))
        .collect()
}

/// Returns the keys that a field's value may refer to.
fn references(value: &Value) -> Vec<Bytes> {
    match value {
        Value::String(text) => vec![text.clone().into()],
        Value::Number(number) => vec![number.to_string().into()],
        Value::Array(items) => items.iter().flat_map(references).collect(),
        Value::Null | Value::Bool(_) | Value::Object(_) => Vec::new(),
    }
}

/// The usual names of tables of people, and of the fields that refer to them.
const PEOPLE: [&str; 6] = ["users", "accounts", "members", "customers", "people", "profiles"];
const ROLES: [&str; 7] = ["author", "owner", "creator", "sender", "recipient", "assignee", "edby"];

/// Returns whether a field is named after a table, as `account`, `targetAccountId`, `account_ids` and `createdBy` are after
/// `accounts`.
fn is_named_after(field: &str, table: &str) -> bool {
    let [field, table] = [field, table].map(|name| name.to_lowercase().replace(['_', '-'], ""));
    let field = ["ids", "id", "keys", "key"]
        .iter()
        .find_map(|it| field.strip_suffix(it))
        .unwrap_or(&field);
    let stems = [
        table.strip_suffix("ies").map(|it| format!("{it}y")),
        table.strip_suffix("es").map(str::to_owned),
    ];
    let mut stems = stems
        .into_iter()
        .flatten()
        .chain([table.trim_end_matches('s').to_owned(), table.clone()]);
    stems.any(|stem| !stem.is_empty() && field.ends_with(&stem))
        || PEOPLE.contains(&&*table) && ROLES.iter().any(|role| field.ends_with(role))
}

impl Versions {
    fn is_converted(&self, table: &str) -> bool {
        let [old, new] = [&self.old, &self.new].map(|it| it.manifest.table(table).map(|it| it.shape));
        let mut renames = self.new.contract.history.migrations.iter().flat_map(|it| &it.renames);
        old.is_some() && new.is_some() && old != new
            || self
                .due_steps()
                .any(|it| it.from.contains_key(table) || it.to.contains_key(table))
            || self
                .new
                .contract
                .moves
                .iter()
                .any(|it| it.from == table || it.to == table)
            || old.is_some() != new.is_some() && renames.any(|(from, to)| from == table || to == table)
    }

    pub fn findings(&self, passed: &Passed) -> Findings {
        let mut findings = Findings::default();
        self.add_empty_parts(passed, &mut findings);
        for table in self
            .due_steps()
            .flat_map(|it| it.from.keys().filter(|table| it.to.contains_key(*table)))
        {
            self.add_stale_references(passed, table, &mut findings);
        }
        findings
    }

    /// Describes old data that the upgrade leaves behind without a conversion.
    fn abandoned_data(&self, passed: &Passed) -> Option<String> {
        let mut tables = passed.original.keys().map(|(table, _)| table);
        let table = tables.find(|it| self.new.manifest.table(it).is_none() && !self.is_converted(it));
        let field = passed.discards.keys().find(|(table, _)| !self.is_converted(table));
        (table.map(|it| format!("table {it}")))
            .or_else(|| field.map(|(table, it)| format!("field {it:?} of table {table}")))
    }

    /// Reports the new tables and fields that have no value after the upgrade.
    fn add_empty_parts(&self, passed: &Passed, findings: &mut Findings) {
        let abandoned = self.abandoned_data(passed);
        for table in self.new.manifest.tables.iter().map(|it| &it.name) {
            let rows = Vec::from_iter(rows_of(&passed.converted, table).map(|(_, it)| it));
            let added =
                &fields_of(&self.new, &passed.converted, table) - &fields_of(&self.old, &passed.original, table);
            let mut empty = Vec::from_iter(
                added
                    .iter()
                    .filter(|field| rows.iter().all(|it| it[field].is_null()))
                    .map(|field| format!("field {field:?} of table {table}")),
            );
            if rows.is_empty() {
                let is_expected =
                    self.old.manifest.table(table).is_none() || rows_of(&passed.original, table).next().is_some();
                empty = Vec::from_iter(is_expected.then(|| format!("table {table}")));
            }
            // The plan has checked the fields of the tables that have schemas.
            let mut lookups = self
                .due_steps()
                .filter(|it| it.to.contains_key(table))
                .flat_map(|it| it.reads.keys());
            let unchecked = lookups.find(|it| !self.old.contract.row_schemas.contains_key(*it));
            for what in empty {
                let what = format!("{what} is always empty after the upgrade");
                match (&abandoned, unchecked) {
                    (Some(abandoned), _) if !self.is_converted(table) => findings.mistakes.push(format!(
                        "{what}, and no migration converts the removed {abandoned}. Add the migration, or make the two changes in \
                         separate releases"
                    )),
                    (_, Some(read)) => findings.mistakes.push(format!("{what}. Check the fields that are looked up in table {read}")),
                    _ => findings.warnings.push(what),
                }
            }
        }
    }

    /// Reports the fields that still have old keys of a table whose keys have changed.
    fn add_stale_references(&self, passed: &Passed, table: &str, findings: &mut Findings) {
        let [old, new] =
            [&passed.original, &passed.converted].map(|rows| BTreeSet::from_iter(rows_of(rows, table).map(|it| it.0)));
        let (removed, added) = (&old - &new, &new - &old);
        if added.is_empty() || removed.len() * 2 <= old.len() {
            return;
        }
        let fields_with = |table: &str, keys: &BTreeSet<&Bytes>| {
            let mut fields = BTreeSet::new();
            for (_, document) in rows_of(&passed.converted, table) {
                let members = document.as_object().into_iter().flatten();
                fields.extend(
                    members
                        .filter(|(_, it)| references(it).iter().any(|it| keys.contains(it)))
                        .map(|it| it.0.clone()),
                );
            }
            fields
        };
        let others = Vec::from_iter(
            self.new
                .manifest
                .tables
                .iter()
                .map(|it| &*it.name)
                .filter(|it| *it != table),
        );
        let translated = BTreeSet::from_iter(others.iter().flat_map(|it| fields_with(it, &added)));
        // Generated keys are numbers, which any field can have by chance.
        let is_distinctive = removed
            .iter()
            .all(|key| key.iter().any(|it| !it.is_ascii_digit()) && key.len() > 3);
        for other in others {
            let stale = &fields_with(other, &removed) - &fields_with(other, &added);
            match stale.iter().find(|it| is_distinctive || translated.contains(*it) || is_named_after(it, table)) {
                Some(field) => findings.mistakes.push(format!(
                    "field {field:?} of table {other} still has old keys of table {table}. Convert it in the same migration"
                )),
                None if !stale.is_empty() && !self.is_converted(other) => findings.warnings.push(format!(
                    "the keys of table {table} change, and table {other} is not converted. Check that it does not refer to them, or test with real rows (--rows)"
                )),
                None => {}
            }
        }
    }

    /// Describes a row that differs if the cluster does not skip the versions `skipped`.
    pub fn skipping_difference(
        &self,
        skipped: &[Candidate],
        writes: &[Write],
        passed: &Passed,
    ) -> Result<Option<String>, String> {
        let mut sandbox = Sandbox::new(&self.registry, &self.old)?;
        accepted(&mut sandbox, writes, Phase::Old)?;
        for version in skipped.iter().chain([&self.new]) {
            let change = sandbox.upgrade(version)?;
            sandbox.finalize(change)?;
        }
        let stepwise = read(&mut sandbox, &self.new)?;
        Ok(difference(&stepwise, &passed.converted)
            .map(|it| format!("skipping a version changes the result: {it}. Deploy the versions one by one")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_recognized_by_name() {
        for (field, table) in [
            ("targetAccountId", "accounts"),
            ("status_ids", "statuses"),
            ("status", "statuses"),
            ("author", "users"),
            ("created_by_id", "accounts"),
            ("category", "categories"),
        ] {
            assert!(is_named_after(field, table), "{field}");
        }
        assert!(!is_named_after("amount", "accounts"));
    }
}
