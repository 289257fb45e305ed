use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::Disk;
use machine::Index;

use super::{Error, Header, Reader};
use crate::durable;
use crate::format::file_number;

/// The name of the snapshot file in a bundle.
pub const SNAPSHOT_FILE: &str = "snapshot";
/// The name of a bundle's directory of stream segments. It has one subdirectory per stream.
pub const STREAMS_DIRECTORY: &str = "streams";

/// The snapshots of one node.
#[derive(Clone)]
pub struct Snapshots {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
}

impl Snapshots {
    /// Opens or creates the snapshot directory, and deletes any partially written snapshots.
    ///
    /// # Errors
    /// Returns [`Error::Disk`] on an I/O error.
    pub fn open(disk: Arc<dyn Disk>, directory: &Path) -> Result<Snapshots, Error> {
        disk.create_dir_all(directory).map_err(Error::disk(directory))?;
        for entry in disk.list(directory).map_err(Error::disk(directory))? {
            if entry.path.extension().is_some_and(|extension| extension == "new") {
                disk.remove_file(&entry.path).map_err(Error::disk(&entry.path))?;
            }
        }
        // The previous process may have renamed a snapshot without syncing, and purging the log relies on the snapshot
        // being durable.
        disk.sync_dir(directory).map_err(Error::disk(directory))?;
        durable::sync_parent(&*disk, directory).map_err(Error::disk(directory))?;
        Ok(Snapshots {
            disk,
            directory: directory.to_owned(),
        })
    }

    /// Returns the path of the snapshot at `index`.
    #[must_use]
    pub fn path(&self, index: Index) -> PathBuf {
        self.directory.join(format!("{:020}.snapshot", index.0))
    }

    /// Returns the temporary path to which the snapshot at `index` is written.
    #[must_use]
    pub fn path_unfinished(&self, index: Index) -> PathBuf {
        self.path(index).with_extension("new")
    }

    /// Returns the indexes of all snapshots, oldest first.
    ///
    /// # Errors
    /// Returns [`Error::Disk`] on an I/O error.
    pub fn list(&self) -> Result<Vec<Index>, Error> {
        let entries = self.disk.list(&self.directory).map_err(Error::disk(&self.directory))?;
        let numbers = entries.iter().filter_map(|entry| file_number(&entry.path, ".snapshot"));
        Ok(numbers.map(Index).collect())
    }

    /// Durably renames a completely written snapshot to its final path.
    ///
    /// # Errors
    /// Returns [`Error::Disk`] on an I/O error.
    pub fn finish(&self, index: Index) -> Result<(), Error> {
        self.adopt(&self.path_unfinished(index), index)
    }

    /// Durably moves a snapshot from another path on the same file system into this directory.
    ///
    /// # Errors
    /// Returns [`Error::Disk`] on an I/O error.
    pub fn adopt(&self, from: &Path, index: Index) -> Result<(), Error> {
        if from.parent() != Some(&self.directory)
            && let Some(files) = Reader::open(&*self.disk, from)?.files()
        {
            let target = files.directory(&self.path(index));
            // A directory with the same name has the same files, which may be damaged.
            if self.disk.exists(&target).map_err(Error::disk(&target))? {
                self.disk.remove_dir_all(&target).map_err(Error::disk(&target))?;
            }
            let moved = self.disk.rename(&files.directory(from), &target);
            moved
                .and_then(|()| self.disk.sync_dir(&self.directory))
                .map_err(Error::disk(&target))?;
        }
        self.disk.rename(from, &self.path(index)).map_err(Error::disk(from))?;
        self.disk
            .sync_dir(&self.directory)
            .map_err(Error::disk(&self.directory))
    }

    /// Deletes the directories of files, except for those in `needed`.
    ///
    /// # Errors
    /// Returns [`Error::Disk`] on an I/O error.
    pub fn remove_files_except(&self, needed: &[PathBuf]) -> Result<(), Error> {
        for entry in self.disk.list(&self.directory).map_err(Error::disk(&self.directory))? {
            let name = entry.path.file_name().unwrap_or_default().to_string_lossy();
            if entry.is_dir && name.starts_with(super::files::DIRECTORY_PREFIX) && !needed.contains(&entry.path) {
                self.disk
                    .remove_dir_all(&entry.path)
                    .map_err(Error::disk(&entry.path))?;
            }
        }
        Ok(())
    }

    /// Removes a snapshot, but not its directory of files.
    ///
    /// # Errors
    /// Returns [`Error::Disk`] on an I/O error.
    pub fn remove(&self, index: Index) -> Result<(), Error> {
        let path = self.path(index);
        let removed = self.disk.remove_file(&path);
        let removed = removed.or_else(|error| match error.kind() {
            ErrorKind::IsADirectory => self.disk.remove_dir_all(&path),
            _ => Err(error),
        });
        removed.map_err(Error::disk(&path))?;
        self.disk
            .sync_dir(&self.directory)
            .map_err(Error::disk(&self.directory))
    }

    /// Returns the header of the newest snapshot whose header is readable, and the errors of any newer snapshots.
    ///
    /// # Errors
    /// Returns [`Error::Disk`] on an I/O error.
    pub fn newest(&self) -> Result<(Option<Header>, Vec<Error>), Error> {
        let mut errors = Vec::new();
        for index in self.list()?.into_iter().rev() {
            match Reader::open(&*self.disk, &self.path(index)) {
                Ok(reader) => return Ok((Some(reader.header().clone()), errors)),
                Err(error @ Error::Disk { .. }) => return Err(error),
                Err(error) => errors.push(error),
            }
        }
        Ok((None, errors))
    }

    /// Reads and verifies a whole snapshot.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn check(&self, index: Index) -> Result<(), Error> {
        Reader::open_uncached(&*self.disk, &self.path(index))?
            .rows(|_, _, _| Ok::<(), Error>(()))
            .map(drop)
    }
}
