use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use super::uncached::UncachedFile;
use crate::{Disk, Entry, File, FileLock};

/// Permissions of a new file. Data directories, backups and recordings contain users' documents, so they are private.
const FILE_MODE: u32 = 0o600;
/// Permissions of a new directory.
const DIRECTORY_MODE: u32 = 0o700;
/// Permission bits for the group and other users.
const OTHERS: u32 = 0o077;
/// The number of free inodes below which each counts as 1 MiB of free space, so that the reserve covers inodes too.
const INODES_MIN: u64 = 256;

/// The operating system's file system.
pub struct RealDisk;

/// Sets the umask so that new files are inaccessible to other users, including files that are not created through
/// [`RealDisk`].
pub fn write_privately() {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(OTHERS));
}

struct RealFile(fs::File);

struct RealLock {
    _file: fs::File,
}

impl FileLock for RealLock {}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.0.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn read_vec_at(&self, bytes: usize, offset: u64) -> io::Result<Vec<u8>> {
        let mut buffer = Vec::with_capacity(bytes);
        while buffer.len() < bytes {
            let at = offset + buffer.len() as u64;
            match rustix::io::pread(&self.0, rustix::buffer::spare_capacity(&mut buffer), at) {
                Ok(0) => break,
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        // The allocation may be larger than requested.
        buffer.truncate(bytes);
        Ok(buffer)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.0.set_len(bytes)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    #[cfg(target_os = "linux")]
    fn forget_copy(&self) {
        // This is only a hint, so errors are ignored.
        let _ = rustix::fs::fadvise(&self.0, 0, None, rustix::fs::Advice::DontNeed);
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Box::new(RealFile(file)))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(UncachedFile::open(path)?))
    }

    fn can_bypass_cache(&self) -> bool {
        true
    }

    fn create_new(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(FILE_MODE)
            .open(path)?;
        Ok(Box::new(RealFile(file)))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            entries.push(Entry {
                path: entry.path(),
                is_dir: entry.file_type()?.is_dir(),
            });
        }
        entries.sort();
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path)?.sync_all()
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let space = rustix::fs::statvfs(path)?;
        Ok(space.f_bavail.saturating_mul(space.f_frsize))
    }

    fn usable_bytes(&self, path: &Path) -> io::Result<u64> {
        let space = rustix::fs::statvfs(path)?;
        let bytes = space.f_bavail.saturating_mul(space.f_frsize);
        // Some file systems report no free inodes because they have no limit.
        let is_exhausted = || {
            let probe = path.join("inode-probe");
            let created = fs::File::create(&probe).and_then(|_| fs::remove_file(&probe));
            created.is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
        };
        Ok(match space.f_favail {
            0 if space.f_files > 0 && is_exhausted() => 0,
            inodes @ 1..INODES_MIN => bytes.min(inodes << 20),
            _ => bytes,
        })
    }

    fn is_private(&self, path: &Path) -> io::Result<bool> {
        Ok(fs::metadata(path)?.permissions().mode() & OTHERS == 0)
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        let metadata = fs::symlink_metadata(path)?;
        if metadata.is_symlink() {
            return Ok(());
        }
        let mode = metadata.permissions().mode();
        if mode & OTHERS != 0 {
            fs::set_permissions(path, fs::Permissions::from_mode(mode & !OTHERS))?;
        }
        if metadata.is_dir() {
            for entry in fs::read_dir(path)? {
                self.make_private(&entry?.path())?;
            }
        }
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .mode(FILE_MODE)
            .truncate(false)
            .open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new(RealLock { _file: file })),
            Err(fs::TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_and_existing_files_are_made_private() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let mode = |name: &str| fs::metadata(at(name)).unwrap().permissions().mode() & 0o777;
        RealDisk.create_dir_all(&at("a/b")).unwrap();
        RealDisk.create_new(&at("a/b/file")).unwrap();
        drop(RealDisk.lock(&at("a/lock")).unwrap());
        (&RealDisk as &dyn Disk).write_whole(&at("a/whole"), b"x").unwrap();
        let modes = ["a", "a/b", "a/b/file", "a/lock", "a/whole"].map(mode);
        assert_eq!(modes, [0o700, 0o700, 0o600, 0o600, 0o600]);

        // Simulate permissions set by another program.
        let outside = at("outside");
        fs::write(&outside, b"x").unwrap();
        std::os::unix::fs::symlink(&outside, at("a/link")).unwrap();
        for (name, mode) in [("a", 0o755), ("a/b", 0o750), ("a/b/file", 0o664), ("outside", 0o644)] {
            fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).unwrap();
            assert!(!RealDisk.is_private(&at(name)).unwrap());
        }
        RealDisk.make_private(&at("a")).unwrap();
        assert_eq!(
            ["a", "a/b", "a/b/file", "outside"].map(mode),
            [0o700, 0o700, 0o600, 0o644]
        );
        assert!(RealDisk.is_private(&at("a")).unwrap());
    }

    #[test]
    fn read_vec_at_respects_length_and_eof() {
        let directory = tempfile::tempdir().unwrap();
        let file = RealDisk.create_new(&directory.path().join("file")).unwrap();
        file.write_all_at(b"0123456789", 0).unwrap();
        for (bytes, offset, expected) in [
            (4, 0, "0123"),
            (4, 8, "89"),
            (10, 0, "0123456789"),
            (4, 10, ""),
            (0, 3, ""),
        ] {
            let read = file.read_vec_at(bytes, offset).unwrap();
            assert_eq!(read, expected.as_bytes(), "{bytes} bytes at offset {offset}");
        }
    }
}
