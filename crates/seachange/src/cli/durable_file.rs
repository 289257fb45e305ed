//! Makes files that the CLI writes durable before a command reports success.

use std::fs::{File, Metadata};
use std::io::{self, Seek};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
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
    /// Starts a file with the permissions and, if possible, the owner of the one that it replaces. A symbolic link stays, and its
    /// target is replaced.
    ///
    /// # Errors
    /// The file's directory is not writable.
    pub fn create(path: &Path) -> io::Result<Replacement> {
        let Some(target) = replaceable_target(path)? else {
            // The descriptor of a redirected stream can already have contents.
            let file = File::options().append(path.is_file()).write(true).open(path)?;
            return Ok(Replacement {
                file,
                path: path.to_owned(),
                partial: None,
            });
        };
        let existing = target.metadata().ok();
        // A new file gets the usual permissions. Any other is private until it has those of the existing file.
        let mode = if existing.is_some() { 0o600 } else { 0o666 };
        let create = |partial: &Path| {
            File::options()
                .read(true)
                .write(true)
                .create_new(true)
                .mode(mode)
                .open(partial)
        };
        let mut names = tempfile::Builder::new();
        names.prefix("seachange-").suffix(".partial");
        let partial = match names.make_in(target.parent().unwrap_or(&target), create) {
            // A writable file can be in a directory that is not writable.
            Err(error) if forbids_rename(&error) && File::options().write(true).open(&target).is_ok() => {
                names.tempfile()?
            }
            created => {
                let partial = created?;
                if let Some(existing) = existing {
                    // Only a privileged user may give a file away, but every member of a group may assign that group.
                    let _ = fchown(partial.as_file(), None, Some(existing.gid()));
                    let _ = fchown(partial.as_file(), Some(existing.uid()), None);
                    partial.as_file().set_permissions(existing.permissions())?;
                }
                partial
            }
        };
        let (file, partial) = partial.into_parts();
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

    /// Gives the file its name, and makes it durable. If the existing file cannot be replaced, it is overwritten instead.
    ///
    /// # Errors
    /// The disk failed.
    pub fn complete(mut self) -> io::Result<()> {
        if let Some(partial) = self.partial {
            self.file.sync_all()?;
            match partial.persist(&self.path) {
                Err(failed) if forbids_rename(&failed.error) => {
                    self.file = overwrite(&self.path, self.file, failed.path)?;
                }
                renamed => renamed?,
            }
        }
        sync(&self.file, &self.path)
    }
}

/// Copies the temporary file `partial` over `path`. If that destroys the previous contents and fails, the temporary file is kept.
fn overwrite(path: &Path, mut source: File, partial: TempPath) -> io::Result<File> {
    source.rewind()?;
    let mut target = File::options().write(true).truncate(true).open(path)?;
    let Err(error) = io::copy(&mut source, &mut target).and_then(|_| target.sync_all()) else {
        return Ok(target);
    };
    let message = format!("{error}. The complete output is in {}", partial.keep()?.display());
    Err(io::Error::new(error.kind(), message))
}

/// Returns whether a file may still be writable in place, as in a sticky or read-only directory, or as a bind mount.
fn forbids_rename(error: &io::Error) -> bool {
    use io::ErrorKind::{CrossesDevices, PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    [CrossesDevices, PermissionDenied, ReadOnlyFilesystem, ResourceBusy].contains(&error.kind())
}

/// Returns whether a path such as `/dev/stdout` leads to the descriptor of the standard output.
#[must_use]
pub fn is_standard_output(path: &Path) -> bool {
    let id = |metadata: io::Result<Metadata>| metadata.map(|it| (it.dev(), it.ino())).ok();
    let own = id(io::stdout()
        .as_fd()
        .try_clone_to_owned()
        .and_then(|it| File::from(it).metadata()));
    own.is_some() && own == id(path.metadata()) && matches!(replaceable_target(path), Ok(None))
}

/// Follows symbolic links. Returns `None` for a pipe, a device or an open descriptor such as `/dev/stdout`.
fn replaceable_target(path: &Path) -> io::Result<Option<PathBuf>> {
    match path.metadata() {
        Ok(existing) if !existing.is_file() => return Ok(None),
        // The kernel can refuse to follow a link that it lets us read (`fs.protected_symlinks`).
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(_) | Err(_) => {}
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
        (&unnamed).write_all(b"earlier ").unwrap();
        replace(&link, |mut file| file.write_all(b"rows")).unwrap();
        (&unnamed).rewind().unwrap();
        assert_eq!(io::read_to_string(unnamed).unwrap(), "earlier rows");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn failed_overwrite_keeps_the_output() {
        let directory = tempfile::tempdir().unwrap();
        let (mut file, partial) = tempfile::NamedTempFile::new_in(&directory).unwrap().into_parts();
        file.write_all(b"rows").unwrap();
        let kept = partial.to_path_buf();
        let error = overwrite(Path::new("/dev/full"), file, partial).unwrap_err();
        assert!(error.to_string().contains(kept.to_str().unwrap()), "{error}");
        assert_eq!(std::fs::read(kept).unwrap(), b"rows");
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
