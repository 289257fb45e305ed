//! Integrity checks of fjall's table files and blob files, which are immutable once written. fjall caches what it
//! reads, so corruption could go unnoticed until a restart unless the files are reread.

use std::collections::BTreeMap;

use std::io;
use std::path::{Path, PathBuf};

use crate::state::Error;
use crate::state::damage::of_io;
use crate::state::files::{DIRECTORIES, at, hash};

/// The size and hash of each file when it was last read.
#[derive(Default)]
pub(super) struct KnownFiles(BTreeMap<PathBuf, (u64, u128)>);

impl KnownFiles {
    /// Rereads all files and compares them with the previous check. New files are only recorded.
    pub(super) fn check(&mut self, directory: &Path) -> Result<(), Error> {
        let store = |path: &Path, error: &io::Error| Error::Store {
            directory: directory.to_owned(),
            detail: format!("{}: {error}", path.display()),
        };
        let mut files = Vec::new();
        list(directory, false, &mut files).map_err(|error| store(directory, &error))?;
        let mut now = BTreeMap::new();
        for path in files {
            let (bytes, sum) = match hash(&path) {
                Ok(read) => read,
                // Compaction has deleted the file since it was listed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) if environment::is_unreadable(&error) => return Err(of_io(directory, &at(&path)(error))),
                Err(error) => return Err(store(&path, &error)),
            };
            // A file that has grown was still being written during the previous check.
            let has_changed = |before: &(u64, u128)| bytes <= before.0 && (bytes, sum) != *before;
            if self.0.get(&path).is_some_and(has_changed) {
                return Err(Error::Damaged {
                    directory: directory.to_owned(),
                    detail: format!("the immutable file {} has changed", path.display()),
                });
            }
            now.insert(path, (bytes, sum));
        }
        self.0 = now;
        Ok(())
    }
}

fn list(directory: &Path, is_ours: bool, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            let is_ours = DIRECTORIES.iter().any(|name| entry.file_name() == *name);
            list(&entry.path(), is_ours, files)?;
        } else if is_ours {
            files.push(entry.path());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_is_accepted_but_modification_is_not() {
        let directory = tempfile::tempdir().unwrap();
        for name in DIRECTORIES {
            let files = directory.path().join(name);
            std::fs::create_dir(&files).unwrap();
            let write = |bytes: &[u8]| std::fs::write(files.join("0"), bytes).unwrap();
            let mut known = KnownFiles::default();
            for bytes in [&b""[..], b"some", b"some more", b"some more"] {
                write(bytes);
                known.check(directory.path()).unwrap();
            }
            for bytes in [&b"some mora"[..], b"some mor"] {
                write(bytes);
                assert!(known.check(directory.path()).is_err());
            }
            std::fs::remove_file(files.join("0")).unwrap();
        }
    }
}
