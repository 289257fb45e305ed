//! Tests of streams, on a simulated disk that loses unsynced data.

mod fuzz_tests;

use std::time::Duration;

use bytes::Bytes;
use environment::channel::oneshot;

mod index;
mod tiering;
mod trim;

use super::*;
use crate::crash_disk::{CrashDisk, Rng};

const DIRECTORY: &str = "data/streams";
const OPTIONS: StreamOptions = StreamOptions { segment_bytes: 4 << 10 };
const STREAM: &str = "ledger.transfers";

fn event(offset: u64, time: u64, bytes: usize) -> Event {
    Event {
        offset: Offset(offset),
        time: TimeMs(time),
        key: offset.is_multiple_of(3).then(|| Bytes::from(format!("key-{offset}"))),
        value: Bytes::from(format!("{offset} ").repeat(bytes / 2 + 1)[..bytes].to_owned()),
        version: 1,
    }
}

fn batch(range: std::ops::Range<u64>) -> Vec<Event> {
    let time = 1_000_000 + range.start;
    range.map(|offset| event(offset, time, 60)).collect()
}

fn open(disk: &CrashDisk, positions: &[(&str, u64)]) -> Result<Streams, Error> {
    let positions = positions
        .iter()
        .map(|(stream, end)| ((*stream).to_owned(), Offset(*end)))
        .collect();
    Streams::open(
        &disk.environment(),
        Path::new(DIRECTORY),
        OPTIONS,
        &positions,
        &BTreeMap::new(),
    )
}

/// Appends events in batches of three until the stream ends at `to`.
fn fill(streams: &mut Streams, stream: &str, to: u64) {
    let mut from = streams.next(stream).0;
    while from < to {
        let next = (from + 3).min(to);
        let events = batch(from..next);
        streams.append(stream, events[0].time, &events).unwrap();
        if from.is_multiple_of(5) {
            streams.flush().unwrap();
        }
        from = next;
    }
    streams.flush().unwrap();
}

fn expected(range: std::ops::Range<u64>) -> Vec<Event> {
    let all = (0..range.end).step_by(3).flat_map(|from| batch(from..from + 3));
    all.filter(|event| range.contains(&event.offset.0)).collect()
}

fn all(reader: &StreamReader, stream: &str, bytes_max: usize) -> Vec<Event> {
    let mut events: Vec<Event> = Vec::new();
    loop {
        let from = events.last().map_or(Offset(0), |event| Offset(event.offset.0 + 1));
        let page = reader.read(stream, from, bytes_max).unwrap().unwrap();
        assert_eq!(Some(page.end), reader.end(stream));
        if page.events.is_empty() {
            assert_eq!(page.end, from);
            return events;
        }
        events.extend(page.events);
    }
}

fn files(disk: &CrashDisk) -> Vec<(PathBuf, Vec<u8>)> {
    disk.paths()
        .into_iter()
        .map(|path| (path.clone(), disk.get(&path)))
        .collect()
}

#[tokio::test]
async fn events_are_read_with_any_page_size() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    let reader = streams.reader();
    assert_eq!(reader.read(STREAM, Offset(0), 100).unwrap(), None);
    assert_eq!(
        (
            reader.end(STREAM),
            reader.read_batches(STREAM, Offset(0)..Offset(9), 1).unwrap()
        ),
        (None, None)
    );
    fill(&mut streams, STREAM, 300);
    assert!(files(&disk).len() > 5);
    for bytes_max in [0, 1, 61, 1000, 1 << 20] {
        assert_eq!(all(&reader, STREAM, bytes_max), expected(0..300), "{bytes_max}");
    }
    for from in 0..300 {
        let page = reader.read(STREAM, Offset(from), 1).unwrap().unwrap();
        assert_eq!(page.events, expected(from..from + 1));
        let page = reader.read(STREAM, Offset(from), 200).unwrap().unwrap();
        let bytes: usize = page
            .events
            .iter()
            .map(|event| event.value.len() + event.key.as_ref().map_or(0, Bytes::len))
            .sum();
        assert!(bytes <= 200, "{bytes}");
    }
    let past = reader.read(STREAM, Offset(1000), 100).unwrap().unwrap();
    assert_eq!((past.events, past.end), (vec![], Offset(300)));
}

