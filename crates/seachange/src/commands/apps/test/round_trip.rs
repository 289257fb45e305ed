//! One run of a migration test: upgrade, revert and upgrade, first with the old rows and then with new writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use host::Registry;
use machine::{FailureCode, RowSchema};
use node::replay::{Candidate, Sandbox};

/// A row that one of the two versions writes.
#[derive(Clone)]
pub(super) struct Write {
    pub is_new: bool,
    pub table: String,
    pub key: Bytes,
    pub document: Bytes,
}

pub(super) type Rows = BTreeMap<(String, Bytes), Bytes>;

pub(super) struct Failure {
    /// The operation that failed. A smaller input must fail in the same one.
    pub stage: &'static str,
    pub reason: String,
}

#[derive(Default)]
pub(super) struct Passed {
    /// The rows after the first upgrade.
    pub converted: Rows,
    /// The number of values that finalizing discards, by table and JSON pointer.
    pub discards: BTreeMap<(String, String), u64>,
    /// The failures of the writes that were skipped, because an application would not make them.
    pub skipped: Vec<String>,
}

pub(super) struct Versions {
    pub registry: Registry,
    pub old: Candidate,
    pub new: Candidate,
}

fn during<T>(stage: &'static str, result: Result<T, String>) -> Result<T, Failure> {
    result.map_err(|reason| Failure { stage, reason })
}

fn describe((table, key): &(String, Bytes)) -> String {
    format!("row {:?} of table {table}", String::from_utf8_lossy(key))
}

/// Reads every table of the active version, and validates the rows against its schemas.
fn read(sandbox: &mut Sandbox, version: &Candidate) -> Result<Rows, String> {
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

fn expect(sandbox: &mut Sandbox, version: &Candidate, expected: &Rows) -> Result<(), String> {
    let actual = read(sandbox, version)?;
    let parsed = |rows: &Rows, name| rows.get(name).map(|it: &Bytes| json::parse(it).map_err(|_| it.clone()));
    let Some(name) = expected
        .keys()
        .chain(actual.keys())
        .find(|name| parsed(expected, *name) != parsed(&actual, *name))
    else {
        return Ok(());
    };
    let [expected, actual] =
        [expected, &actual].map(|rows| String::from_utf8_lossy(rows.get(name).map_or(b"absent", |it| &it[..])));
    Err(format!("{} was {expected}, and is now {actual}", describe(name)))
}

impl Versions {
    pub fn schema_of(&self, write: &Write) -> Option<&RowSchema> {
        if write.is_new { &self.new } else { &self.old }
            .contract
            .row_schemas
            .get(&write.table)
    }

    /// Returns whether a table's rows must agree with other rows or with their keys, which a generated row does not.
    fn has_references(&self, table: &str) -> bool {
        let contract = &self.new.contract;
        contract
            .steps
            .iter()
            .any(|it| !self.old.contract.steps.contains(it) && it.table_names().any(|name| name == table))
            || contract.moves.iter().any(|it| it.to == table && it.back.key.is_some())
    }

    fn write<'w>(
        &self,
        sandbox: &mut Sandbox,
        writes: impl Iterator<Item = &'w Write>,
        passed: &mut Passed,
    ) -> Result<(), String> {
        for write in writes {
            let Some(failure) = sandbox.put(&write.table, &write.key, &write.document)? else {
                continue;
            };
            if failure.code() == FailureCode::MigrationFailed && !self.has_references(&write.table) {
                return Err(failure.message());
            }
            passed.skipped.push(failure.message());
        }
        Ok(())
    }

    pub fn run(&self, writes: &[Write]) -> Result<Passed, Failure> {
        let (old, new, mut passed) = (&self.old, &self.new, Passed::default());
        let sandbox = &mut during("the installation", Sandbox::new(&self.registry, old))?;
        let loaded = self.write(sandbox, writes.iter().filter(|it| !it.is_new), &mut passed);
        let original = during("loading the rows", loaded.and_then(|()| read(sandbox, old)))?;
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
            let result = sandbox
                .put(table, key, document)
                .and_then(|failure| failure.map_or(Ok(()), |it| Err(it.message())));
            during("writing a converted row", result)?;
        }
        during(
            "the revert",
            sandbox.revert(change).and_then(|()| expect(sandbox, old, &original)),
        )?;
        let change = during("the second upgrade", sandbox.upgrade(new))?;
        during("the second upgrade", expect(sandbox, new, &passed.converted))?;
        if writes.iter().any(|it| it.is_new) {
            let written = self.write(sandbox, writes.iter().filter(|it| it.is_new), &mut passed);
            let written = during("a write of the new version", written.and_then(|()| read(sandbox, new)))?;
            during(
                "the revert of new writes",
                sandbox.revert(change).and_then(|()| read(sandbox, old)),
            )?;
            during(
                "restoring the new writes",
                sandbox.upgrade(new).and_then(|_| expect(sandbox, new, &written)),
            )?;
        }
        Ok(passed)
    }
}
