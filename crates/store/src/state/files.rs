//! The immutable files of a tree, of which snapshots consist. Like the engine, this module uses the real file system.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use environment::real::RealDisk;
use lsm_tree::file::{BLOBS_FOLDER, CURRENT_VERSION_FILE, TABLES_FOLDER};
use machine::record;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use super::damage::corrupt;
use crate::durable;
use crate::limits::BACKGROUND_SYNC_BYTES;

/// The subdirectories of a tree.
pub const DIRECTORIES: [&str; 2] = [TABLES_FOLDER, BLOBS_FOLDER];
/// The file that marks a tree without key-value separation. The type of a tree cannot change.
pub(super) const UNSEPARATED: &str = "unseparated";
/// The size of one read. It fits in the processor's cache.
const READ_BYTES: usize = 256 << 10;
/// The size of one read from the device, which has no readahead.
const UNCACHED_READ_BYTES: usize = 1 << 20;

/// One file of a tree. Names recur on other nodes and after a restart, so only the size and the hash identify its contents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateFile {
    /// The path within the tree's directory.
    pub name: String,
    pub bytes: u64,
    /// The 128-bit XXH3 hash of the contents.
    pub hash: u128,
}
record!(StateFile { name, bytes, hash });

/// The origin of a file in a new directory.
#[derive(Debug, Clone)]
pub enum Origin {
    /// A file to share through a hard link. It is copied if the file system cannot link it.
    Link(PathBuf),
    Copy(PathBuf),
    Memory(Bytes),
}

impl StateFile {
    pub(super) fn in_memory(name: String, contents: Vec<u8>) -> (StateFile, Origin) {
        let (bytes, hash) = (contents.len() as u64, xxh3_128(&contents));
        (StateFile { name, bytes, hash }, Origin::Memory(contents.into()))
    }

    /// Returns the identity of the contents.
    #[must_use]
    pub fn contents(&self) -> (u64, u128) {
        (self.bytes, self.hash)
    }

    /// Returns whether the name is one that a tree uses, and therefore safe in a path.
    #[must_use]
    pub fn has_valid_name(&self) -> bool {
        let is_number = |text: &str| text.parse::<u64>().is_ok_and(|number| number.to_string() == text);
        match self.name.split_once('/') {
            Some((directory, number)) => DIRECTORIES.contains(&directory) && is_number(number),
            None => {
                [CURRENT_VERSION_FILE, UNSEPARATED].contains(&&*self.name)
                    || self.name.strip_prefix('v').is_some_and(is_number)
            }
        }
    }

    /// Reads the file at `path` from the device, and compares it with the size and the hash.
    ///
    /// # Errors
    /// Returns `InvalidData` for a mismatch or a lost block, or any I/O error. The message includes the path.
    pub fn verify(&self, path: &Path) -> io::Result<()> {
        if hash(path).map_err(at(path))? == self.contents() {
            return Ok(());
        }
        Err(corrupt(format!("{} does not match its checksum", path.display())))
    }
}

pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Reads a file from the device, and returns its size and its hash.
pub(super) fn hash(path: &Path) -> io::Result<(u64, u128)> {
    let (file, mut hasher) = (environment::Disk::open_uncached(&RealDisk, path)?, Xxh3Default::new());
    let (mut buffer, mut bytes) = (vec![0; UNCACHED_READ_BYTES], 0);
    while let read @ 1.. = file.read_at(&mut buffer, bytes)? {
        hasher.update(&buffer[..read]);
        bytes += read as u64;
    }
    Ok((bytes, hasher.digest128()))
}

/// Returns an error that counts as damage if a file has a lost block.
pub(crate) fn lost_block(path: &Path) -> Option<io::Error> {
    hash(path).err().filter(environment::is_unreadable).map(at(path))
}

/// Like [`lost_block`], for all files of a tree.
pub(super) fn lost_block_in(directory: &Path) -> Option<io::Error> {
    let listings = DIRECTORIES.iter().flat_map(|name| fs::read_dir(directory.join(name)));
    listings.flatten().flatten().find_map(|entry| lost_block(&entry.path()))
}

/// Durably creates the directory of a tree from `files`, in place of any existing one. Linked files must already be synced.
///
/// # Errors
/// Returns any I/O error.
pub fn assemble(directory: &Path, files: &[(StateFile, Origin)]) -> io::Result<()> {
    if directory.try_exists()? {
        fs::remove_dir_all(directory)?;
    }
    for name in DIRECTORIES {
        environment::Disk::create_dir_all(&RealDisk, &directory.join(name))?;
    }
    for (file, origin) in files {
        let path = directory.join(&file.name);
        match origin {
            Origin::Link(from) => link(from, &path).map_err(at(from))?,
            Origin::Copy(from) => copy(File::open(from).map_err(at(from))?, &path)?,
            Origin::Memory(contents) => copy(&contents[..], &path)?,
        }
    }
    durable::sync_tree(&RealDisk, directory)?;
    durable::sync_parent(&RealDisk, directory)
}

/// Creates a hard link, or a synced copy if the file system cannot link the file.
///
/// # Errors
/// Returns any I/O error.
pub fn link(from: &Path, to: &Path) -> io::Result<()> {
    if try_link(from, to)? {
        return Ok(());
    }
    copy(File::open(from)?, to)
}

/// Creates a hard link. Returns false if the file system cannot link the file.
///
/// # Errors
/// Returns any other I/O error.
pub fn try_link(from: &Path, to: &Path) -> io::Result<bool> {
    // Linux reports a file system without hard links as EPERM.
    let unsupported = [
        ErrorKind::CrossesDevices,
        ErrorKind::Unsupported,
        ErrorKind::PermissionDenied,
    ];
    match fs::hard_link(from, to) {
        Err(error) if unsupported.contains(&error.kind()) => Ok(false),
        linked => linked.map(|()| true),
    }
}

/// Copies through a buffer, because `copy_file_range` can share the blocks on disk.
fn copy(mut from: impl Read, to: &Path) -> io::Result<()> {
    let (mut file, mut buffer, mut unsynced) = (File::create_new(to)?, vec![0; READ_BYTES], 0);
    while let read @ 1.. = from.read(&mut buffer)? {
        file.write_all(&buffer[..read])?;
        unsynced += read as u64;
        if unsynced >= BACKGROUND_SYNC_BYTES {
            unsynced = 0;
            file.sync_data()?;
        }
    }
    file.sync_data()
}

/// Returns the device and the inode of a file, which its hard links share.
#[must_use]
pub fn identity(path: &Path) -> Option<(u64, u64)> {
    use std::os::unix::fs::MetadataExt;
    fs::metadata(path).ok().map(|found| (found.dev(), found.ino()))
}

/// Returns the disk space that the files below `directories` use. A linked file counts once, and an unreadable one not at all.
#[must_use]
pub fn disk_usage(directories: &[PathBuf]) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let (mut pending, mut files) = (directories.to_vec(), std::collections::BTreeMap::new());
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(found) if found.is_dir() => pending.push(entry.path()),
                Ok(found) => drop(files.insert((found.dev(), found.ino()), found.len().min(found.blocks() * 512))),
                Err(_) => {}
            }
        }
    }
    files.values().sum()
}