#[tokio::test]
async fn events_are_invisible_until_flushed() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[(STREAM, 0)]).unwrap();
    let reader = streams.reader();
    assert_eq!(reader.end(STREAM), Some(Offset(0)));
    streams.append(STREAM, TimeMs(1), &batch(0..4)).unwrap();
    assert_eq!((streams.next(STREAM), reader.end(STREAM)), (Offset(4), Some(Offset(0))));
    assert_eq!(reader.read(STREAM, Offset(0), 100).unwrap().unwrap().events, []);
    streams.flush().unwrap();
    assert_eq!(reader.end(STREAM), Some(Offset(4)));
}

#[tokio::test]
async fn raw_batches_match_file_contents() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 100);
    let reader = streams.reader();
    let mut raw = Vec::new();
    let mut from = Offset(0);
    while from < Offset(100) {
        let page = reader.read_batches(STREAM, from..Offset(200), 500).unwrap().unwrap();
        assert_eq!((page.start, page.end), (Offset(0), Offset(100)));
        let mut bytes = page.batches;
        raw.extend_from_slice(&bytes);
        while !bytes.is_empty() {
            let header = super::batch::check(&bytes).unwrap();
            assert_eq!(header.base, from);
            from = header.next;
            drop(bytes.split_to(header.bytes));
        }
        assert_eq!(page.next, from);
    }
    let none = reader.read_batches(STREAM, from..Offset(200), 500).unwrap().unwrap();
    assert_eq!((none.batches, none.next), (Bytes::new(), from));
    let content: Vec<u8> = files(&disk)
        .iter()
        .flat_map(|(_, bytes)| bytes[HEADER_BYTES..].to_vec())
        .collect();
    assert_eq!(raw, content);
}

#[tokio::test]
async fn batches_exclude_events_outside_range() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 100);
    let reader = streams.reader();
    for from in 0..100 {
        for until in from + 1..101 {
            let range = Offset(from)..Offset(until);
            let page = reader.read_batches(STREAM, range, 1 << 20).unwrap().unwrap();
            let mut bytes = page.batches;
            let mut events = Vec::new();
            while !bytes.is_empty() {
                let header = super::batch::check(&bytes).unwrap();
                events.extend(super::batch::decode(&bytes.split_to(header.bytes)).unwrap());
            }
            assert_eq!(events, expected(from..page.next.0));
            assert!(page.next > Offset(from) && page.next <= Offset(until));
        }
    }
}

#[tokio::test]
async fn truncated_streams_are_recreated_identically() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 300);
    fill(&mut streams, "ledger.other", 30);
    streams.sync().unwrap();
    let whole = files(&disk);
    for end in (0..=300).step_by(3) {
        let disk = disk.kill();
        let mut streams = open(&disk, &[(STREAM, end)]).unwrap();
        let reader = streams.reader();
        assert_eq!(reader.end(STREAM), Some(Offset(end)));
        assert!(files(&disk) == files_of(end), "cut to {end}");
        assert_eq!(
            reader.end("ledger.other"),
            None,
            "streams without a position are removed"
        );
        assert_eq!(all(&reader, STREAM, 1000), expected(0..end));
        assert_eq!(
            disk.paths()
                .iter()
                .filter(|path| path.to_string_lossy().contains("other"))
                .count(),
            0
        );
        fill(&mut streams, STREAM, 300);
        fill(&mut streams, "ledger.other", 30);
        assert_eq!(all(&reader, STREAM, 1000), expected(0..300));
        assert!(files(&disk) == whole, "from {end}");
    }
}

/// Returns the files of a stream that was only ever written up to `end`.
fn files_of(end: u64) -> Vec<(PathBuf, Vec<u8>)> {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, end);
    files(&disk)
}

#[tokio::test]
async fn sparse_index_finds_every_event() {
    let disk = CrashDisk::default();
    let large = StreamOptions { segment_bytes: 1 << 20 };
    let mut streams = Streams::open(
        &disk.environment(),
        Path::new(DIRECTORY),
        large,
        &BTreeMap::new(),
        &BTreeMap::new(),
    )
    .unwrap();
    fill(&mut streams, STREAM, 3000);
    streams.sync().unwrap();
    assert_eq!(files(&disk).len(), 1);
    let positions = BTreeMap::from([(STREAM.to_owned(), Offset(3000))]);
    let again = Streams::open(
        &disk.kill().environment(),
        Path::new(DIRECTORY),
        large,
        &positions,
        &BTreeMap::new(),
    )
    .unwrap();
    let wanted = expected(0..3000);
    for from in 0..3000 {
        for reader in [streams.reader(), again.reader()] {
            let page = reader.read(STREAM, Offset(from), 1).unwrap().unwrap();
            assert_eq!(page.events, wanted[from as usize..=from as usize]);
        }
    }
    let extent = again.shared.streams.read()[STREAM].clone();
    let entries = extent.extent.read().segments[0].index.len();
    assert!((40..120).contains(&entries), "sparse: {entries}");
}

