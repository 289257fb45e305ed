//! One run of a migration test: upgrade, revert and upgrade, first with the old rows and then with new writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use host::Registry;
use machine::{RowSchema, TableStep};
use node::replay::{Candidate, Sandbox, SandboxWrite};

/// The time of a write, which determines its version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Old,
    New,
    Reverted,
}

/// A row that one of the two versions writes or deletes.
#[derive(Clone)]
pub(super) struct Write {
    pub phase: Phase,
    pub table: String,
    pub key: Bytes,
    pub document: Option<Bytes>,
}

impl Write {
    pub fn row(&self) -> SandboxWrite {
        (self.table.clone(), self.key.clone(), self.document.clone())
    }
}

pub(super) type Rows = BTreeMap<(String, Bytes), Bytes>;

pub(super) struct Failure {
    /// The operation that failed. A smaller input must fail in the same one.
    pub stage: &'static str,
    pub reason: String,
}

#[derive(Default)]
pub(super) struct Passed {
    pub original: Rows,
    /// The warnings of the upgrade's dry run about the layouts.
    pub warnings: Vec<String>,
    /// The rows after the first upgrade.
    pub converted: Rows,
    /// The number of values that finalizing discards, and the key of the first, by table and JSON pointer.
    pub discards: BTreeMap<(String, String), (u64, Bytes)>,
    /// The failures of the writes that were skipped, because an application would not make them.
    pub skipped: Vec<String>,
}

pub(super) struct Versions {
    pub registry: Registry,
    pub old: Candidate,
    pub new: Candidate,
}

pub(super) fn during<T>(stage: &'static str, result: Result<T, String>) -> Result<T, Failure> {
    result.map_err(|reason| Failure { stage, reason })
}

pub(super) fn describe((table, key): &(String, Bytes)) -> String {
    format!("row {:?} of table {table}", String::from_utf8_lossy(key))
}

/// Reads every table of the active version, and validates the rows against its schemas.
pub(super) fn read(sandbox: &mut Sandbox, version: &Candidate) -> Result<Rows, String> {
    let mut rows = Rows::new();
    for table in version.manifest.tables.iter().map(|it| &it.name) {
        for (key, document) in sandbox.rows(table)? {
            let name = (table.clone(), key);
            if let Some(violation) = version
                .contract
                .row_schemas
                .get(table)
                .and_then(|it| it.violation(&document))
            {
                return Err(format!(
                    "version {} cannot read {}: {violation}",
                    version.manifest.version,
                    describe(&name)
                ));
            }
            rows.insert(name, document);
        }
    }
    Ok(rows)
}

/// Describes the first row in which `actual` differs.
pub(super) fn difference(expected: &Rows, actual: &Rows) -> Option<String> {
    let parsed = |rows: &Rows, name| rows.get(name).map(|it: &Bytes| json::parse(it).map_err(|_| it.clone()));
    let name = (expected.keys().chain(actual.keys())).find(|name| parsed(expected, *name) != parsed(actual, *name))?;
    let [expected, actual] =
        [expected, actual].map(|rows| String::from_utf8_lossy(rows.get(name).map_or(b"absent", |it| &it[..])));
    Some(format!("{} was {expected}, and is now {actual}", describe(name)))
}

fn expect(sandbox: &mut Sandbox, version: &Candidate, expected: &Rows) -> Result<(), String> {
    difference(expected, &read(sandbox, version)?).map_or(Ok(()), Err)
}

impl Versions {
    pub fn writer(&self, phase: Phase) -> &Candidate {
        if phase == Phase::New { &self.new } else { &self.old }
    }

    pub fn schema_of(&self, write: &Write) -> Option<&RowSchema> {
        self.writer(write.phase).contract.row_schemas.get(&write.table)
    }

