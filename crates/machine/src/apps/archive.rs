//! Moves old versions from the catalog to a table, so that the cost of copying, saving and listing the catalog does not
//! grow with the number of past changes.
//!
//! An archived version remains readable. The catalog keeps the facts about it that apply needs: its shapes and its
//! streams.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::plan::forget_contract;
use crate::log::codec::{Codec, Error, Reader};
use crate::state::digested_rows::replace_row;
use crate::state::machine::{Machine, World};
use crate::state::system::ARCHIVE_TABLE;
use crate::tables::model::indexes::bounds;
use crate::{
    ApplicationVersion, Body, Catalog, Change, Contract, Downcast, Feature, Index, Read, ReadError, ReadValue, Row,
    Safeguards, Shape, StateRead, Stop, Version, limits,
};

/// The table name under which [`ArchivedVersion::read`] finds a version. No application table can have this name.
const ARCHIVE: &str = "/archive";

/// A version that was moved out of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchivedVersion {
    /// Its manifest and the digest of its code.
    pub version: ApplicationVersion,
    /// Its schemas, programs, indexes and configuration.
    pub contract: Option<Contract>,
    /// The entries at which it became active.
    pub switches: Vec<Index>,
}

impl Codec for ArchivedVersion {
    fn encode(&self, out: &mut Vec<u8>) {
        self.version.encode(out);
        self.switches.encode(out);
        // Encode the contract as part of a `Safeguards` value, because no other encoding includes all parts of a
        // contract.
        let safeguards = Safeguards {
            contract: self.contract.clone().map(Box::new),
            ..Safeguards::default()
        };
        safeguards.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(ArchivedVersion {
            version: Codec::decode(reader)?,
            switches: Codec::decode(reader)?,
            contract: Safeguards::decode(reader)?.contract.map(|contract| *contract),
        })
    }
}

impl ArchivedVersion {
    pub(crate) fn load(
        state: &dyn StateRead,
        application: &str,
        version: Version,
    ) -> Result<Option<Self>, crate::StateError> {
        let key = row_key(application, version.0.to_string().as_bytes());
        state
            .get(ARCHIVE_TABLE, &key)?
            .map(|row| crate::state::system::decode(&key, &row.document))
            .transpose()
    }

    /// Passes each archived version of an application to `visit`.
    pub(crate) fn for_each(
        state: &dyn StateRead,
        application: &str,
        visit: &mut dyn FnMut(Self),
    ) -> Result<(), crate::StateError> {
        let (range, mut result) = (bounds::prefix_range(row_key(application, b"")), Ok(()));
        let mut decode = |key: &[u8], row: &Row| {
            result = crate::state::system::decode(key, &row.document).map(&mut *visit);
            result.is_ok()
        };
        state.scan(ARCHIVE_TABLE, &range.start, Some(&range.end), false, &mut decode)?;
        result
    }

    /// Returns a read request for an archived version. If the version is archived, the read returns it as an encoded
    /// document.
    #[must_use]
    pub fn read(application: &str, version: Version) -> Read {
        Read::Get {
            application: application.to_owned(),
            table: ARCHIVE.to_owned(),
            key: version.0.to_string().into(),
        }
    }
}

/// Responds to a read of the archive. Returns `None` for any other read.
pub(crate) fn serve_read(read: &Read, state: &dyn StateRead) -> Option<Result<ReadValue, ReadError>> {
    let Read::Get {
        application,
        table,
        key,
    } = read
    else {
        return None;
    };
    if table != ARCHIVE || application.len() + key.len() > limits::KEY_BYTES_MAX {
        return None;
    }
    Some(match state.get(ARCHIVE_TABLE, &row_key(application, key)) {
        Ok(row) => Ok(ReadValue::Document(row.map(|row| row.document))),
        Err(error) => Err(ReadError::Unavailable(error.to_string())),
    })
}

fn row_key(application: &str, version: &[u8]) -> Vec<u8> {
    [application.as_bytes(), b"/", version].concat()
}

/// Returns whether an entry can make versions eligible for archiving.
pub(crate) fn follows(body: &Body) -> bool {
    matches!(
        body,
        Body::ChangeStep(_) | Body::RetireVersion(_) | Body::RaiseLevel(_) | Body::RaiseWithout(_)
    )
}

impl Catalog {
    /// Returns the shapes that archived versions wrote to a table, each with the last version that did.
    pub(crate) fn archived_shapes(&self, application: &str, table: &str) -> impl Iterator<Item = (Shape, Version)> {
        let names = self.archived.get(application).into_iter().flat_map(move |summary| {
            let names = std::iter::once(table).chain(self.old_name(application, table));
            names.filter_map(|name| summary.shapes.get(name))
        });
        let shapes = names.flatten().map(|(shape, version)| (*shape, *version));
        shapes.filter(move |(_, version)| !self.had_other(application, *version, table))
    }

