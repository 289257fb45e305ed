//! The objects that project files have applied. `seachange apply` reads these records to find the objects and fields that
//! were removed from a file or changed by hand.

pub(crate) mod model;

use crate::log::codec::Codec;
use crate::manifest::{DOCUMENTS, is_name};
use crate::topology::LEADER_ZONES;
use crate::{Body, Catalog, Decision, Feature, Index, Machine, Setting, Takeover, refused};
pub use model::{BYTES_MAX, DECLARATION_BYTES_MAX, ObjectKind, Record, RecordKey, RecordObject, Records, UNNAMED};

/// The first byte of the records in a takeover. It keeps a target below level 5 from decoding them as its access state.
const TRANSFER_TAG: u8 = 0xff;

impl ObjectKind {
    /// Returns whether a cutover copies the objects of this kind. Their records follow them.
    fn is_moved(self) -> bool {
        match self {
            ObjectKind::Topic | ObjectKind::Collection | ObjectKind::Role => true,
            ObjectKind::Setting | ObjectKind::Application => false,
        }
    }
}

impl Catalog {
    fn has_object(&self, RecordKey { kind, name, .. }: &RecordKey) -> bool {
        match kind {
            ObjectKind::Setting => name == LEADER_ZONES || Setting::named(name).is_some(),
            ObjectKind::Topic => self.topics.contains_key(name),
            ObjectKind::Collection => self
                .active_version(DOCUMENTS)
                .is_some_and(|version| version.manifest.table(name).is_some()),
            ObjectKind::Application => self.active_version(name).is_some(),
            ObjectKind::Role => self.cluster.access.role(name).is_some(),
        }
    }

    /// Returns the records that still claim an object that does not exist.
    pub(crate) fn outdated_records(&self) -> impl Iterator<Item = &RecordKey> {
        let current = self.projects.iter().filter(|(_, record)| !record.is_removed);
        current.map(|(key, _)| key).filter(|key| !self.has_object(key))
    }

    /// Encodes the records that a takeover copies, if there are any.
    pub(crate) fn export_records(&self) -> Option<Vec<u8>> {
        let mut records = Records::clone(&self.projects);
        records.retain(|key, record| key.kind.is_moved() && !record.is_removed);
        (!records.is_empty()).then(|| [vec![TRANSFER_TAG], records.to_bytes()].concat())
    }
}

/// Returns false for the frequent kinds of entries, which remove no object.
pub(crate) fn may_remove_objects(body: &Body) -> bool {
    use Body::{CommitConsumer, Kafka, OpenSession, RunTimers, Tick, UpdateCalls};
    !matches!(
        body,
        Kafka(_) | Tick | OpenSession | CommitConsumer(_) | RunTimers(_) | UpdateCalls(_)
    )
}

fn size(key: &RecordKey, record: &Record) -> usize {
    key.project.len() + key.name.len() + record.declaration.len() + 8
}

impl Machine {
    pub(crate) fn record_object(&mut self, index: Index, request: RecordObject) -> Decision {
        let RecordObject { key, declaration } = request;
        if !is_name(&key.project) && key.project != UNNAMED {
            let reason = "invalid project name: use 1 to 64 characters from a-z 0-9 - _, starting with a letter";
            return refused("record_invalid", reason);
        }
        let Some(declaration) = declaration else {
            self.catalog_mut().projects.remove(&key);
            return Decision::Done { index };
        };
        if !self.catalog.has_object(&key) {
            return refused("record_invalid", format!("the {} does not exist", key.kind.name()));
        }
        let record = Record {
            declaration,
            is_removed: false,
        };
        let (mut current, mut removed) = (size(&key, &record), 0);
        for (other, stored) in self.catalog.projects.iter().filter(|(other, _)| **other != key) {
            *(if stored.is_removed { &mut removed } else { &mut current }) += size(other, stored);
        }
        if record.declaration.len() > DECLARATION_BYTES_MAX || current > BYTES_MAX {
            let reason = format!(
                "a declaration is limited to {DECLARATION_BYTES_MAX} bytes, and those of all projects to {BYTES_MAX} bytes"
            );
            return refused("record_too_large", reason);
        }
        let records = &mut self.catalog_mut().projects;
        if current + removed > BYTES_MAX {
            records.retain(|_, record| !record.is_removed);
        }
        records.insert(key, record);
        Decision::Done { index }
    }

    pub(crate) fn mark_removed_objects(&mut self) {
        for key in Vec::from_iter(self.catalog.outdated_records().cloned()) {
            if let Some(record) = self.catalog_mut().projects.get_mut(&key) {
                record.is_removed = true;
            }
        }
    }

    /// Deletes the records that the source of a reverse takeover replaces.
    pub(crate) fn forget_moved_records(&mut self) {
        if !self.catalog.projects.is_empty() {
            self.catalog_mut().projects.retain(|key, _| !key.kind.is_moved());
        }
    }

    /// Imports the result of [`Catalog::export_records`]. Without a record, an object is never pruned, so an undecodable
    /// value is ignored.
    pub(crate) fn adopt_records(&mut self, value: &[u8], takeover: &Takeover) {
        let records = value.strip_prefix(&[TRANSFER_TAG]).map(Records::from_bytes);
        let Some(Ok(mut records)) = records.filter(|_| self.catalog.has(Feature::Projects)) else {
            return;
        };
        // An object that was not copied is another one, even if it has the same name.
        let plans = || {
            self.catalog
                .migrations_from(takeover.plan.cluster)
                .map(|(.., it)| &it.plan)
        };
        let collections = || {
            plans()
                .filter(|it| it.application == DOCUMENTS)
                .flat_map(|it| &it.tables)
        };
        records.retain(|RecordKey { kind, name, .. }, _| match kind {
            _ if takeover.is_reverse() => true,
            ObjectKind::Topic => self.catalog.topic_copies.topics.contains_key(name),
            ObjectKind::Collection => collections().any(|it| it.from == *name && it.to == *name),
            ObjectKind::Role | ObjectKind::Setting | ObjectKind::Application => true,
        });
        self.catalog_mut().projects.extend(records);
    }
}
