//! Tests of trimming: its effect on readers, the deletion of files, and recovery from crashes.

use super::*;

fn starts<T>(start: T) -> BTreeMap<String, T> {
    BTreeMap::from([(STREAM.to_owned(), start)])
}

fn open_at(disk: &CrashDisk, start: u64, end: u64) -> Result<Streams, Error> {
    let positions = BTreeMap::from([(STREAM.to_owned(), Offset(end))]);
    Streams::open(
        &disk.environment(),
        Path::new(DIRECTORY),
        OPTIONS,
        &positions,
        &starts(Offset(start)),
    )
}

fn trim(streams: &mut Streams, start: u64) {
    streams.trim(starts(Some(Offset(start))));
    streams.flush().unwrap();
}

/// Returns the base offsets of the segment files.
fn bases(disk: &CrashDisk) -> Vec<u64> {
    let bases = disk.paths().into_iter().map(|path| segment::base_of(&path).unwrap().0);
    bases.collect()
}

fn filled() -> (CrashDisk, Streams) {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 300);
    streams.sync().unwrap();
    (disk, streams)
}

fn from_start(reader: &StreamReader) -> Vec<Event> {
    let extent = reader.spans().remove(STREAM).unwrap();
    let mut events: Vec<Event> = Vec::new();
    let mut next = extent.start;
    while next < extent.end {
        let page = reader.read(STREAM, next, 1000).unwrap().unwrap();
        assert_eq!((page.start, page.end), (extent.start, extent.end));
        events.extend(page.events);
        next = Offset(events.last().unwrap().offset.0 + 1);
    }
    events
}

#[tokio::test]
async fn trim_is_visible_before_files_are_deleted() {
    let (disk, mut streams) = filled();
    let (reader, files_before) = (streams.reader(), files(&disk));
    // The start offset may be in the middle of a batch.
    trim(&mut streams, 100);
    for from in [0, 50, 99] {
        match reader.read(STREAM, Offset(from), 100) {
            Err(Error::Trimmed { start, .. }) => assert_eq!(start, Offset(100)),
            other => panic!("{other:?}"),
        }
        let raw = reader.read_batches(STREAM, Offset(from)..Offset(300), 1);
        assert!(matches!(raw, Err(Error::Trimmed { .. })));
    }
    assert_eq!(from_start(&reader), expected(100..300));
    // An earlier start offset is ignored.
    trim(&mut streams, 90);
    assert_eq!(reader.spans()[STREAM].start, Offset(100));
    assert!(
        files(&disk) == files_before,
        "no file is touched before the start is durable"
    );
}

#[tokio::test]
async fn trim_deletes_only_fully_trimmed_segments() {
    let (disk, mut streams) = filled();
    let all = bases(&disk);
    assert!(all.len() > 5, "{all:?}");
    let last = all.len() - 1;
    for (start, first) in [(all[2] - 1, 1), (all[2], 2), (all[2] + 1, 2), (299, last)] {
        trim(&mut streams, start);
        assert!(streams.has_new_trims());
        let trimmed = streams.trimmed();
        assert!(!streams.has_new_trims());
        streams.remove_trimmed(&trimmed).run().unwrap();
        assert_eq!(bases(&disk), all[first..], "from {start}");
        let extent = streams.reader().spans().remove(STREAM).unwrap();
        let retained: Vec<u64> = extent.segments.iter().map(|segment| segment.base.0).collect();
        assert_eq!(retained, all[first..]);
        assert_eq!(from_start(&streams.reader()), expected(start..300));
    }
    // Appending continues normally.
    fill(&mut streams, STREAM, 390);
    assert_eq!(from_start(&streams.reader()), expected(299..390));
    assert_same_as_if_it_never_crashed(&disk, &[(300, 0), (390, 0)]);
}

