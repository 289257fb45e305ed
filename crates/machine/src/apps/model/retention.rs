//! The entries and records that retire versions, modules and tables.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Digest, Shape, Version, record};

/// The facts that the catalog retains about an application's archived versions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ArchiveSummary {
    /// The highest archived version.
    pub(crate) newest: Version,
    /// For each existing table, the shapes that these versions wrote, and the last version that wrote each.
    pub(crate) shapes: BTreeMap<String, BTreeMap<Shape, Version>>,
    /// The streams that these versions declared.
    pub(crate) streams: BTreeSet<String>,
}
record!(ArchiveSummary {
    newest,
    shapes,
    streams
});

/// The leader's request to retire a version that can no longer be called.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetireVersion {
    pub application: String,
    pub version: Version,
}
record!(RetireVersion { application, version });

/// The leader's request to delete an unused module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropModule {
    /// The module's digest.
    pub module: Digest,
}
record!(DropModule { module });

/// An entry that deletes a batch of rows from a retained table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PurgeTable {
    pub application: String,
    pub table: String,
}
record!(PurgeTable { application, table });
