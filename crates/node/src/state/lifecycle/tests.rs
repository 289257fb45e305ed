use std::io;

use environment::real::RealDisk;
use environment::{Entry, File, FileLock};

use super::*;

/// The real disk, with the free space set by the test.
struct LimitedDisk(AtomicU64);

impl Disk for LimitedDisk {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        RealDisk.open(path)
    }
    fn create_new(&self, path: &Path) -> io::Result<Box<dyn File>> {
        RealDisk.create_new(path)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_dir_all(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        RealDisk.list(path)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.sync_dir(path)
    }
    fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        Ok(self.0.load(Ordering::Relaxed))
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        RealDisk.lock(path)
    }
}

/// Returns how a node exits after a fatal error, given the free space at the previous check and now.
fn exit_reason(before: u64, now: u64) -> Option<ExitReason> {
    let directory = tempfile::tempdir().expect("a directory");
    let disk = Arc::new(LimitedDisk(AtomicU64::new(before)));
    let (lifecycle, mut exit_reasons) =
        Lifecycle::read(disk.clone(), directory.path()).expect("a missing notes file is not an error");
    lifecycle.free_bytes();
    disk.0.store(now, Ordering::Relaxed);
    lifecycle.broken("a write failed".to_owned());
    exit_reasons.try_recv().ok()
}

#[test]
fn full_disk_causes_restart_even_if_freed() {
    let stops = |exit_reason: Option<ExitReason>| exit_reason == Some(ExitReason::Stop("a write failed".to_owned()));
    assert!(stops(exit_reason(u64::MAX, DISK_START_BYTES_MIN)));
    for (before, now) in [
        (u64::MAX, DISK_START_BYTES_MIN - 1),
        (DISK_START_BYTES_MIN - 1, u64::MAX),
    ] {
        let exit_reason = exit_reason(before, now);
        let free = before.min(now).to_string();
        assert!(
            matches!(&exit_reason, Some(ExitReason::Restart(reason)) if reason.contains(&free)),
            "{exit_reason:?}"
        );
    }
}

#[test]
fn log_damage_overrides_a_lagging_rebuild() {
    let directory = tempfile::tempdir().unwrap();
    let (lifecycle, _exit_reasons) = Lifecycle::read(Arc::new(RealDisk), directory.path()).unwrap();
    lifecycle.replace_data("no space");
    assert!(is_only_behind(&lifecycle.metadata()) && !is_rebuild_ordered(&lifecycle.metadata()));
    lifecycle.update_metadata(|it| request_log_repair(it, "torn")).unwrap();
    lifecycle.replace_data("no space");
    assert!(!is_only_behind(&lifecycle.metadata()));
}