#[tokio::test]
async fn partly_trimmed_segment_is_found() {
    let (disk, mut streams) = filled();
    let all = bases(&disk);
    for (start, live_end) in [
        (0, None),
        (all[2] - 1, Some(all[2])),
        (all[2], None),
        (all[2] + 1, Some(all[3])),
        (299, Some(300)),
        (300, None),
        (510, None),
    ] {
        trim(&mut streams, start);
        let found = streams.reader().partly_trimmed().pop().map(|(_, segment)| segment.live);
        assert_eq!(found, live_end.map(|end| Offset(start)..Offset(end)), "from {start}");
    }
}

#[tokio::test]
async fn trimming_all_events_deletes_last_segment() {
    let (disk, mut streams) = filled();
    trim(&mut streams, 300);
    let trimmed = streams.trimmed();
    let listed = streams
        .listing()
        .extents(&*disk.environment().disk, &mut KnownDigests::default());
    assert_eq!(listed.unwrap()[STREAM].segments, []);
    // Append more events before the checkpoint is durable.
    fill(&mut streams, STREAM, 330);
    streams.sync().unwrap();
    streams.remove_trimmed(&trimmed).run().unwrap();
    assert_eq!(bases(&disk), [300]);
    assert_eq!(from_start(&streams.reader()), expected(300..330));
    drop(streams);
    // Restart from the checkpoint, which precedes those events.
    let disk = disk.kill();
    let mut streams = open_at(&disk, 300, 300).unwrap();
    assert_eq!((bases(&disk), streams.next(STREAM)), (vec![], Offset(300)));
    assert_eq!(from_start(&streams.reader()), []);
    fill(&mut streams, STREAM, 330);
    assert_eq!(from_start(&streams.reader()), expected(300..330));
    assert_eq!(bases(&disk), [300]);
}

#[tokio::test]
async fn trim_past_end_skips_offsets() {
    let (disk, mut streams) = filled();
    trim(&mut streams, 510);
    let reader = streams.reader();
    let extent = reader.spans().remove(STREAM).unwrap();
    assert_eq!((extent.start, extent.end), (Offset(510), Offset(510)));
    assert!(matches!(
        reader.read(STREAM, Offset(299), 100),
        Err(Error::Trimmed { .. })
    ));
    let trimmed = streams.trimmed();
    fill(&mut streams, STREAM, 540);
    streams.sync().unwrap();
    assert_eq!(from_start(&reader), expected(510..540));
    drop(streams);
    // Restart from checkpoints taken before, at and after the trim.
    for (start, end) in [(0, 300), (510, 510), (510, 540)] {
        let mut streams = open_at(&disk.kill(), start, end).unwrap();
        if start == 0 {
            trim(&mut streams, 510);
        }
        fill(&mut streams, STREAM, 540);
        assert_eq!(from_start(&streams.reader()), expected(510..540));
        streams.remove_trimmed(&trimmed).run().unwrap();
        assert_eq!(from_start(&streams.reader()), expected(510..540));
    }
}

#[tokio::test]
async fn listing_postpones_segment_deletion() {
    let (disk, mut streams) = filled();
    let environment = disk.environment();
    let all = bases(&disk);
    let examined = streams.listing();
    trim(&mut streams, all[2] + 1);
    let listing = streams.listing();
    let named = listing
        .extents(&*environment.disk, &mut KnownDigests::default())
        .unwrap();
    let named: Vec<u64> = named[STREAM].segments.iter().map(|segment| segment.base.0).collect();
    assert_eq!(named, all[2..]);
    drop(listing);
    let trimmed = streams.trimmed();
    streams.remove_trimmed(&trimmed).run().unwrap();
    examined.check(&*environment.disk).unwrap();
    streams.remove_postponed().run().unwrap();
    assert_eq!(bases(&disk), all, "the listing is still in use");
    drop(examined);
    streams.remove_postponed().run().unwrap();
    assert_eq!(bases(&disk), all[2..]);
}

