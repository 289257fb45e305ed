//! File snapshots. The snapshot file lists the storage engine's files, which are in a directory beside it.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use environment::Disk;
use machine::log::codec::Codec;
use machine::record;
use xxhash_rust::xxh3::xxh3_64;

use super::block::{self, Kind};
use super::{Error, Header};
use crate::format::FILE_SNAPSHOT;
use crate::state::files::{self, Origin, StateFile};
use crate::state::{self, DiskBackend};

/// The start of the name of a directory of files.
pub(super) const DIRECTORY_PREFIX: &str = "files-";

/// The files of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileList {
    /// The number in the directory's name. It lets a snapshot be replaced atomically by another at the same index.
    pub id: u64,
    /// Whether the files share no disk blocks with the state.
    pub is_copy: bool,
    pub files: Vec<StateFile>,
}
record!(FileList { id, is_copy, files });

impl FileList {
    /// Durably creates a file snapshot at `path`, except for that file's own directory entry. Blocks.
    ///
    /// # Errors
    /// See [`Error`]. The caller must delete the partial result.
    pub fn create(
        disk: &dyn Disk,
        path: &Path,
        header: &Header,
        sources: &[(StateFile, Origin)],
        is_copy: bool,
    ) -> Result<FileList, Error> {
        let files: Vec<StateFile> = sources.iter().map(|(file, _)| file.clone()).collect();
        let mut list = FileList {
            id: xxh3_64(&files.to_bytes()),
            is_copy,
            files,
        };
        if !list.is_valid() {
            return Err(Error::damaged(path, 0, "its list of files is invalid"));
        }
        while disk.exists(&list.directory(path)).map_err(Error::disk(path))? {
            list.id = list.id.wrapping_add(1);
        }
        files::assemble(&list.directory(path), sources).map_err(classify(path))?;
        let bytes = list.encode_snapshot(header);
        let file = disk.create_new(path).map_err(Error::disk(path))?;
        file.write_all_at(&bytes, 0)
            .and_then(|()| file.sync_data())
            .map_err(Error::disk(path))?;
        Ok(list)
    }

    /// Returns the contents of the snapshot file.
    #[must_use]
    pub fn encode_snapshot(&self, header: &Header) -> Vec<u8> {
        let mut bytes = FILE_SNAPSHOT.prefix().to_vec();
        block::put(Kind::Header, &header.to_bytes(), &mut bytes);
        block::put(Kind::Files, &self.to_bytes(), &mut bytes);
        bytes
    }

    /// Returns whether the names are distinct and safe in a path.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let mut names = BTreeSet::new();
        self.files
            .iter()
            .all(|file| file.has_valid_name() && names.insert(&file.name))
    }

    /// Returns the directory of the files, given the path of the snapshot file.
    #[must_use]
    pub fn directory(&self, snapshot: &Path) -> PathBuf {
        snapshot.with_file_name(format!("{DIRECTORY_PREFIX}{:016x}", self.id))
    }

    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).fold(0, u64::saturating_add)
    }

    /// Verifies the checksums of the files that `is_selected` accepts. Blocks.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn verify(&self, snapshot: &Path, mut is_selected: impl FnMut(&StateFile) -> bool) -> Result<(), Error> {
        let directory = self.directory(snapshot);
        for file in self.files.iter().filter(|file| is_selected(file)) {
            state::check_cancellation(&directory).map_err(classify_state(snapshot))?;
            file.verify(&directory.join(&file.name)).map_err(classify(snapshot))?;
        }
        Ok(())
    }

    /// Makes the files the store in the new directory `state`. `origin` links or copies them. Blocks.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn install(&self, snapshot: &Path, state: &Path, origin: fn(PathBuf) -> Origin) -> Result<(), Error> {
        let directory = self.directory(snapshot);
        let sources: Vec<_> = self
            .files
            .iter()
            .map(|file| (file.clone(), origin(directory.join(&file.name))))
            .collect();
        DiskBackend::adopt(state, &sources).map_err(classify(snapshot))
    }
}

fn classify(snapshot: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        if state::is_damage(error.kind()) {
            Error::damaged(snapshot, 0, error.to_string())
        } else {
            Error::disk(snapshot)(error)
        }
    }
}

/// Attributes an error of the storage engine to the snapshot instead of the node's state.
pub(super) fn classify_state(snapshot: &Path) -> impl Fn(state::Error) -> Error {
    move |error| match error {
        state::Error::Damaged { detail, .. } => Error::damaged(snapshot, 0, detail),
        state::Error::Store { detail, .. } => Error::disk(snapshot)(io::Error::other(detail)),
        state::Error::Format(error) => error.into(),
    }
}