#[tokio::test]
async fn invalid_end_position_is_rejected() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 99);
    drop(streams);
    let error = open(&disk.kill(), &[(STREAM, 50)]).err().unwrap();
    assert!(matches!(error, Error::Damaged { .. }), "{error}");
    let (last, bytes) = files(&disk).pop().unwrap();
    match open(&disk.kill(), &[(STREAM, 102)]).err().unwrap() {
        Error::Short {
            file,
            offset,
            holds,
            requested: wanted,
        } => {
            assert_eq!(
                (file, offset, holds, wanted),
                (last.clone(), bytes.len() as u64, Offset(99), Offset(102))
            );
        }
        other => panic!("{other}"),
    }
    assert!(matches!(
        open(&disk.kill(), &[("ledger.none", 1)]).err().unwrap(),
        Error::Short { .. }
    ));
    // Delete a segment.
    let first = files(&disk)[0].0.clone();
    environment::Disk::remove_file(&disk, &files(&disk)[1].0).unwrap();
    assert!(matches!(
        open(&disk.kill(), &[(STREAM, 99)]).err().unwrap(),
        Error::Damaged { .. }
    ));
    environment::Disk::remove_file(&disk, &first).unwrap();
    assert!(open(&disk.kill(), &[(STREAM, 99)]).is_err());
}

#[tokio::test]
async fn corruption_error_reports_file_and_offset() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 99);
    drop(streams);
    for (path, whole) in files(&disk) {
        for at in (0..whole.len()).step_by(7) {
            let disk = disk.kill();
            let mut bytes = whole.clone();
            bytes[at] ^= 0x11;
            disk.set(&path, bytes);
            match open(&disk, &[(STREAM, 99)]).err() {
                Some(Error::Damaged { file, offset, .. }) => {
                    assert_eq!(file, path);
                    assert!(offset <= at as u64 && at as u64 - offset < 400, "{offset} for {at}");
                }
                Some(Error::Format(_)) => assert!(at < HEADER_BYTES, "{at}"),
                // Kafka's checksum does not cover the partition leader epoch, and the field is never read.
                None => assert!(is_epoch(&whole, at), "{at}"),
                Some(other) => panic!("byte {at}: {other}"),
            }
        }
    }
}

fn is_epoch(bytes: &[u8], at: usize) -> bool {
    let mut start = HEADER_BYTES;
    while let Some(Ok(whole)) = super::batch::total_size(&bytes[start..]) {
        if (start..start + whole).contains(&at) {
            return (12..16).contains(&(at - start));
        }
        start += whole;
    }
    false
}

#[tokio::test]
async fn read_reports_corruption() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 99);
    let reader = streams.reader();
    let path = disk.paths()[0].clone();
    let file = environment::Disk::open(&disk, &path).unwrap();
    file.write_all_at(b"##", 500).unwrap();
    let mut error = None;
    for from in 0..30 {
        error = error.or(reader.read(STREAM, Offset(from), 10).err());
    }
    assert!(matches!(error, Some(Error::Damaged { .. })), "{error:?}");
    assert!(reader.read(STREAM, Offset(60), 10).is_ok());
}

#[tokio::test]
async fn newer_format_is_distinguished_from_damage() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 3);
    let (path, mut bytes) = files(&disk).remove(0);
    bytes[8] = 9;
    disk.set(&path, bytes.clone());
    let error = open(&disk, &[(STREAM, 3)]).err().unwrap();
    assert!(
        matches!(error, Error::Format(crate::format::Error::Unreadable { .. })),
        "{error}"
    );
    let checksum = crc32c::crc32c(&bytes[..28]);
    bytes[28..32].copy_from_slice(&checksum.to_le_bytes());
    disk.set(&path, bytes);
    let error = open(&disk, &[(STREAM, 3)]).err().unwrap();
    assert!(
        matches!(error, Error::Format(crate::format::Error::Newer { found: 9, .. })),
        "{error}"
    );
}

