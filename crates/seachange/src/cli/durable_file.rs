//! Makes files that the CLI writes durable before a command reports success.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use environment::real::RealDisk;
use tempfile::TempPath;

/// The number of symbolic links that Linux follows in one path.
const LINKS_MAX: usize = 40;

/// Syncs `file`, which is open at `path`, and its ancestor directories. Does nothing for a pipe or a terminal.
///
/// # Errors
/// The disk failed.
pub fn sync(file: &File, path: &Path) -> io::Result<()> {
    if !file.metadata()?.is_file() {
        return Ok(());
    }
    file.sync_all()?;
    store::durable::sync_ancestors(&RealDisk, path)
}

/// Creates or replaces the file at `path` through a [`Replacement`].
///
/// # Errors
/// `write` or the disk failed, or the file's directory is not writable.
pub fn replace(path: &Path, write: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    let replacement = Replacement::create(path)?;
    write(replacement.file())?;
    replacement.complete()
}

/// An output file that gets its name only when it is complete, so that a failed command leaves an existing file unchanged.
#[derive(Debug)]
pub struct Replacement {
    file: File,
    path: PathBuf,
    /// The temporary name, or `None` if the file is written in place.
    partial: Option<TempPath>,
}

impl Replacement {
    /// Starts a file with the permissions of the one that it replaces. A symbolic link stays, and its target is replaced.
    ///
    /// # Errors
    /// The file's directory is not writable.
    pub fn create(path: &Path) -> io::Result<Replacement> {
        let in_place = || {
            let (file, path) = (File::create(path)?, path.to_owned());
            Ok(Replacement {
                file,
                path,
                partial: None,
            })
        };
        let Some(target) = replaceable_target(path)? else {
            return in_place();
        };
        // Unlike the default for temporary files, this creates the file with the usual permissions.
        let create = |partial: &Path| File::options().write(true).create_new(true).open(partial);
        let mut names = tempfile::Builder::new();
        let partial = names.prefix("seachange-").suffix(".partial");
        let (file, partial) = match partial.make_in(target.parent().unwrap_or(&target), create) {
            // A link can lead to a writable file in a directory that is not writable.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && path.is_symlink() => return in_place(),
            created => created?.into_parts(),
        };
        if let Ok(existing) = target.metadata() {
            file.set_permissions(existing.permissions())?;
        }
        Ok(Replacement {
            file,
            path: target,
            partial: Some(partial),
        })
    }

    /// Returns the file to write.
    #[must_use]
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Returns whether dropping this value deletes a temporary file.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        self.partial.is_some()
    }

    /// Gives the file its name, and makes it durable.
    ///
    /// # Errors
    /// The disk failed.
    pub fn complete(self) -> io::Result<()> {
        if let Some(partial) = self.partial {
            self.file.sync_all()?;
            partial.persist(&self.path)?;
        }
        sync(&self.file, &self.path)
    }
}

/// Follows symbolic links. Returns `None` for a pipe, a device or an open descriptor such as `/dev/stdout`.
fn replaceable_target(path: &Path) -> io::Result<Option<PathBuf>> {
    if path.metadata().is_ok_and(|existing| !existing.is_file()) {
        return Ok(None);
    }
    let mut path = std::path::absolute(path)?;
    for _ in 0..LINKS_MAX {
        let (Ok(link), Some(directory)) = (path.read_link(), path.parent()) else {
            return Ok(Some(path));
        };
        let directory = directory.canonicalize()?;
        if directory.starts_with("/proc") {
            break;
        }
        path = directory.join(link);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn devices_are_not_synced() {
        let path = Path::new("/dev/null");
        let device = File::options().write(true).open(path).unwrap();
        assert!(device.sync_all().is_err());
        assert!(sync(&device, path).is_ok());
    }

    #[test]
    fn link_target_is_replaced_atomically() {
        let directory = tempfile::tempdir().unwrap();
        let [link, target] = ["link", "target"].map(|name| directory.path().join(name));
        std::os::unix::fs::symlink("target", &link).unwrap();
        let [first, second] = ["first", "second"].map(|text| {
            let replacement = Replacement::create(&link).unwrap();
            replacement.file().write_all(text.as_bytes()).unwrap();
            replacement
        });
        assert!(!target.exists());
        first.complete().unwrap();
        drop(second);
        assert_eq!(std::fs::read_to_string(&target).unwrap(), "first");
        assert!(link.is_symlink());
        assert_eq!(directory.path().read_dir().unwrap().count(), 2);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn descriptor_is_written_in_place() {
        use std::os::fd::AsRawFd;
        let (directory, unnamed) = (tempfile::tempdir().unwrap(), tempfile::tempfile().unwrap());
        let link = directory.path().join("stdout");
        std::os::unix::fs::symlink(format!("/proc/self/fd/{}", unnamed.as_raw_fd()), &link).unwrap();
        replace(&link, |mut file| file.write_all(b"rows")).unwrap();
        assert_eq!(io::read_to_string(unnamed).unwrap(), "rows");
    }

    #[test]
    fn failed_replacement_keeps_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("export");
        for text in ["first", "second"] {
            replace(&path, |mut file| file.write_all(text.as_bytes())).unwrap();
        }
        let failed = replace(&path, |mut file| {
            file.write_all(b"partial")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert!(failed.is_err());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "second");
        assert_eq!(directory.path().read_dir().unwrap().count(), 1);
    }
}
