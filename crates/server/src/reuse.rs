//! Reuse of a removed member's data directory for a new member (`--reuse-removed`).
//!
//! The old files move into a subdirectory, because the data directory itself is often a mount point.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use environment::{Disk, Entry};

use super::departed::{MARKER_FILE, is_node_file};

/// A kind of subdirectory with old data. Its name is this prefix and the time of the move, in milliseconds since the Unix
/// epoch. Until the move is complete, `partial` takes the place of the time.
#[derive(Clone, Copy)]
pub(super) struct SetAside(&'static str);

/// The data of a removed member, which can expire.
const REMOVED: SetAside = SetAside("removed-");
/// The data of a superseded member, which only an operator deletes.
pub(super) const SUPERSEDED: SetAside = SetAside("superseded-");

impl SetAside {
    pub fn partial(self, data: &Path) -> PathBuf {
        data.join(format!("{}partial", self.0))
    }

    /// Moves the node's files into a new subdirectory, and returns its path. The caller must hold the directory's lock.
    pub fn move_files(self, disk: &dyn Disk, data: &Path, now_ms: u64) -> io::Result<PathBuf> {
        let partial = self.partial(data);
        disk.create_dir_all(&partial)?;
        disk.sync_dir(data)?;
        let mut entries = disk.list(data)?;
        entries.retain(|entry| is_node_file(entry) || entry.path.ends_with(MARKER_FILE));
        // The identity moves last, so that a node without `--reuse-removed` does not take the remaining files for its own.
        entries.sort_by_key(|entry| entry.path.ends_with(store::format::IDENTITY_FILE));
        for entry in entries {
            disk.rename(&entry.path, &partial.join(entry.path.file_name().unwrap_or_default()))?;
            disk.sync_dir(&partial)?;
            disk.sync_dir(data)?;
        }
        // The clock may have been set back since an earlier move.
        let latest = disk.list(data)?.iter().filter_map(|entry| self.time_of(entry)).max();
        let time_ms = latest.map_or(now_ms, |latest| now_ms.max(latest.saturating_add(1)));
        let complete = data.join(format!("{}{time_ms}", self.0));
        disk.rename(&partial, &complete)?;
        disk.sync_dir(data)?;
        Ok(complete)
    }

    /// Returns the complete subdirectory of the latest move.
    pub fn latest(self, disk: &dyn Disk, data: &Path) -> io::Result<Option<PathBuf>> {
        if !disk.exists(data)? {
            return Ok(None);
        }
        let entries = disk.list(data)?.into_iter();
        let dated = entries.filter_map(|entry| Some((self.time_of(&entry)?, entry.path)));
        Ok(dated.max().map(|(_, path)| path))
    }

    fn time_of(self, entry: &Entry) -> Option<u64> {
        let name = entry.path.file_name()?.to_str().filter(|_| entry.is_dir)?;
        name.strip_prefix(self.0)?.parse().ok()
    }
}

/// Returns whether the directory is known to belong to a removed member, without asking the cluster.
pub(super) fn is_pending(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    Ok(disk.exists(&data.join(MARKER_FILE))? || disk.exists(&REMOVED.partial(data))?)
}

/// Moves the node's files into a new subdirectory, and returns its path. After a crash, [`is_pending`] is true, and
/// another call completes the move.
pub(super) fn set_aside(disk: &dyn Disk, data: &Path, now_ms: u64) -> io::Result<PathBuf> {
    let _lock = disk.lock(&data.join("lock"))?;
    REMOVED.move_files(disk, data, now_ms)
}

/// Returns whether the directory holds data that was set aside. This proves that a cluster exists, so the node must not
/// found one.
pub(super) fn has_old_data(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    for kind in [REMOVED, SUPERSEDED] {
        if disk.exists(&kind.partial(data))? || kind.latest(disk, data)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Deletes the data of removed members that was set aside at least `retention` ago.
pub(super) fn purge_expired(disk: &dyn Disk, data: &Path, retention: Duration, now_ms: u64) -> io::Result<()> {
    let is_expired = |since: u64| Duration::from_millis(now_ms.saturating_sub(since)) >= retention;
    let mut expired = disk.list(data)?;
    expired.retain(|entry| REMOVED.time_of(entry).is_some_and(is_expired));
    expired.iter().try_for_each(|entry| disk.remove_dir_all(&entry.path))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use environment::real::RealDisk;

    use super::*;

    fn names(directory: &Path) -> String {
        let name = |entry: Entry| entry.path.file_name().unwrap().to_string_lossy().into_owned();
        let names: Vec<String> = RealDisk.list(directory).unwrap().into_iter().map(name).collect();
        names.join(" ")
    }

    #[test]
    fn interrupted_move_is_completed() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path();
        for path in ["removed-partial/log", "module-cache", "state-2"] {
            fs::create_dir_all(data.join(path)).unwrap();
        }
        for file in ["identity", "term-uncertain", "seachange.toml"] {
            fs::write(data.join(file), "x").unwrap();
        }
        assert!(is_pending(&RealDisk, data).unwrap() && has_old_data(&RealDisk, data).unwrap());
        let old = set_aside(&RealDisk, data, 7).unwrap();
        assert_eq!(names(data), "lock removed-7 seachange.toml");
        assert_eq!(names(&old), "identity log module-cache state-2 term-uncertain");
        assert!(!is_pending(&RealDisk, data).unwrap() && has_old_data(&RealDisk, data).unwrap());
    }

    #[test]
    fn old_data_is_retained_until_it_expires() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path();
        for now_ms in [5_000, 1_000, 9_000] {
            fs::write(data.join(MARKER_FILE), "1").unwrap();
            assert!(is_pending(&RealDisk, data).unwrap());
            set_aside(&RealDisk, data, now_ms).unwrap();
        }
        assert_eq!(names(data), "lock removed-5000 removed-5001 removed-9000");
        purge_expired(&RealDisk, data, Duration::from_secs(4), 9_000).unwrap();
        assert_eq!(names(data), "lock removed-5001 removed-9000");
    }

    #[test]
    fn directory_in_use_is_not_moved() {
        let directory = tempfile::tempdir().unwrap();
        let _lock = RealDisk.lock(&directory.path().join("lock")).unwrap();
        assert!(set_aside(&RealDisk, directory.path(), 7).is_err());
        assert_eq!(names(directory.path()), "lock");
    }
}
