//! Prepares a superseded data directory for a new standby (`--rejoin`). The next start repeats an interrupted step.
//!
//! 1. The old files move into a subdirectory that never expires. The notice stays, so that no node starts meanwhile.
//! 2. The notice is renamed. Under its new name, it makes the empty node join as a standby, and never found a cluster.
//! 3. The lost entries are exported into the subdirectory.

use std::io;
use std::path::{Path, PathBuf};

use environment::{Disk, Environment, File};
use host::Registry;
use node::replay::LostEntries;
use store::format::supersession::{self, STANDBY_JOIN_FILE, SUPERSEDED_FILE};

use super::lost::{self, Summary};
use crate::departed::is_node_file;
use crate::reuse::SUPERSEDED;

/// Name of the export, in the subdirectory with the old data.
pub const EXPORT_FILE: &str = "lost.ndjson";
/// The files of unfinished exports. Their number limits the attempts, because a replay can exhaust the memory.
const ATTEMPT_FILES: [&str; 2] = ["lost.attempt-1", "lost.attempt-2"];
const WRITE_BYTES: usize = 1 << 20;

/// Returns the subdirectory of `data` that was last set aside for a rejoin, if any.
///
/// # Errors
/// Fails on an I/O error.
pub fn old_data(disk: &dyn Disk, data: &Path) -> io::Result<Option<PathBuf>> {
    SUPERSEDED.latest(disk, data)
}

/// Returns whether the old data has been set aside, and the node has yet to join.
pub(crate) fn is_joining(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    disk.exists(&data.join(STANDBY_JOIN_FILE))
}

