use std::path::{Path, PathBuf};
use std::{fmt, io};

/// A directory entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// Path of the entry, including the directory.
    pub path: PathBuf,
    /// Whether the entry is a directory.
    pub is_dir: bool,
}

/// The cause of an error of the kind `InvalidData`: the device cannot read the data at or shortly after this byte.
#[derive(Debug)]
pub(crate) struct Unreadable(pub u64);

impl fmt::Display for Unreadable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "a block at or after byte {} is unreadable (EIO)", self.0)
    }
}

impl std::error::Error for Unreadable {}

/// Returns whether a read of a file from [`Disk::open_uncached`] has found a lost block.
#[must_use]
pub fn is_unreadable(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<Unreadable>())
}

/// Returns whether an error is `EIO` or an equivalent. That alone does not distinguish a lost block from an outage of the device.
#[must_use]
pub fn is_device_error(error: &io::Error) -> bool {
    use rustix::io::Errno;
    // Direct I/O reports a medium error as `ENODATA`, and a failed integrity check as `EILSEQ`.
    matches!(
        Errno::from_io_error(error),
        Some(Errno::IO | Errno::NODATA | Errno::ILSEQ)
    )
}

/// An open file. All methods block. Offsets are in bytes from the start of the file.
pub trait File: Send + Sync {
    /// Reads into `buffer` from `offset`, and returns the number of bytes read. The read is short only at the end of
    /// the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Reads `bytes` bytes from `offset` into a new vector. The read is short only at the end of the file.
    /// Implementations can override this to avoid zeroing the buffer.
    fn read_vec_at(&self, bytes: usize, offset: u64) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; bytes];
        let read = self.read_at(&mut buffer, offset)?;
        buffer.truncate(read);
        Ok(buffer)
    }
    /// Writes all of `bytes` at `offset`.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Blocks until the file's contents, and any increase in its length, are durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, bytes: u64) -> io::Result<()>;
    /// Returns the length of the file in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Advises the OS that the file is unlikely to be read soon, so that it can drop the file from the page cache. This
    /// is only a hint: unsynced data is retained, and the file remains readable.
    fn forget_copy(&self) {}
    /// Returns whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// A guard that gives one process exclusive use of a directory. Dropping it releases the lock.
pub trait FileLock: Send + Sync {}

/// Access to the file system. New files and directories are accessible only to the user that runs the process. All
/// methods block.
pub trait Disk: Send + Sync {
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Opens an existing file for reads from the device, which bypass the page cache. A block that repeatedly fails while the
    /// device responds gives an error for which [`is_unreadable`] holds.
    fn open_uncached(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open(path)
    }
    /// Returns whether [`Disk::open_uncached`] differs from [`Disk::open`].
    fn can_bypass_cache(&self) -> bool {
        false
    }
    /// Creates a file for reading and writing, and fails if it exists. The creation is durable after [`Disk::sync_dir`]
    /// on its directory.
    fn create_new(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Creates a directory and any missing parents.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Atomically renames `from` to `to`, replacing any existing file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and all of its contents.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Returns the entries of a directory, sorted by path.
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>>;
    /// Returns whether `path` exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Blocks until creations, renames and removals in the directory are durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns the available space, in bytes, on the file system that contains `path`.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;
    /// Like [`Disk::free_bytes`], but lower if the file system can create only a few more files.
    fn usable_bytes(&self, path: &Path) -> io::Result<u64> {
        self.free_bytes(path)
    }
    /// Returns whether `path` is inaccessible to other users.
    fn is_private(&self, _path: &Path) -> io::Result<bool> {
        Ok(true)
    }
    /// Recursively removes other users' permissions from `path`. Does not follow symbolic links.
    fn make_private(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Locks the file at `path`, creating it if necessary. Fails with `WouldBlock` if another process holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>>;
}

impl dyn Disk {
    /// Reads an entire file of at most `bytes_max` bytes.
    ///
    /// # Errors
    /// Returns any I/O error, or `InvalidData` if the file is larger than `bytes_max`.
    pub fn read_whole(&self, path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
        let file = self.open(path)?;
        let bytes = usize::try_from(file.len()?).unwrap_or(usize::MAX);
        if bytes > bytes_max {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "{} has {bytes} bytes, which exceeds the limit of {bytes_max}",
                    path.display()
                ),
            ));
        }
        let mut buffer = vec![0; bytes];
        let read = file.read_at(&mut buffer, 0)?;
        buffer.truncate(read);
        Ok(buffer)
    }

    /// Writes a small file atomically and durably. After a crash, the file has either its old or its new contents.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn write_whole(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let temporary = path.with_extension("new");
        if self.exists(&temporary)? {
            self.remove_file(&temporary)?;
        }
        let file = self.create_new(&temporary)?;
        file.write_all_at(bytes, 0)?;
        file.sync_data()?;
        self.rename(&temporary, path)?;
        match path.parent() {
            Some(parent) => self.sync_dir(parent),
            None => Ok(()),
        }
    }
}
