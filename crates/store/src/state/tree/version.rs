//! One immutable set of a tree's files. They stay on disk for as long as it exists.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::FileLock;

use lsm_tree::file::{BLOBS_FOLDER, TABLES_FOLDER};
use lsm_tree::{AbstractTree, AnyTree, DescriptorTable, Slice, TreeId};
use machine::log::codec::Codec;
use machine::record;

use super::blob::Blobs;
use super::manifest;
use super::table_file::TableFile;
use crate::format::{Format, STATE};
use crate::state::damage::corrupt;
use crate::state::files::{Origin, StateFile, UNSEPARATED};
use crate::state::stored::FORMAT_KEY;
use crate::state::{Error, Size};

/// Files with disjoint key ranges, in key order.
pub(super) type Run = Vec<TableFile>;

pub(crate) struct Version {
    pub(super) directory: PathBuf,
    /// The runs of each level, newest first.
    pub(super) levels: Vec<Vec<Run>>,
    pub(super) blobs: BTreeMap<u64, Blobs>,
    pub(super) descriptors: Descriptors,
    /// The files that are not tables or blobs.
    metadata: Vec<(StateFile, Origin)>,
    marker: Slice,
    /// The live size as of the newest batch that has reached the last level.
    pub(super) base_size: Option<Size>,
    /// The lock on the directory. It is released last, because dropping a file deletes its name, which a new owner could reuse.
    pub(super) lock: Option<Arc<dyn FileLock>>,
}

/// The live size, which every batch stores after the format marker.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tally {
    /// Whether the rows from before the conversion are included.
    pub is_complete: bool,
    pub size: Size,
}
record!(Tally { is_complete, size });

impl Tally {
    fn of(marker: &[u8]) -> Tally {
        marker
            .get(Format::PREFIX_BYTES..)
            .and_then(|rest| Tally::from_bytes(rest).ok())
            .unwrap_or_default()
    }

    fn live(self) -> Option<Size> {
        self.is_complete.then_some(self.size)
    }
}

/// The library's cache of open files. It closes a file when it deletes it.
pub(super) struct Descriptors(TreeId, Arc<DescriptorTable>);

impl Descriptors {
    pub fn global_id(&self, id: u64) -> lsm_tree::GlobalTableId {
        (self.0, id).into()
    }

    pub fn close_blobs(&self, id: u64) {
        self.1.remove_for_blob_file(&(self.0, id).into());
    }

    pub fn table(&self, id: u64, path: &Path) -> io::Result<Arc<File>> {
        let id = (self.0, id).into();
        let open = || {
            File::open(path)
                .map(Arc::new)
                .inspect(|file| self.1.insert_for_table(id, file.clone()))
        };
        self.1.access_for_table(&id).map_or_else(open, Ok)
    }

    pub fn blobs(&self, id: u64, path: &Path) -> io::Result<Arc<File>> {
        let id = (self.0, id).into();
        let open = || {
            File::open(path)
                .map(Arc::new)
                .inspect(|file| self.1.insert_for_blob_file(id, file.clone()))
        };
        self.1.access_for_blob_file(&id).map_or_else(open, Ok)
    }
}

impl Version {
    /// Pins the current files of `tree`, and loads filters and indexes of up to `resident_bytes`. Reuses those of `previous`.
    pub(in crate::state) fn pin(
        tree: &AnyTree,
        previous: Option<&Version>,
        resident_bytes: u64,
    ) -> lsm_tree::Result<Version> {
        let mut version = Version::pin_unread(tree, previous)?;
        version.load_resident(resident_bytes)?;
        version.marker = version
            .entry(&FORMAT_KEY, 0)?
            .ok_or_else(|| corrupt("it has no format marker"))?
            .value;
        version.base_size = version
            .entry(&FORMAT_KEY, super::policy::BASE)?
            .and_then(|it| Tally::of(&it.value).live());
        Ok(version)
    }