#[tokio::test]
async fn synced_events_survive_any_crash() {
    for seed in 0..80 {
        let mut rng = Rng(seed);
        let mut disk = CrashDisk::default();
        let mut synced = 0;
        for _ in 0..4 {
            let positions: Vec<(&str, u64)> = if synced > 0 { vec![(STREAM, synced)] } else { vec![] };
            let mut streams = open(&disk, &positions).unwrap();
            assert_eq!(all_or_none(&streams.reader()), expected(0..synced), "seed {seed}");
            for _ in 0..rng.below(5) {
                let to = streams.next(STREAM).0 + 3 * rng.below(30);
                fill(&mut streams, STREAM, to);
                let job = streams.begin_sync();
                let end = streams.next(STREAM).0;
                // Write more events while the sync is pending.
                fill(&mut streams, STREAM, end + 3 * rng.below(10));
                if rng.flip() {
                    job.run().unwrap();
                    synced = end;
                } else {
                    // The job does not run before the crash. Stop here, because a later sync would not cover its files.
                    break;
                }
            }
            disk = disk.crash(&mut rng);
        }
    }
}

fn all_or_none(reader: &StreamReader) -> Vec<Event> {
    match reader.end(STREAM) {
        Some(_) => all(reader, STREAM, 5000),
        None => vec![],
    }
}

#[tokio::test]
async fn oversized_batches_are_supported() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    let events: Vec<Event> = (0..3).map(|offset| event(offset, 5, 1 << 20)).collect();
    streams.append(STREAM, TimeMs(5), &events).unwrap();
    fill(&mut streams, STREAM, 9);
    streams.append(STREAM, TimeMs(6), &[event(9, 6, 3 << 20)]).unwrap();
    streams.flush().unwrap();
    let reader = streams.reader();
    for from in 0..10 {
        let page = reader.read(STREAM, Offset(from), 10).unwrap().unwrap();
        assert_eq!(page.events[0].offset, Offset(from));
    }
    assert_eq!(all(&reader, STREAM, 1 << 21).len(), 10);
    drop(streams);
    assert_eq!(
        all(&open(&disk, &[(STREAM, 10)]).unwrap().reader(), STREAM, 1 << 21).len(),
        10
    );
}

#[tokio::test]
async fn invalid_offsets_and_names_are_rejected() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 3);
    assert!(matches!(
        streams.append(STREAM, TimeMs(1), &batch(4..5)),
        Err(Error::Order {
            expected: Offset(3),
            ..
        })
    ));
    assert!(matches!(
        streams.append(STREAM, TimeMs(1), &[event(3, 1, 1), event(5, 1, 1)]),
        Err(Error::Order { .. })
    ));
    streams.append(STREAM, TimeMs(1), &[]).unwrap();
    for name in ["", "..", "a/b", "A", ".hidden", "a\0", "é", &"x".repeat(300)] {
        assert!(
            matches!(streams.append(name, TimeMs(1), &batch(0..1)), Err(Error::Name(_))),
            "{name}"
        );
        assert!(open(&disk.kill(), &[(name, 0)]).is_err(), "{name}");
    }
    fill(&mut streams, STREAM, 6);
    assert_eq!(all(&streams.reader(), STREAM, 100), expected(0..6));
}

#[tokio::test]
async fn waiters_wake_on_append_and_close() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    let reader = streams.reader();
    let wait = |beyond: u64| {
        let reader = reader.clone();
        let (ended, end) = oneshot::channel();
        disk.environment().spawn("wait", async move {
            reader.wait_beyond(STREAM, Offset(beyond)).await;
            let _ = ended.send(());
        });
        end
    };
    let (first, mut second, mut third) = (wait(0), wait(3), wait(99));
    tokio::task::yield_now().await;
    fill(&mut streams, STREAM, 3);
    within(first).await;
    tokio::task::yield_now().await;
    assert!(second.try_recv().is_err(), "the end must exceed the awaited offset");
    fill(&mut streams, STREAM, 6);
    within(second).await;
    within(wait(0)).await;
    assert!(third.try_recv().is_err());
    drop(streams);
    within(third).await;
    within(wait(1000)).await;
    // Existing events remain readable after the writer is dropped.
    assert_eq!(all(&reader, STREAM, 100), expected(0..6));
}