#[tokio::test]
async fn snapshot_of_trimmed_stream_is_installed() {
    let (disk, mut streams) = filled();
    let environment = disk.environment();
    let all = bases(&disk);
    trim(&mut streams, all[2] + 1);
    let listing = streams.listing();
    let wanted = listing
        .extents(&*environment.disk, &mut KnownDigests::default())
        .unwrap();
    drop(streams);
    // The local files are not trimmed yet, and one segment is missing.
    let (from, moved) = (Path::new("incoming"), wanted[STREAM].segments[1]);
    let home = Path::new(DIRECTORY);
    environment.disk.create_dir_all(&from.join(STREAM)).unwrap();
    let there = segment_path(home, STREAM, moved.base);
    let on_its_way = segment_path(from, STREAM, moved.base);
    environment.disk.rename(&there, &on_its_way).unwrap();
    place(&*environment.disk, home, &wanted, from, &BTreeMap::new()).unwrap();
    assert_eq!(bases(&disk), all[2..]);
    let streams = open_at(&disk, all[2] + 1, 300).unwrap();
    assert_eq!(from_start(&streams.reader()), expected(all[2] + 1..300));
}

#[tokio::test]
async fn trimmed_segments_are_deleted_after_crash() {
    let (disk, _) = filled();
    let (all, paths) = (bases(&disk), disk.paths());
    // Any subset of the segments before the start offset may remain.
    for gone in [vec![], vec![0], vec![1], vec![0, 2], vec![0, 1, 2]] {
        let disk = disk.kill();
        for at in gone {
            environment::Disk::remove_file(&disk, &paths[at]).unwrap();
        }
        let streams = open_at(&disk, all[3] + 2, 300).unwrap();
        assert_eq!(bases(&disk), all[3..]);
        assert_eq!(from_start(&streams.reader()), expected(all[3] + 2..300));
    }
    // Those segments may also be corrupt.
    let damaged = disk.kill();
    damaged.set(&paths[0], b"garbage".to_vec());
    assert!(open_at(&damaged, all[3], 300).is_ok());
}

#[tokio::test]
async fn missing_live_segment_is_reported_as_corruption() {
    let (disk, _) = filled();
    let (all, paths) = (bases(&disk), disk.paths());
    for (gone, start, named) in [(0, 0, 1), (0, all[1] - 1, 1), (2, all[2], 3), (2, all[1] + 1, 3)] {
        let disk = disk.kill();
        for path in &paths[gone..named] {
            environment::Disk::remove_file(&disk, path).unwrap();
        }
        match open_at(&disk, start, 300).err() {
            Some(Error::Damaged { file, .. }) => assert_eq!(file, paths[named], "{start}"),
            other => panic!("{other:?}"),
        }
    }
    let empty = disk.kill();
    for path in &paths {
        environment::Disk::remove_file(&empty, path).unwrap();
    }
    assert!(matches!(open_at(&empty, 299, 300).err(), Some(Error::Short { .. })));
    assert!(
        open_at(&empty, 300, 300).is_ok(),
        "a fully trimmed stream needs no files"
    );
}

/// The operations on a stream, as pairs of the end offset after appending and the start offset after trimming.
type History = Vec<(u64, u64)>;

