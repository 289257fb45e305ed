//! The oracles' view of a disk.

use std::borrow::Cow;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::State;
use super::names::Inode;

/// The part of a disk that is certain to survive a power loss now.
pub struct Durable<'a>(pub(super) &'a State);

impl Durable<'_> {
    /// Returns a number that changes whenever durable log data may have been lost or replaced.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.0.epoch
    }

    /// Returns the number of syncs so far. Data becomes durable only when this or the epoch changes.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.0.syncs
    }

    /// Returns the files in a directory with their inode numbers, sorted by path.
    #[must_use]
    pub fn files(&self, directory: &Path) -> Vec<(PathBuf, u64)> {
        let names = &self.0.image.names;
        let entries = names.list(directory).into_iter().flatten();
        let files = entries.filter_map(|(path, inode)| match inode {
            Inode::File(file) if names.is_durable(path) => Some((path.clone(), *file)),
            Inode::File(_) | Inode::Directory => None,
        });
        files.collect()
    }

    /// Returns a number that changes whenever the result of [`Durable::files`] may have changed within an epoch.
    #[must_use]
    pub fn names_version(&self) -> u64 {
        self.0.names_version
    }

    /// Returns the durable bytes of a file in `range`. The result is shorter if the file ends within the range.
    #[must_use]
    pub fn read(&self, file: u64, range: Range<usize>) -> Cow<'_, [u8]> {
        let content = self.0.image.files.get(&file);
        content.map(|content| content.durable(range)).unwrap_or_default()
    }
}
