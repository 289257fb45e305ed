//! Truncated and deleted files are either harmless or reported, and the records before the damage can be salvaged.

use super::*;

const LAST: u64 = 300;

/// Returns the disk of a process that was killed after it had acknowledged three segments of records.
async fn written() -> CrashDisk {
    let disk = CrashDisk::default();
    let log = open(&disk).log;
    for chunk in records(1..=LAST, 1).chunks(5) {
        append(&log, chunk.to_vec()).await.unwrap();
    }
    disk.wait_durable(&path(4));
    let killed = disk.kill();
    log.shutdown().await;
    killed
}

fn path(sequence: u64) -> PathBuf {
    segment::path(Path::new(DIRECTORY), sequence)
}

/// Returns a copy of the disk. Unless `has_tail` is set, it does not record the end of the log, like that of a released node.
fn copy(disk: &CrashDisk, has_tail: bool) -> CrashDisk {
    let disk = disk.kill();
    if !has_tail {
        disk.remove_file(&Path::new(DIRECTORY).join(positions::FILE)).unwrap();
    }
    disk
}

/// Returns whether the log is reported as damaged. Otherwise, it must have every record.
async fn is_reported(disk: &CrashDisk) -> bool {
    let contents = || Vec::from_iter(segments(disk).iter().map(|path| disk.get(path)));
    let before = contents();
    match Log::open(&disk.environment(), Path::new(DIRECTORY), IDENTITY, OPTIONS) {
        Ok(Opened { log, .. }) => {
            assert_eq!(all(&log).len() as u64, LAST);
            append(&log, records(LAST + 1..=LAST + 200, 1)).await.unwrap();
            log.shutdown().await;
            false
        }
        Err(error) => {
            assert!(error.is_damage(), "{error}");
            assert!(contents() == before, "a damaged log was changed");
            true
        }
    }
}

#[tokio::test]
async fn truncation_never_loses_records_silently() {
    let original = written().await;
    for has_tail in [true, false] {
        assert!(!is_reported(&copy(&original, has_tail)).await);
        for sequence in 1..=4 {
            let bytes = original.get(&path(sequence));
            for length in (0..bytes.len()).step_by(if sequence == 3 { 52 } else { 997 }) {
                let disk = copy(&original, has_tail);
                disk.set(&path(sequence), bytes[..length].to_vec());
                assert!(
                    !is_reported(&disk).await || sequence < 4,
                    "a crash can leave an unused segment short"
                );
            }
        }
    }
}

#[tokio::test]
async fn deleted_segments_are_reported() {
    let original = written().await;
    for (deleted, has_tail) in [
        (1..=1, true),
        (2..=2, true),
        (3..=3, true),
        (3..=3, false),
        (3..=4, true),
        (1..=4, true),
    ] {
        let disk = copy(&original, has_tail);
        deleted
            .clone()
            .for_each(|sequence| disk.remove_file(&path(sequence)).unwrap());
        assert!(is_reported(&disk).await, "{deleted:?}");
    }
}

#[tokio::test]
async fn short_vote_file_is_lost() {
    let (disk, directory) = (written().await, Path::new(DIRECTORY));
    assert_eq!(lost_vote(&disk, directory, IDENTITY).unwrap(), None);
    let bytes = disk.get(&directory.join(VOTE_FILE));
    for length in [0, bytes.len() / 2, bytes.len() - 1] {
        disk.set(&directory.join(VOTE_FILE), bytes[..length].to_vec());
        assert!(lost_vote(&disk, directory, IDENTITY).unwrap().is_some(), "{length}");
    }
}

#[tokio::test]
async fn salvage_stops_at_damage_after_checkpoint() {
    let disk = written().await;
    let mut bytes = disk.get(&path(2));
    let at = bytes.windows(6).position(|window| window == b"150/1 ").unwrap();
    bytes[at] ^= 1;
    disk.set(&path(2), bytes);
    for (checkpoint, last) in [(0, 149), (140, 149), (149, 149), (150, LAST), (200, LAST)] {
        let salvaged = salvage(&disk, Path::new(DIRECTORY), IDENTITY, Index(checkpoint)).unwrap();
        assert!(salvaged.records == records(checkpoint + 1..=last, 1), "{checkpoint}");
    }
}

#[tokio::test]
async fn scan_restores_a_deleted_vote() {
    let disk = written().await;
    let log = open(&disk).log;
    let vote = |term| Vote {
        term: Term(term),
        node: None,
        committed: false,
    };
    log.save_vote(vote(4)).unwrap();
    disk.remove_file(&Path::new(DIRECTORY).join(VOTE_FILE)).unwrap();
    log.check().unwrap();
    assert_eq!(open(&disk.kill()).log.read_vote(), Some(vote(4)));
    log.save_vote(vote(5)).unwrap();
    assert_eq!(open(&disk.kill()).log.read_vote(), Some(vote(5)));
    log.shutdown().await;
}

#[tokio::test]
async fn released_segment_may_predate_larger_setting() {
    let smallest = crate::limits::LOG_SEGMENT_BYTES_RELEASED_MIN as usize;
    let original = written().await;
    for (length, opens) in [(smallest, true), (smallest - 1, false)] {
        let disk = copy(&original, false);
        let mut bytes = disk.get(&path(3));
        // Tear the last record.
        bytes.truncate(bytes.windows(6).position(|window| window == b"300/1 ").unwrap());
        bytes.resize(length, 0);
        disk.set(&path(3), bytes);
        let opened = Log::open(
            &disk.environment(),
            Path::new(DIRECTORY),
            IDENTITY,
            LogOptions::default(),
        );
        assert_eq!(opened.is_ok(), opens, "{opened:?}");
    }
}