    /// Returns the steps that the upgrade runs.
    pub fn due_steps(&self) -> impl Iterator<Item = &TableStep> {
        let (old, new) = (&self.old.contract, &self.new.contract);
        let missing = machine::change::pending_migrations(&old.history, &new.history).unwrap_or_default();
        new.steps.iter().filter(move |step| {
            let is_missing = missing
                .iter()
                .flat_map(|it| &it.groups)
                .any(|it| it.step.name == step.name);
            is_missing || new.history.is_empty() && old.steps.iter().all(|it| it.name != step.name)
        })
    }

    /// Removes the rows that a second upgrade computes again, because the generated writes do not maintain their aggregates.
    fn without_aggregates(&self, mut rows: Rows) -> Rows {
        let conversions = self.new.contract.history.migrations.iter().flat_map(|it| &it.groups);
        for conversion in conversions.filter(|it| !it.aggregates.is_empty()) {
            if self.due_steps().any(|it| it.name == conversion.step.name) {
                rows.retain(|(table, _), _| !conversion.step.to.contains_key(table));
            }
        }
        rows
    }

    /// Returns whether a table's rows must agree with other rows or with their keys, which a generated row does not.
    fn has_references(&self, table: &str) -> bool {
        self.due_steps().any(|it| it.table_names().any(|name| name == table))
            || (self.new.contract.moves.iter()).any(|it| it.to == table && it.back.key.is_some())
    }

    fn write<'w>(
        &self,
        sandbox: &mut Sandbox,
        writes: impl Iterator<Item = &'w Write>,
        passed: &mut Passed,
    ) -> Result<(), String> {
        for write in writes {
            match sandbox.write(&[write.row()])? {
                Some(rejection) if rejection.is_conversion && !self.has_references(&write.table) => {
                    return Err(rejection.reason);
                }
                rejection => passed.skipped.extend(rejection.map(|it| it.reason)),
            }
        }
        Ok(())
    }

    pub fn run(&self, writes: &[Write]) -> Result<Passed, Failure> {
        let (old, new, mut passed) = (&self.old, &self.new, Passed::default());
        let sandbox = &mut during("the installation", Sandbox::new(&self.registry, old))?;
        let loaded = self.write(sandbox, writes.iter().filter(|it| it.phase == Phase::Old), &mut passed);
        let original = during("loading the rows", loaded.and_then(|()| read(sandbox, old)))?;
        passed.warnings = sandbox.layout_warnings(new);
        let change = during("the upgrade", sandbox.upgrade(new))?;
        passed.converted = during("reading the converted rows", read(sandbox, new))?;
        for table in old.manifest.tables.iter().map(|it| &it.name) {
            let counts = during("counting the discarded values", sandbox.discards(table))?;
            passed.discards.extend(
                counts
                    .into_iter()
                    .map(|(pointer, count)| ((table.clone(), pointer), count)),
            );
        }
        for ((table, key), document) in &passed.converted {
            let result = sandbox.write(&[(table.clone(), key.clone(), Some(document.clone()))]);
            during(
                "writing a converted row",
                result.and_then(|it| it.map_or(Ok(()), |it| Err(it.reason))),
            )?;
        }
        during(
            "the revert",
            sandbox.revert(change).and_then(|()| expect(sandbox, old, &original)),
        )?;
        let change = during("the second upgrade", sandbox.upgrade(new))?;
        during("the second upgrade", expect(sandbox, new, &passed.converted))?;
        if writes.iter().any(|it| it.phase == Phase::New) {
            let written = self.write(sandbox, writes.iter().filter(|it| it.phase == Phase::New), &mut passed);
            let written = during("a write of the new version", written.and_then(|()| read(sandbox, new)))?;
            during(
                "the revert of new writes",
                sandbox.revert(change).and_then(|()| read(sandbox, old)),
            )?;
            let restored = during(
                "restoring the new writes",
                sandbox.upgrade(new).and_then(|_| read(sandbox, new)),
            )?;
            let lost = difference(&self.without_aggregates(written), &self.without_aggregates(restored));
            during("restoring the new writes", lost.map_or(Ok(()), Err))?;
        }
        passed.original = original;
        Ok(passed)
    }
}
