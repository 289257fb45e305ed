//! A store in a local or mounted directory. An object is written to a temporary file, flushed and renamed.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use environment::objects::{Download, ObjectError, ObjectStore, Operation, Upload};

use crate::error::interrupted;
use crate::key::{self, INCOMPLETE};
use crate::runtime::blocking;

const READ_BYTES: u64 = 1 << 20;
/// The time without a write after which a temporary file is assumed to belong to a process that crashed.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

pub(crate) struct Directory {
    root: PathBuf,
}

impl Directory {
    pub fn new(root: &Path) -> Directory {
        Directory { root: root.to_owned() }
    }

    fn path(&self, key: &str) -> Result<PathBuf, ObjectError> {
        Ok(self.root.join(key::check(key)?))
    }
}

impl ObjectStore for Directory {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Operation<'a, ()> {
        Box::pin(async move {
            let (root, target) = (self.root.clone(), self.path(key)?);
            blocking(move || Temporary::create(&root, target)?.append(&bytes)?.commit()).await
        })
    }

    fn upload<'a>(&'a self, key: &'a str, _size_hint: u64) -> Operation<'a, Box<dyn Upload>> {
        Box::pin(async move {
            let (root, target) = (self.root.clone(), self.path(key)?);
            let file = blocking(move || {
                remove_abandoned(&root);
                Temporary::create(&root, target)
            });
            Ok(Box::new(FileUpload(Some(file.await?))) as Box<dyn Upload>)
        })
    }

    fn download<'a>(&'a self, key: &'a str) -> Operation<'a, Box<dyn Download>> {
        Box::pin(async move {
            let path = self.path(key)?;
            blocking(move || match File::open(&path) {
                Err(error) if is_absent(&error) => Err(ObjectError::NotFound),
                Err(error) => Err(failed("open", &path, &error)),
                Ok(_) if path.is_dir() => Err(ObjectError::NotFound),
                Ok(file) => Ok(Box::new(FileDownload(Some((file, path)))) as Box<dyn Download>),
            })
            .await
        })
    }

    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Operation<'a, Vec<String>> {
        Box::pin(async move {
            let (root, after) = (self.root.clone(), after.unwrap_or_default().to_owned());
            let mut pending = vec![key::prefix(directory)?];
            blocking(move || {
                let mut keys = Vec::new();
                while let Some(prefix) = pending.pop() {
                    let entries = Entries::read(&root.join(&prefix))?;
                    pending.extend(entries.directories.iter().map(|name| format!("{prefix}{name}/")));
                    let found = entries.files.iter().map(|name| format!("{prefix}{name}"));
                    keys.extend(found.filter(|key| *key > after));
                }
                keys.sort_unstable();
                Ok(keys)
            })
            .await
        })
    }

    fn sizes<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<(String, u64)>> {
        Box::pin(async move {
            let (root, keys) = (self.root.clone(), self.list(directory, None).await?);
            let size = move |key: String| match fs::metadata(root.join(&key)) {
                Ok(metadata) => Some(Ok((key, metadata.len()))),
                Err(error) if is_absent(&error) => None,
                Err(error) => Some(Err(failed("list", &root.join(key), &error))),
            };
            blocking(move || keys.into_iter().filter_map(size).collect()).await
        })
    }

    fn directories<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<String>> {
        Box::pin(async move {
            let path = self.root.join(key::prefix(directory)?);
            let mut names = blocking(move || Entries::read(&path)).await?.directories;
            names.sort_unstable();
            Ok(names)
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Operation<'a, ()> {
        Box::pin(async move {
            let path = self.path(key)?;
            // Callers rely on the order of deletions, so each is durable before the next.
            blocking(move || match fs::remove_file(&path).and_then(|()| sync_parent(&path)) {
                Err(error) if !is_absent(&error) => Err(failed("delete", &path, &error)),
                _ => Ok(()),
            })
            .await
        })
    }
}

/// An incomplete object. Dropping it removes its file.
struct Temporary {
    file: File,
    path: PathBuf,
    target: PathBuf,
}

impl Temporary {
    fn create(root: &Path, target: PathBuf) -> Result<Temporary, ObjectError> {
        if !root.exists() {
            tracing::warn!(directory = %root.display(), "creating the directory for objects; if it is on a share, check that the share is mounted");
        }
        let directory = root.join(INCOMPLETE);
        // The name is random, because nodes that share the directory can have the same process id.
        let path = directory.join(format!("{:016x}", RandomState::new().hash_one(&target)));
        let file = create_directory(&directory)
            .and_then(|()| OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path))
            .map_err(|error| failed("write to", root, &error))?;
        Ok(Temporary { file, path, target })
    }

    fn append(mut self, bytes: &[u8]) -> Result<Temporary, ObjectError> {
        let written = self.file.write_all(bytes);
        written.map_err(|error| failed("write", &self.target, &error))?;
        Ok(self)
    }

    fn commit(self) -> Result<(), ObjectError> {
        let commit = || {
            self.file.sync_all()?;
            self.target.parent().map_or(Ok(()), create_directory)?;
            fs::rename(&self.path, &self.target)?;
            sync_parent(&self.target)
        };
        commit().map_err(|error| failed("write", &self.target, &error))
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        // After a commit, the file no longer exists. If its removal fails, `remove_abandoned` tries again.
        let _ = fs::remove_file(&self.path);
    }
}