/// Moves the superseded node's files into a subdirectory.
pub(crate) fn set_aside(disk: &(dyn Disk + 'static), data: &Path, now_ms: u64) -> io::Result<()> {
    let _lock = disk.lock(&data.join("lock"))?;
    let path = data.join(SUPERSEDED_FILE);
    let Some(notice) = supersession::read(disk, &path).map_err(io::Error::other)? else {
        return Ok(());
    };
    let partial = SUPERSEDED.partial(data);
    if disk.exists(&partial)? || disk.list(data)?.iter().any(is_node_file) {
        disk.create_dir_all(&partial)?;
        supersession::write(disk, &partial, &notice).map_err(io::Error::other)?;
        SUPERSEDED.move_files(disk, data, now_ms)?;
    }
    disk.rename(&path, &data.join(STANDBY_JOIN_FILE))?;
    disk.sync_dir(data)
}

/// Exports the lost entries in `old_data`, unless that has been done. Leaves `reserve_bytes` free. This call blocks.
pub(crate) fn export(
    environment: &Environment,
    registry: &Registry,
    old_data: &Path,
    reserve_bytes: u64,
) -> io::Result<Option<Summary>> {
    let disk = &*environment.disk;
    let _lock = disk.lock(&old_data.join("lost.lock"))?;
    if disk.exists(&old_data.join(EXPORT_FILE))? {
        return Ok(None);
    }
    let attempt = next_attempt(disk, old_data)?;
    let file = disk.create_new(&attempt)?;
    disk.sync_dir(old_data)?;
    let written = write_export(environment, registry, old_data, &*file, reserve_bytes);
    if written.is_ok() {
        disk.rename(&attempt, &old_data.join(EXPORT_FILE))?;
    }
    for path in ATTEMPT_FILES.map(|name| old_data.join(name)) {
        if disk.exists(&path)? {
            disk.remove_file(&path)?;
        }
    }
    disk.sync_dir(old_data)?;
    written.map(Some)
}

fn next_attempt(disk: &dyn Disk, old_data: &Path) -> io::Result<PathBuf> {
    for path in ATTEMPT_FILES.map(|name| old_data.join(name)) {
        if !disk.exists(&path)? {
            return Ok(path);
        }
        disk.open(&path)?.set_len(0)?;
    }
    Err(io::Error::other("the process ended during each earlier attempt"))
}

fn write_export(
    environment: &Environment,
    registry: &Registry,
    old_data: &Path,
    file: &dyn File,
    reserve_bytes: u64,
) -> io::Result<Summary> {
    let disk = &*environment.disk;
    let notice = supersession::read(disk, &old_data.join(SUPERSEDED_FILE)).map_err(io::Error::other)?;
    let fork = lost::fork_of(&notice.ok_or_else(|| io::Error::other("the notice is missing"))?);
    let entries = LostEntries::open(environment, registry, old_data, fork).map_err(io::Error::other)?;
    let (mut buffer, mut offset) = (Vec::new(), 0);
    let mut flush = |buffer: &mut Vec<u8>| {
        if disk.free_bytes(old_data).is_ok_and(|free| free < reserve_bytes) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        file.write_all_at(buffer, offset)?;
        offset += std::mem::take(buffer).len() as u64;
        Ok(())
    };
    let summary = lost::export(entries, &mut |line| {
        buffer.extend_from_slice(line.as_bytes());
        buffer.push(b'\n');
        if buffer.len() < WRITE_BYTES {
            Ok(())
        } else {
            flush(&mut buffer)
        }
    })?;
    flush(&mut buffer)?;
    file.sync_data()?;
    Ok(summary)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;
    use std::time::Duration;

    use environment::real::{self, RealDisk};
    use machine::standby::{Era, Supersession};
    use machine::{Index, NodeId, Term};

    use super::*;
    use crate::{departed, reuse};

    fn names(directory: &Path) -> String {
        let entries = RealDisk.list(directory).unwrap().into_iter();
        let names = entries.map(|entry| entry.path.file_name().unwrap().to_string_lossy().into_owned());
        Vec::from_iter(names).join(" ")
    }

    fn superseded(files: &[&str]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let notice = Supersession {
            node: NodeId(1),
            epoch: 2,
            era: Era { number: 1 },
            held: Index(40),
            held_term: Term(3),
            voters: Vec::new(),
        };
        for path in files.iter().map(|file| directory.path().join(file)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "0").unwrap();
            supersession::write(&RealDisk, path.parent().unwrap(), &notice).unwrap();
        }
        supersession::write(&RealDisk, directory.path(), &notice).unwrap();
        directory
    }

    #[test]
    fn each_interrupted_move_is_completed() {
        for files in [
            ["notes", "identity"],
            ["superseded-partial/notes", "identity"],
            ["superseded-partial/notes", "superseded-partial/identity"],
            ["superseded-7/notes", "superseded-7/identity"],
        ] {
            let directory = superseded(&files);
            let data = directory.path();
            set_aside(&RealDisk, data, 7).unwrap();
            assert_eq!(names(data), "lock standby-join superseded-7", "{files:?}");
            let old = old_data(&RealDisk, data).unwrap().unwrap();
            assert_eq!(names(&old), "identity notes superseded", "{files:?}");
            assert!(reuse::has_old_data(&RealDisk, data).unwrap());
        }
    }

    #[test]
    fn superseded_data_never_expires() {
        let directory = superseded(&["identity", "removed"]);
        let (data, disk): (_, Arc<dyn Disk>) = (directory.path(), Arc::new(RealDisk));
        departed::purge_if_expired(&disk, data, Some(Duration::ZERO), u64::MAX).unwrap();
        set_aside(&RealDisk, data, 7).unwrap();
        reuse::purge_expired(&RealDisk, data, Duration::ZERO, u64::MAX).unwrap();
        assert_eq!(names(&data.join("superseded-7")), "identity removed superseded");
    }

    #[tokio::test]
    async fn failed_export_leaves_no_file() {
        let (environment, registry) = (real::environment(), Registry::new(Vec::new()));
        let directory = superseded(&["identity", "lost.attempt-1"]);
        assert!(export(&environment, &registry, directory.path(), 0).is_err());
        assert_eq!(names(directory.path()), "identity lost.lock superseded");
    }

    #[test]
    fn export_that_keeps_crashing_is_abandoned() {
        let directory = superseded(&["lost.attempt-1"]);
        let second = next_attempt(&RealDisk, directory.path()).unwrap();
        fs::write(second, "0").unwrap();
        assert!(next_attempt(&RealDisk, directory.path()).is_err());
    }
}
