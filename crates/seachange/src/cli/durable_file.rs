//! Makes files that the CLI writes durable before a command reports success.

use std::fs::File;
use std::io;
use std::path::Path;

use environment::real::RealDisk;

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

/// Creates or replaces the file at `path` atomically, and keeps its permissions. Writes directly to a pipe or a device.
///
/// # Errors
/// `write` or the disk failed, or the file's directory is not writable.
pub fn replace(path: &Path, write: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    let existing = path.metadata().ok();
    if existing.as_ref().is_some_and(|existing| !existing.is_file()) {
        return write(&File::create(path)?);
    }
    // Replace the target of a symbolic link, and not the link.
    let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
    // Unlike the default for temporary files, this creates the file with the usual permissions.
    let create = |partial: &Path| File::options().write(true).create_new(true).open(partial);
    let partial = tempfile::Builder::new().make_in(path.parent().unwrap_or(&path), create)?;
    if let Some(existing) = existing {
        partial.as_file().set_permissions(existing.permissions())?;
    }
    write(partial.as_file())?;
    partial.as_file().sync_all()?;
    sync(&partial.persist(&path)?, &path)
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