/// Holds `None` after a write that failed or was cancelled.
struct FileUpload(Option<Temporary>);

impl Upload for FileUpload {
    fn write(&mut self, chunk: Vec<u8>) -> Operation<'_, ()> {
        Box::pin(async move {
            let file = self.0.take().ok_or_else(interrupted)?;
            self.0 = Some(blocking(move || file.append(&chunk)).await?);
            Ok(())
        })
    }

    fn finish(self: Box<Self>) -> Operation<'static, ()> {
        Box::pin(blocking(move || self.0.ok_or_else(interrupted)?.commit()))
    }
}

/// Holds `None` after a read that failed or was cancelled.
struct FileDownload(Option<(File, PathBuf)>);

impl Download for FileDownload {
    fn read(&mut self) -> Operation<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            let (file, path) = self.0.take().ok_or_else(interrupted)?;
            let (chunk, state) = blocking(move || {
                let mut chunk = Vec::new();
                let read = (&file).take(READ_BYTES).read_to_end(&mut chunk);
                read.map_err(|error| failed("read", &path, &error))?;
                Ok((chunk, (file, path)))
            })
            .await?;
            self.0 = Some(state);
            Ok((!chunk.is_empty()).then_some(chunk))
        })
    }
}

/// The names in a directory that can be components of keys.
#[derive(Default)]
struct Entries {
    files: Vec<String>,
    directories: Vec<String>,
}

impl Entries {
    fn read(directory: &Path) -> Result<Entries, ObjectError> {
        let mut entries = Entries::default();
        let listing = match fs::read_dir(directory) {
            Err(error) if is_absent(&error) => return Ok(entries),
            listing => listing.map_err(|error| failed("list", directory, &error))?,
        };
        for entry in listing {
            let entry = entry.map_err(|error| failed("list", directory, &error))?;
            // Only root can read lost+found, which exists if the store is a whole file system.
            let name = match entry.file_name().into_string() {
                Ok(name) if key::check(&name).is_ok() && name != "lost+found" => name,
                _ => continue,
            };
            let kind = match entry.file_type() {
                Ok(kind) if kind.is_symlink() => fs::metadata(entry.path()).map(|target| target.file_type()),
                kind => kind,
            };
            match kind {
                Ok(kind) if kind.is_dir() => entries.directories.push(name),
                Ok(kind) if kind.is_file() => entries.files.push(name),
                Err(error) if !is_absent(&error) => return Err(failed("list", &entry.path(), &error)),
                _ => {}
            }
        }
        Ok(entries)
    }
}

/// Creates a directory and its missing ancestors, durably and accessible only to the owner.
fn create_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), create_directory)?;
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if !path.is_dir() => Err(error),
        _ => sync_parent(path),
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

/// Removes the temporary files of crashed processes. A failure only wastes space, and the next upload tries again.
fn remove_abandoned(root: &Path) {
    for entry in fs::read_dir(root.join(INCOMPLETE)).into_iter().flatten().flatten() {
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > ABANDONED_AFTER)) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn failed(action: &str, path: &Path, error: &io::Error) -> ObjectError {
    ObjectError::Unavailable(format!("cannot {action} {}: {error}", path.display()))
}