    /// Like [`Version::pin`], but reads no block, not even that of the format marker.
    pub(super) fn pin_unread(tree: &AnyTree, previous: Option<&Version>) -> lsm_tree::Result<Version> {
        let (current, mut metadata) = loop {
            let (current, (number, files)) = (tree.current_version(), manifest::of(tree)?);
            if number == current.id() {
                break (current, files.to_vec());
            }
            if tree.current_version().id() == current.id() {
                return Err(io::Error::other("the manifest on disk is not the one that was last committed").into());
            }
        };
        if let AnyTree::Standard(_) = tree {
            metadata.push(StateFile::in_memory(UNSEPARATED.to_owned(), STATE.prefix().to_vec()));
        }
        let known: BTreeMap<_, _> = previous
            .into_iter()
            .flat_map(Version::tables)
            .map(|it| (it.table.id(), it))
            .collect();
        let file = |table: &lsm_tree::Table| {
            known
                .get(&table.id())
                .map_or_else(|| TableFile::new(table), |it| Ok((*it).clone()))
        };
        let levels = current
            .iter_levels()
            .map(|level| level.iter().map(|run| run.iter().map(file).collect()).collect());
        let levels: Vec<Vec<Run>> = levels.collect::<lsm_tree::Result<_>>()?;
        let mut blobs = BTreeMap::new();
        for file in current.blob_files.iter() {
            blobs.insert(file.id(), Blobs::new(file, previous, current.gc_stats())?);
        }
        let config = tree.tree_config();
        let descriptors = config
            .descriptor_table
            .clone()
            .ok_or_else(|| io::Error::other("the tree has no file cache"))?;
        let mut version = Version {
            directory: config.path.clone(),
            levels,
            blobs,
            descriptors: Descriptors(tree.id(), descriptors),
            metadata,
            marker: Slice::empty(),
            base_size: None,
            lock: previous.and_then(|previous| previous.lock.clone()),
        };
        version.count_references()?;
        Ok(version)
    }

    fn count_references(&mut self) -> io::Result<()> {
        if self.levels.len() != super::policy::BASE + 1 {
            return Err(corrupt("it has an unexpected number of levels"));
        }
        for (level, runs) in self.levels.iter().enumerate() {
            for (id, bytes) in runs.iter().flatten().flat_map(|file| &*file.references) {
                let blobs = self
                    .blobs
                    .get_mut(id)
                    .ok_or_else(|| corrupt(format!("the blob file {id} is missing")))?;
                (blobs.referenced_bytes, blobs.level) = (blobs.referenced_bytes.saturating_add(*bytes), level);
            }
        }
        Ok(())
    }

    /// Gives the memory to filters first, newest first, because a read checks the filter of every run but only one index.
    fn load_resident(&mut self, mut budget: u64) -> lsm_tree::Result<()> {
        for load in [TableFile::load_filter, TableFile::load_index] {
            for file in self.levels.iter_mut().flatten().flatten() {
                load(file, &self.descriptors, &mut budget)?;
            }
        }
        Ok(())
    }

    pub(super) fn check_format(&self) -> Result<(), Error> {
        Ok(STATE.check(&self.marker, &self.directory)?)
    }

    pub(super) fn tally(&self) -> Tally {
        Tally::of(&self.marker)
    }

    /// Returns the size of the rows, unless they have not been counted yet.
    pub(crate) fn live(&self) -> Option<Size> {
        self.tally().live()
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = &TableFile> {
        self.levels.iter().flatten().flatten()
    }

    /// Returns the blob files that a table points into. The next merge deletes the others.
    pub(super) fn referenced_blobs(&self) -> impl Iterator<Item = &Blobs> {
        self.blobs.values().filter(|blobs| blobs.referenced_bytes > 0)
    }

    pub(super) fn stored_bytes(&self) -> u64 {
        self.tables()
            .map(|file| file.stat.len())
            .chain(self.blobs.values().map(|blobs| blobs.stat.len()))
            .sum()
    }

    /// Returns all files, with the hashes that the library computed while it wrote them.
    pub(in crate::state) fn file_list(&self) -> Vec<(StateFile, Origin)> {
        let tables = self
            .tables()
            .map(|it| (TABLES_FOLDER, it.table.id(), it.stat.len(), it.table.checksum()));
        let blobs = self
            .blobs
            .iter()
            .map(|(id, it)| (BLOBS_FOLDER, *id, it.stat.len(), it.file.checksum()));
        let files = tables.chain(blobs).map(|(folder, id, bytes, hash)| {
            let name = format!("{folder}/{id}");
            let origin = Origin::Link(self.directory.join(&name));
            (
                StateFile {
                    name,
                    bytes,
                    hash: hash.into_u128(),
                },
                origin,
            )
        });
        files.chain(self.metadata.iter().cloned()).collect()
    }
}