#[tokio::test]
async fn replay_after_any_crash_recreates_identical_files() {
    let mut removals = 0;
    for seed in 0..300 {
        let mut rng = Rng(seed);
        let mut disk = CrashDisk::default();
        // The offsets in the last checkpoint, and the history up to that checkpoint.
        let (mut start, mut end, mut durable) = (0, 0, History::new());
        for _ in 0..5 {
            let mut history = durable.clone();
            let mut streams = match end {
                0 => open(&disk, &[]).unwrap(),
                _ => open_at(&disk, start, end).unwrap_or_else(|error| panic!("seed {seed}: {error}")),
            };
            if end > 0 {
                assert_eq!(from_start(&streams.reader()), expected(start..end), "seed {seed}");
            }
            let mut go_on = |streams: &mut Streams, to: u64, trimmed: u64| {
                fill(streams, STREAM, to);
                trim(streams, trimmed);
                history.push((to, trimmed));
                history.clone()
            };
            let mut trimmed_to = start;
            for _ in 0..rng.below(4) {
                let to = streams.next(STREAM).0 + 3 * rng.below(80);
                if to == 0 {
                    continue;
                }
                // Occasionally trim the whole stream.
                trimmed_to = match rng.below(4) {
                    0 => to,
                    1 => trimmed_to + rng.below(to - trimmed_to + 1),
                    _ => trimmed_to,
                };
                let history_then = go_on(&mut streams, to, trimmed_to);
                let start_then = trimmed_to;
                let (job, trimmed) = (streams.begin_sync(), streams.trimmed());
                // Apply more entries while the checkpoint is written.
                let further = to + 3 * rng.below(40);
                if rng.flip() {
                    trimmed_to = to;
                }
                go_on(&mut streams, further, trimmed_to);
                job.run().unwrap();
                if rng.flip() {
                    // The crash happens before the state is written.
                    break;
                }
                (start, end, durable) = (start_then, to, history_then);
                let removal = streams.remove_trimmed(&trimmed);
                if rng.flip() {
                    removal.run().unwrap();
                    removals += 1;
                }
            }
            disk = disk.crash(&mut rng);
        }
        if end > 0 {
            let mut streams = open_at(&disk, start, end).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            fill(&mut streams, STREAM, end + 90);
            assert_eq!(from_start(&streams.reader()), expected(start..end + 90), "seed {seed}");
            durable.push((end + 90, start));
            assert_same_as_if_it_never_crashed(&disk, &durable);
        }
    }
    assert!(removals > 50, "{removals}");
}

/// Asserts that the files equal the last files of a stream with the same history that never deleted a segment.
fn assert_same_as_if_it_never_crashed(disk: &CrashDisk, history: &[(u64, u64)]) {
    let whole = CrashDisk::default();
    let mut streams = open(&whole, &[]).unwrap();
    for (to, start) in history {
        fill(&mut streams, STREAM, *to);
        trim(&mut streams, *start);
    }
    let (here, whole) = (files(disk), files(&whole));
    assert!(!here.is_empty() && here.len() <= whole.len());
    assert!(here == whole[whole.len() - here.len()..]);
}

#[tokio::test]
async fn deleted_stream_files_are_removed_once_durable() {
    let (disk, mut streams) = filled();
    let (files_before, end) = (files(&disk), streams.next(STREAM));
    streams.trim(starts(Some(end)));
    streams.trim(starts(None));
    streams.flush().unwrap();
    assert!(streams.reader().spans().is_empty() && streams.tails.is_empty());
    streams.remove_trimmed(&Trimmed::default()).run().unwrap();
    assert_eq!(files(&disk), files_before);
    let trimmed = streams.trimmed();
    streams.remove_trimmed(&trimmed).run().unwrap();
    assert!(disk.paths().is_empty() && streams.forgotten.is_empty());
}

#[tokio::test]
async fn early_rolls_do_not_depend_on_restarts() {
    let rules = RollRules {
        closes_trimmed: true,
        period_ms: Some(10),
    };
    for restarts in [false, true] {
        let disk = CrashDisk::default();
        let (mut streams, mut start) = (open(&disk, &[]).unwrap(), 0);
        for end in (3..=24).step_by(3) {
            streams.roll_rules = rules;
            fill(&mut streams, STREAM, end);
            if end == 6 {
                start = 1;
                trim(&mut streams, start);
            }
            if restarts {
                streams.sync().unwrap();
                streams = open_at(&disk, start, end).unwrap();
            }
        }
        // The trim closes the first segment, and the periods end at 10 and 20.
        assert_eq!(bases(&disk), [0, 6, 12, 21]);
    }
}
