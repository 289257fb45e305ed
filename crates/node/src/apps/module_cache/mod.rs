//! The compiled modules in a node's data directory, which spare a restarted node from compiling them again.
//!
//! The cache is disposable. Its files are never synced or sent anywhere, and no failure in it fails the node: the
//! module is compiled instead.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::Disk;
use host::{CacheEntry, CacheLookup, PrepareError, Registry};
use machine::{Code, Digest, MeterNumber};
use store::format::identity::StoredIdentity;
use tracing::{debug, info, warn};

use crate::metrics::ModuleCacheMetrics;

/// The name of the cache's directory in the data directory.
pub const MODULE_CACHE_DIRECTORY: &str = "module-cache";

const EXTENSION: &str = "code";
/// The extension of a file that is still being written.
const TEMPORARY_EXTENSION: &str = "new";

/// The limits on the cache's use of the disk.
#[derive(Debug, Clone, Copy)]
pub struct CacheLimits {
    /// The maximum total size of the files.
    pub bytes_max: u64,
    /// The free disk space that a write must leave.
    pub reserve_bytes: u64,
}

/// A directory with one file per compiled module. All methods block, and calls must not overlap.
#[derive(Clone)]
pub struct ModuleCache {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// The digest of the node's identity. It is part of each entry's key, so a file from another node is never loaded.
    owner: Digest,
    limits: CacheLimits,
    metrics: Arc<ModuleCacheMetrics>,
}

impl ModuleCache {
    /// Opens the cache of a data directory, and deletes unfinished files and any that exceed the size limit. If the
    /// limit is 0, returns `None` without accessing the disk.
    pub fn open(
        disk: Arc<dyn Disk>,
        data: &Path,
        identity: &StoredIdentity,
        limits: CacheLimits,
        metrics: Arc<ModuleCacheMetrics>,
    ) -> Option<ModuleCache> {
        if limits.bytes_max == 0 {
            return None;
        }
        let owner = [identity.cluster.0, identity.node.0, identity.nonce].map(u64::to_le_bytes);
        let cache = ModuleCache {
            disk,
            directory: data.join(MODULE_CACHE_DIRECTORY),
            owner: Digest::of(owner.as_flattened()),
            limits,
            metrics,
        };
        let is_unfinished = |path: &Path| path.extension().is_some_and(|it| it == TEMPORARY_EXTENSION);
        let trimmed = cache
            .evict(0, is_unfinished)
            .and_then(|_| cache.evict(limits.bytes_max, |_| true));
        cache.report_cleanup(trimmed);
        Some(cache)
    }

    /// Prepares a module from its file, or compiles it and writes the file. Returns the digest of the instrumented
    /// module. To make room, this can delete any file except those of the code in `needed`.
    ///
    /// # Errors
    /// Fails only for the reasons that [`Registry::prepare`] does.
    pub fn prepare(
        &self,
        registry: &Registry,
        (module, meter): (Digest, MeterNumber),
        bytes: &[u8],
        needed: &[Code],
    ) -> Result<Digest, PrepareError> {
        let path = self.path(module, meter);
        let cached = registry.prepare_cached(module, meter, bytes, self.owner, self.read(&path).as_ref())?;
        let file = path.display();
        match cached.lookup {
            CacheLookup::Hit => debug!(%file, "loaded a compiled module from the cache"),
            CacheLookup::Miss => debug!(%file, "compiled a module that was not in the cache"),
            CacheLookup::Stale => info!(%file, "compiled a module that was cached by another binary or node"),
            CacheLookup::Damaged => warn!(%file, "compiled a module again because its cache file was damaged"),
        }
        if let Some(entry) = cached.replacement
            && let Err(error) = self.write(&path, entry.as_bytes(), needed)
        {
            self.metrics.write_failures.increment();
            warn!(%file, %error, "cannot cache a compiled module; it will be compiled again at the next start");
        }
        self.metrics.lookups(cached.lookup).increment();
        Ok(cached.instrumented)
    }

    /// Deletes all files except those of the code in `needed`.
    pub fn retain(&self, needed: &[Code]) {
        self.report_cleanup(self.evict_unneeded(0, needed));
    }

    fn path(&self, module: Digest, meter: MeterNumber) -> PathBuf {
        self.directory.join(format!("{module}-{meter}.{EXTENSION}"))
    }