async fn within(end: oneshot::Receiver<()>) {
    let environment = environment::real::environment();
    environment::timeout(&environment, Duration::from_secs(30), end)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn streams_work_on_real_files() {
    let directory = tempfile::tempdir().unwrap();
    let environment = environment::real::environment();
    let path = directory.path().join("streams");
    let mut streams = Streams::open(&environment, &path, OPTIONS, &BTreeMap::new(), &BTreeMap::new()).unwrap();
    fill(&mut streams, STREAM, 300);
    streams.sync().unwrap();
    drop(streams);
    assert!(path.join(STREAM).join("00000000000000000000.segment").exists());
    let positions = BTreeMap::from([(STREAM.to_owned(), Offset(150))]);
    let mut streams = Streams::open(&environment, &path, OPTIONS, &positions, &BTreeMap::new()).unwrap();
    fill(&mut streams, STREAM, 300);
    assert_eq!(all(&streams.reader(), STREAM, 1000), expected(0..300));
}

#[tokio::test]
async fn missing_segments_are_detected_and_installed() {
    let disk = CrashDisk::default();
    let environment = disk.environment();
    let disk_of = &*environment.disk;
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 300);
    streams.sync().unwrap();
    let mut known = KnownDigests::default();
    let listing = streams.listing();
    let wanted = listing.extents(disk_of, &mut known).unwrap();
    listing.check(disk_of).unwrap();
    assert!(wanted[STREAM].segments.len() > 3);
    let before = files(&disk);
    // Simulate a node that has some of the segments, later events, and a stream that is not in the snapshot.
    fill(&mut streams, STREAM, 420);
    fill(&mut streams, "other.stream", 9);
    drop(streams);
    let home = Path::new(DIRECTORY);
    let moved = wanted[STREAM].segments[1];
    let (from, to) = (Path::new("incoming"), segment_path(home, STREAM, moved.base));
    assert_eq!(missing(disk_of, home, &wanted).unwrap(), []);
    disk_of.create_dir_all(&from.join(STREAM)).unwrap();
    disk_of.rename(&to, &segment_path(from, STREAM, moved.base)).unwrap();
    assert_eq!(missing(disk_of, home, &wanted).unwrap(), [(STREAM.to_owned(), moved)]);
    place(disk_of, home, &wanted, from, &BTreeMap::new()).unwrap();
    // The operation is idempotent.
    place(disk_of, home, &wanted, from, &BTreeMap::new()).unwrap();
    assert_eq!(files(&disk), before);
    let streams = open(&disk, &[(STREAM, 300)]).unwrap();
    assert_eq!(all(&streams.reader(), STREAM, 1000), expected(0..300));
}

#[tokio::test]
async fn placed_segments_survive_failed_fsync() {
    for is_partly_known in [false, true] {
        let disk = CrashDisk::default();
        let extents = |streams: &Streams| streams.listing().extents(&disk, &mut KnownDigests::default()).unwrap();
        let mut streams = open(&disk, &[]).unwrap();
        fill(&mut streams, STREAM, 99);
        streams.sync().unwrap();
        let mut synced = extents(&streams);
        synced.retain(|_, _| is_partly_known);
        fill(&mut streams, STREAM, 300);
        disk.mark_pages_clean();
        let wanted = extents(&streams);
        drop(streams);
        place(&disk, Path::new(DIRECTORY), &wanted, Path::new("incoming"), &synced).unwrap();
        let streams = open(&disk.crash(&mut Rng(1)), &[(STREAM, 300)]).unwrap();
        assert_eq!(all(&streams.reader(), STREAM, 1000), expected(0..300));
    }
}

#[tokio::test]
async fn replay_rewrites_events_after_failed_fsync() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 99);
    streams.sync().unwrap();
    fill(&mut streams, STREAM, 300);
    disk.mark_pages_clean();
    let restarted = disk.kill();
    let mut streams = open(&restarted, &[(STREAM, 99)]).unwrap();
    fill(&mut streams, STREAM, 300);
    streams.sync().unwrap();
    let streams = open(&restarted.crash(&mut Rng(1)), &[(STREAM, 300)]).unwrap();
    assert_eq!(all(&streams.reader(), STREAM, 1000), expected(0..300));
}

