//! Generates the rows of a migration test, and the writes that change them.

use bytes::Bytes;
use machine::{Grouping, RowSchema};
use rand::RngExt;
use rand::seq::IteratorRandom;
use serde_json::Value;

use super::generate::Generator;
use super::round_trip::{Phase, Rows, Versions, Write};

pub(super) struct Edits<'v> {
    pub versions: &'v Versions,
    pub generator: Generator,
    /// The number of rows for each table.
    pub cases: u32,
}

fn write(phase: Phase, table: &str, key: Bytes, document: Option<Value>) -> Write {
    Write {
        phase,
        table: table.to_owned(),
        key,
        document: document.map(|it| it.to_string().into()),
    }
}

impl<'v> Edits<'v> {
    fn grouping(&self, phase: Phase, table: &str) -> Option<&'v Grouping> {
        let mut steps = self.versions.due_steps();
        steps.find_map(|it| if phase == Phase::New { &it.to } else { &it.from }.get(table))
    }

    fn key(&mut self, phase: Phase, table: &str, number: u32) -> Bytes {
        match self.grouping(phase, table) {
            Some(Grouping::Prefix { separator }) => format!("{}{separator}{number}", self.generator.key()).into(),
            _ => number.to_string().into(),
        }
    }

    pub fn old_rows(&mut self) -> Vec<Write> {
        let mut writes = Vec::new();
        for (table, schema) in &self.versions.old.contract.row_schemas {
            for number in 1..=self.cases {
                let key = self.key(Phase::Old, table, number);
                writes.extend(
                    self.generator
                        .document(schema)
                        .map(|it| write(Phase::Old, table, key, Some(it))),
                );
            }
        }
        writes
    }

    /// Returns a document that retains some fields of a stored one, so that most references stay valid.
    fn updated(&mut self, schema: &RowSchema, stored: &[u8]) -> Option<Value> {
        let generated = self.generator.document(schema)?;
        let mut mixed = generated.clone();
        if let (Value::Object(fields), Ok(Value::Object(stored))) = (&mut mixed, json::parse(stored)) {
            fields.extend(stored.into_iter().filter(|_| self.generator.rng.random_bool(0.5)));
        }
        [mixed, generated]
            .into_iter()
            .find(|it| schema.violation(it.to_string().as_bytes()).is_none())
    }

    /// Returns one update by the new version for each converted row.
    pub fn updates(&mut self, converted: &Rows) -> Vec<Write> {
        let mut writes = Vec::new();
        for (table, schema) in &self.versions.new.contract.row_schemas {
            for ((_, key), stored) in converted
                .iter()
                .filter(|(name, _)| name.0 == *table)
                .take(self.cases as usize)
            {
                writes.extend(
                    self.updated(schema, stored)
                        .map(|it| write(Phase::New, table, key.clone(), Some(it))),
                );
            }
        }
        writes
    }

    /// Returns updates, inserts, deletions and changes of parent. Each of `rows` gets at most one of them.
    pub fn mixture(&mut self, phase: Phase, rows: &Rows) -> Vec<Write> {
        let (mut writes, version) = (Vec::new(), self.versions.writer(phase));
        for table in version.manifest.tables.iter().map(|it| &it.name) {
            let (own, schema) = (
                || rows.iter().filter(|(name, _)| name.0 == *table),
                version.contract.row_schemas.get(table),
            );
            for (number, ((_, key), stored)) in (1..=self.cases).zip(own()) {
                let mut updated = || self.updated(schema?, stored);
                match number % 8 {
                    0 => writes.push(write(phase, table, key.clone(), None)),
                    1 => writes.extend(updated().map(|it| write(phase, table, key.clone(), Some(it)))),
                    2 => {
                        let (document, offset) = (updated(), if phase == Phase::New { 1 } else { 2 });
                        let key = self.key(phase, table, offset * self.cases + number);
                        let is_free = !rows.contains_key(&(table.clone(), key.clone()));
                        writes.extend(
                            document
                                .filter(|_| is_free)
                                .map(|it| write(phase, table, key, Some(it))),
                        );
                    }
                    3..=5 => {
                        let sibling = own().take(self.cases as usize).choose(&mut self.generator.rng);
                        let moved = sibling
                            .and_then(|((_, other), it)| self.reparented(phase, table, (key, stored), (other, it)));
                        writes.extend(moved.into_iter().flatten());
                    }
                    _ => {}
                }
            }
        }
        writes
    }

    /// Returns the writes that move a row to the group of another.
    fn reparented(
        &self,
        phase: Phase,
        table: &str,
        row: (&Bytes, &Bytes),
        other: (&Bytes, &Bytes),
    ) -> Option<Vec<Write>> {
        let mut document = json::parse(row.1).ok()?;
        match self.grouping(phase, table)? {
            Grouping::Field { pointer } => {
                *document.pointer_mut(pointer)? = json::parse(other.1).ok()?.pointer(pointer)?.clone();
                Some(vec![write(phase, table, row.0.clone(), Some(document))])
            }
            Grouping::Prefix { separator } => {
                let [own, other] = [row.0, other.0].map(|key| std::str::from_utf8(key).ok()?.split_once(separator));
                let key = format!("{}{separator}{}", other?.0, own?.1);
                let moved = write(phase, table, key.into(), Some(document));
                (own?.0 != other?.0).then(|| vec![write(phase, table, row.0.clone(), None), moved])
            }
            Grouping::Key | Grouping::Shared => None,
        }
    }
}
