//! A restart after a failed fsync, followed by a power loss.

use super::*;

/// Fails the pending sync of `file`, and returns the disk as the next process finds it.
fn fail_held_sync(disk: &CrashDisk, file: &Path) -> CrashDisk {
    disk.wait_held(file);
    let restarted = disk.kill();
    restarted.mark_pages_clean();
    disk.set_broken(true);
    disk.release();
    restarted
}

#[tokio::test]
async fn restart_rewrites_records_of_failed_sync() {
    let disk = CrashDisk::default();
    let log = open(&disk).log;
    append(&log, records(1..=2, 1)).await.unwrap();
    disk.wait_durable(&segment::path(Path::new(DIRECTORY), 2));
    disk.hold();
    let (flushed, failed) = pending();
    log.append(vec![record(3, 1, 3000)], flushed);
    let restarted = fail_held_sync(&disk, &segment::path(Path::new(DIRECTORY), 1));
    assert!(failed.await.unwrap().is_err());

    let log = open(&restarted).log;
    append(&log, records(4..=5, 1)).await.unwrap();
    let log = open(&restarted.crash(&mut Rng(1))).log;
    assert_eq!(log.last(), Some((Index(5), Term(1))));
    assert_eq!(log.read(Index(3), Index(4), usize::MAX).unwrap(), [record(3, 1, 3000)]);
}

#[tokio::test]
async fn restart_rewrites_vote_of_failed_sync() {
    let disk = CrashDisk::default();
    let log = open(&disk).log;
    disk.wait_durable(&segment::path(Path::new(DIRECTORY), 1));
    let vote = Vote {
        term: Term(4),
        node: Some(NodeId(2)),
        committed: false,
    };
    disk.hold();
    let restarted = std::thread::scope(|scope| {
        let saving = scope.spawn(|| log.save_vote(vote));
        let restarted = fail_held_sync(&disk, &Path::new(DIRECTORY).join(VOTE_FILE));
        assert!(saving.join().unwrap().is_err());
        restarted
    });

    assert_eq!(open(&restarted).log.read_vote(), Some(vote));
    assert_eq!(open(&restarted.crash(&mut Rng(1))).log.read_vote(), Some(vote));
}