#[tokio::test]
async fn listing_and_digest_checks_detect_corruption() {
    let disk = CrashDisk::default();
    let environment = disk.environment();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 200);
    let listing = streams.listing();
    let wanted = listing
        .extents(&*environment.disk, &mut KnownDigests::default())
        .unwrap();
    let first = segment_path(Path::new(DIRECTORY), STREAM, Offset(0));
    let whole = disk.get(&first);
    for at in [3, 40, 700, whole.len() - 1] {
        let file = environment.disk.open(&first).unwrap();
        file.write_all_at(&[whole[at] ^ 1], at as u64).unwrap();
        assert!(listing.check(&*environment.disk).is_err(), "byte {at}");
        // If a snapshot included these bytes, every node would treat the corrupt data as valid.
        let named = listing.extents(&*environment.disk, &mut KnownDigests::default());
        assert!(named.is_err(), "byte {at}");
        let missing = missing(&*environment.disk, Path::new(DIRECTORY), &wanted).unwrap();
        assert_eq!(missing.len(), 1, "byte {at}");
        file.write_all_at(&[whole[at]], at as u64).unwrap();
    }
    listing.check(&*environment.disk).unwrap();
}

#[tokio::test]
async fn corrupt_events_are_never_returned() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 99);
    let (reader, environment) = (streams.reader(), disk.environment());
    let (path, whole) = files(&disk).remove(0);
    let file = environment.disk.open(&path).unwrap();
    let read = || reader.read(STREAM, Offset(0), 1 << 20).map(|page| page.unwrap().events);
    let right = read().unwrap();
    for at in HEADER_BYTES..whole.len() {
        file.write_all_at(&[whole[at] ^ 2], at as u64).unwrap();
        match read() {
            // Events before the corruption are correct, and the next read fails.
            Ok(events) if events.len() < right.len() => {
                assert!(right.starts_with(&events), "byte {at}");
                let next = Offset(events.len() as u64);
                assert!(reader.read(STREAM, next, 1 << 20).is_err(), "byte {at}");
            }
            Ok(events) => assert!(events == right && is_epoch(&whole, at), "byte {at}"),
            Err(error) => assert!(matches!(error, Error::Damaged { .. }), "byte {at}: {error}"),
        }
        file.write_all_at(&[whole[at]], at as u64).unwrap();
    }
}

#[tokio::test]
async fn streams_beyond_open_limit_are_synced() {
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    let names: Vec<String> = (0..STREAMS_OPEN_MAX + 2)
        .map(|number| format!("7-t.{number}"))
        .collect();
    for name in &names {
        streams.append(name, TimeMs(1), &batch(0..2)).unwrap();
    }
    streams.flush().unwrap();
    let open_tails = streams
        .tails
        .values()
        .filter(|tail| tail.shared_stream.extent.read().segments[0].file.is_some());
    assert_eq!(
        [open_tails.count(), streams.unsynced.files.values().flatten().count()],
        [STREAMS_OPEN_MAX; 2]
    );
    streams.sync().unwrap();
    let ends: Vec<_> = names.iter().map(|name| (name.as_str(), 2)).collect();
    let again = open(&disk.crash(&mut Rng(7)), &ends).unwrap();
    assert_eq!(all(&again.reader(), &names[STREAMS_OPEN_MAX + 1], 1 << 20), batch(0..2));
}

#[tokio::test]
async fn large_entry_is_split_into_batches() {
    use machine::StateTxn;

    use crate::limits::STREAM_BATCH_BYTES;
    use crate::state::{MemoryBackend, State, StateOptions};

    for (is_split, ends) in [(false, &[5][..]), (true, &[2, 4, 5])] {
        let mut streams = open(&CrashDisk::default(), &[]).unwrap();
        let mut state = State::open(Arc::new(MemoryBackend::default()), StateOptions::default());
        let mut txn = crate::EntryTxn::new(&mut state);
        if is_split {
            txn.split_batches();
        }
        (0..5).for_each(|offset| txn.emit(STREAM, event(offset, 9, STREAM_BATCH_BYTES / 2).view()));
        txn.append_events(TimeMs(9), &mut streams).unwrap();
        let batches = streams.tails[STREAM].pending.iter().map(|chunk| chunk.next.0);
        assert_eq!(batches.collect::<Vec<_>>(), ends);
    }
}