    /// Returns the versions of an application that are not recent, and that no command or event reader can need.
    fn archivable(&self, name: &str) -> Vec<Version> {
        let application = self.applications.get(name);
        let Some(application) = application.filter(|it| it.versions.len() > limits::RECENT_VERSIONS_RETAINED) else {
            return Vec::new();
        };
        if self.awaits_documents_upgrade(name) {
            return Vec::new();
        }
        let callable = self.callable(name);
        let mut downcasts_kept: Vec<&[Downcast]> = Vec::new();
        let mut found = Vec::new();
        for (age, version) in application.activated_versions().rev().enumerate() {
            let number = version.manifest.version;
            let contract = self.contract(name, number);
            let downcasts = contract.map_or(&[][..], |contract| &contract.events.downcasts);
            // Below level 5, event readers use the newest version that has a suitable downcast.
            if !downcasts.is_empty() && !self.has(Feature::StreamFormats) && !downcasts_kept.contains(&downcasts) {
                downcasts_kept.push(downcasts);
            } else if age >= limits::RECENT_VERSIONS_RETAINED && self.can_retire(version, &callable) {
                found.push(number);
            }
        }
        found
    }

    /// Returns whether `name` still runs the built-in documents module of release 0.2.0. The upgrade from that module
    /// reads the expiry rules of all earlier versions.
    fn awaits_documents_upgrade(&self, name: &str) -> bool {
        let is_old = |version: &ApplicationVersion| version.manifest.command("recompute_expiry").is_none();
        self.is_builtin_documents(name) && self.active_version(name).is_some_and(is_old)
    }

    /// Removes a version from the catalog and adds it to the summary.
    fn archive(&mut self, name: &str, number: Version) -> Option<ArchivedVersion> {
        let application = self.applications.get_mut(name)?;
        let version = application.versions.remove(&number)?;
        let switches = application.history.extract_if(.., |(_, active)| *active == number);
        let switches = switches.map(|(index, _)| index).collect();
        let contract = self.contract(name, number).cloned();
        forget_contract(self, name, number);
        super::gc::unretire(self, name, number);
        let summary = self.archived.entry(name.to_owned()).or_default();
        summary.newest = summary.newest.max(number);
        summary.streams.extend(version.manifest.streams.iter().cloned());
        for table in &version.manifest.tables {
            let shapes = summary.shapes.entry(table.name.clone()).or_default();
            let last = shapes.entry(table.shape).or_insert(number);
            *last = number.max(*last);
        }
        Some(ArchivedVersion {
            version,
            contract,
            switches,
        })
    }

    /// Removes the shapes of purged or renamed tables from the archive summary.
    fn forget_unused_shapes(&mut self, name: &str) {
        let active = self.applications.get(name).into_iter().flat_map(|it| it.tables.keys());
        let tables = active
            .map(String::as_str)
            .chain(self.retained_tables(name).map(|(table, _)| table));
        let names = tables.flat_map(|table| std::iter::once(table).chain(self.old_name(name, table)));
        let names: BTreeSet<String> = names.map(str::to_owned).collect();
        if let Some(summary) = self.archived.get_mut(name) {
            summary.shapes.retain(|table, _| names.contains(table));
        }
    }
}

impl Machine {
    /// Archives every version that qualifies, and drops the table lists that finished changes held for a revert.
    pub(crate) fn archive_versions(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        if !self.catalog.has(Feature::VersionArchive) {
            return Ok(());
        }
        let is_stale = |change: &Change| {
            change.stage.is_final() && change.upgrade().is_some_and(|it| !it.tables_before.is_empty())
        };
        if self.catalog.changes.values().any(is_stale) {
            let stale = self.catalog_mut().changes.values_mut().filter(|it| is_stale(it));
            stale
                .filter_map(Change::upgrade_mut)
                .for_each(|it| it.tables_before.clear());
        }
        for name in self.catalog.applications.keys().cloned().collect::<Vec<_>>() {
            let versions = self.catalog.archivable(&name);
            for number in &versions {
                let archived = self.catalog_mut().archive(&name, *number);
                let row = archived.map(|archived| Row::system(archived.to_bytes()));
                let key = row_key(&name, number.0.to_string().as_bytes());
                replace_row(&mut self.position.digest, world.txn, ARCHIVE_TABLE, &key, row)?;
            }
            if !versions.is_empty() {
                self.catalog_mut().forget_unused_shapes(&name);
            }
        }
        Ok(())
    }

    /// Deletes up to `count` archived versions of an application that is being purged, and returns how many it deleted.
    pub(crate) fn delete_archive(&mut self, name: &str, count: usize, world: &mut World<'_>) -> Result<usize, Stop> {
        let range = bounds::prefix_range(row_key(name, b""));
        let mut keys = Vec::new();
        let mut collect = |key: &[u8], _: &Row| {
            keys.push(Bytes::copy_from_slice(key));
            keys.len() < count
        };
        world
            .txn
            .scan(ARCHIVE_TABLE, &range.start, Some(&range.end), false, &mut collect)?;
        for key in &keys {
            replace_row(&mut self.position.digest, world.txn, ARCHIVE_TABLE, key, None)?;
        }
        Ok(keys.len())
    }
}