    #[allow(unsafe_code)] // An entry contains machine code, which cannot be validated.
    fn read(&self, path: &Path) -> Option<CacheEntry> {
        let bytes_max = usize::try_from(self.limits.bytes_max).unwrap_or(usize::MAX);
        match self.disk.read_whole(path, bytes_max) {
            // SAFETY: Only the node's user can write to the data directory, and that user already controls this
            // process. Nothing that a client, a peer or a backup supplies is ever written to the cache's directory.
            Ok(bytes) => Some(unsafe { CacheEntry::from_trusted(bytes) }),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                warn!(file = %path.display(), %error, "cannot read a cached module; compiling it instead");
                None
            }
        }
    }

    fn write(&self, path: &Path, bytes: &[u8], needed: &[Code]) -> io::Result<()> {
        let CacheLimits {
            bytes_max,
            reserve_bytes,
        } = self.limits;
        let (size, temporary) = (bytes.len() as u64, path.with_extension(TEMPORARY_EXTENSION));
        self.disk.create_dir_all(&self.directory)?;
        self.remove(path)?;
        self.remove(&temporary)?;
        let used = self.evict_unneeded(bytes_max.saturating_sub(size), needed)?;
        // Evicting a needed module would not help: every start loads all of them, so each would evict the next.
        if used.saturating_add(size) > bytes_max {
            return Err(io::Error::other(format!(
                "the cache would grow from {used} to {} bytes, but its limit is {bytes_max}: raise --module-cache-bytes",
                used.saturating_add(size)
            )));
        }
        if self.disk.free_bytes(&self.directory)? < reserve_bytes.saturating_add(size) {
            return Err(io::Error::other(format!(
                "its {size} bytes would use the disk's reserve: free some disk space"
            )));
        }
        // The file is not synced, which would delay the log's syncs. The checksum detects a torn write.
        let written = (self.disk.create_new(&temporary))
            .and_then(|file| file.write_all_at(bytes, 0))
            .and_then(|()| self.disk.rename(&temporary, path));
        match &written {
            Ok(()) => self.metrics.bytes.set(used + size),
            // If this fails too, the next cleanup deletes the file.
            Err(_) => drop(self.remove(&temporary)),
        }
        written
    }

    fn evict_unneeded(&self, target_bytes: u64, needed: &[Code]) -> io::Result<u64> {
        let paths = needed.iter().filter_map(|code| match code {
            Code::Wasm { module, meter } => Some(self.path(*module, *meter)),
            Code::Native => None,
        });
        let paths: BTreeSet<PathBuf> = paths.collect();
        self.evict(target_bytes, |path| !paths.contains(path))
    }

    /// Deletes files that `may_delete` accepts until at most `target_bytes` remain. A target of 0 deletes them all.
    /// Returns the remaining size.
    fn evict(&self, target_bytes: u64, may_delete: impl Fn(&Path) -> bool) -> io::Result<u64> {
        let files = self.files()?;
        let mut used = files.iter().fold(0, |sum: u64, (_, size)| sum.saturating_add(*size));
        for (path, size) in files {
            if (used > target_bytes || target_bytes == 0) && may_delete(&path) {
                self.remove(&path)?;
                used = used.saturating_sub(size);
            }
        }
        self.metrics.bytes.set(used);
        Ok(used)
    }

    /// Returns the cache's files and their sizes. Other files in the directory are never counted or deleted.
    fn files(&self) -> io::Result<Vec<(PathBuf, u64)>> {
        let mut entries = match self.disk.list(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            listed => listed?,
        };
        entries.retain(|entry| !entry.is_dir && is_cache_file(&entry.path));
        let sized = entries.into_iter().map(|entry| {
            // A file that cannot be opened can still be deleted.
            let size = self.disk.open(&entry.path).and_then(|file| file.len());
            (entry.path, size.unwrap_or(0))
        });
        Ok(sized.collect())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        match self.disk.remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn report_cleanup(&self, result: io::Result<u64>) {
        if let Err(error) = result {
            warn!(directory = %self.directory.display(), %error, "cannot delete unused files from the module cache");
        }
    }
}

fn is_cache_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let extension = path.extension().unwrap_or_default();
    (extension == EXTENSION || extension == TEMPORARY_EXTENSION)
        && name.split('-').next().and_then(Digest::parse).is_some()
}
