//! The identities of migrations, and the shapes that follow from them. Both are replicated state.
//!
//! Each subject has its own sequence of migrations, so branches that change different tables can be merged in either order.

use std::collections::BTreeMap;

use super::{Baseline, DataMigration, Head, MigrationHistory};
use crate::log::codec::Codec;
use crate::manifest::TableSpec;
use crate::{Digest, Shape};

/// The largest increase of a shape. Shapes must increase, because a cutover compares them. They also depend on the
/// migration's identity, so that the values of a reverted migration do not appear in another one.
const SHAPE_STRIDE_MAX: u8 = 251;

/// A migration, and its place in the sequences of its subjects.
pub(crate) struct Entry<'h> {
    pub(crate) migration: &'h DataMigration,
    /// For each subject that it converts or reads, the position of the head that it follows.
    pub(crate) follows: BTreeMap<String, usize>,
}

/// The heads that each subject has had, starting with the baseline's.
#[derive(Default)]
pub(crate) struct Sequences<'h> {
    heads: BTreeMap<String, Vec<Head>>,
    pub(crate) entries: Vec<Entry<'h>>,
    /// The head of a subject that the history does not mention.
    origin: [Head; 1],
}

impl<'h> Sequences<'h> {
    pub(crate) fn of(history: &'h MigrationHistory) -> Sequences<'h> {
        let mut sequences = Sequences::default();
        for (subject, head) in &history.baseline.subjects {
            sequences.heads.insert(subject.clone(), vec![head.clone()]);
        }
        history.migrations.iter().for_each(|it| sequences.push(it));
        sequences
    }

    pub(crate) fn subjects(&self) -> impl Iterator<Item = &String> {
        self.heads.keys()
    }

    /// Returns a subject's heads, of which there is at least one.
    pub(crate) fn heads(&self, subject: &str) -> &[Head] {
        self.heads.get(subject).map_or(&self.origin, Vec::as_slice)
    }

    pub(crate) fn last(&self, subject: &str) -> &Head {
        self.heads(subject).last().unwrap_or(&self.origin[0])
    }

    /// Returns the hash of a migration's name, its tables, and the previous migration of each.
    fn identity(&self, migration: &DataMigration) -> u128 {
        let mut bytes = migration.name.to_bytes();
        migration.rows.encode(&mut bytes);
        migration.renames.encode(&mut bytes);
        for step in migration.groups.iter().map(|it| &it.step) {
            for tables in [&step.from, &step.to] {
                Vec::from_iter(tables.keys().cloned()).encode(&mut bytes);
            }
        }
        for subject in migration.subjects() {
            self.last(&subject).identity.encode(&mut bytes);
            subject.encode(&mut bytes);
        }
        let Digest(digest) = Digest::of(&bytes);
        digest[..16]
            .iter()
            .fold(0, |number, byte| number << 8 | u128::from(*byte))
    }

    fn push(&mut self, migration: &'h DataMigration) {
        let (identity, subjects) = (self.identity(migration), migration.subjects());
        let stride = 1 + u16::try_from(identity % u128::from(SHAPE_STRIDE_MAX)).unwrap_or_default();
        let heads = Vec::from_iter(subjects.iter().map(|subject| {
            let renamed = migration.renames.iter().find(|(_, to)| *to == subject);
            let Shape(shape) = self.last(renamed.map_or(subject, |(from, _)| from)).shape;
            Head {
                shape: Shape(shape.saturating_add(if migration.rows.contains(subject) { stride } else { 0 })),
                migration: migration.name.clone(),
                identity,
            }
        }));
        let touched = subjects.iter().chain(migration.read_tables());
        let follows = touched.map(|it| (it.clone(), self.heads(it).len() - 1)).collect();
        self.entries.push(Entry { migration, follows });
        for (subject, head) in subjects.into_iter().zip(heads) {
            self.heads
                .entry(subject)
                .or_insert_with(|| vec![Head::default()])
                .push(head);
        }
    }

    /// Returns the shapes that a table has had since a step or a rename last replaced it, without the current one.
    fn chain(&self, table: &str) -> Vec<Shape> {
        let own = self.entries.iter().rev();
        let own = own.take_while(|it| it.migration.replaced_tables().all(|name| name != table));
        let count = own.filter(|it| it.migration.rows.contains(table)).count();
        let heads = self.heads(table);
        heads[heads.len() - 1 - count..heads.len() - 1]
            .iter()
            .map(|it| it.shape)
            .collect()
    }
}

impl MigrationHistory {
    /// Gives each table the shape that it has after all migrations.
    pub fn assign_shapes(&self, tables: &mut [TableSpec]) {
        let sequences = Sequences::of(self);
        for table in tables {
            table.shape = sequences.last(&table.name).shape;
        }
    }

    /// Returns the chains of those `tables` that have one.
    pub fn chains<'t>(&self, tables: impl IntoIterator<Item = &'t String>) -> BTreeMap<String, Vec<Shape>> {
        let sequences = Sequences::of(self);
        let chains = tables.into_iter().map(|table| (table.clone(), sequences.chain(table)));
        chains.filter(|(_, chain)| !chain.is_empty()).collect()
    }

    /// Returns the baseline that replaces this history's baseline and its first `count` migrations.
    #[must_use]
    pub fn baseline_after(&self, count: usize) -> Baseline {
        let mut replaced = self.clone();
        replaced.migrations.truncate(count);
        let sequences = Sequences::of(&replaced);
        Baseline {
            subjects: (sequences.subjects().map(|it| (it.clone(), sequences.last(it).clone()))).collect(),
            ..self.baseline.clone()
        }
    }
}
