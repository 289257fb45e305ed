//! Tests of index files, which let startup skip closed segments.

use super::*;

const END: u64 = 9000;
const LARGE: StreamOptions = StreamOptions {
    segment_bytes: 256 << 10,
};

fn open_large(disk: &CrashDisk, end: u64) -> Result<Streams, Error> {
    let positions = (end > 0)
        .then(|| (STREAM.to_owned(), Offset(end)))
        .into_iter()
        .collect();
    Streams::open(
        &disk.environment(),
        Path::new(DIRECTORY),
        LARGE,
        &positions,
        &BTreeMap::new(),
    )
}

fn indexed() -> (CrashDisk, Streams) {
    let disk = CrashDisk::default();
    let mut streams = open_large(&disk, 0).unwrap();
    fill(&mut streams, STREAM, END);
    streams.sync().unwrap();
    streams.reader().write_indexes().unwrap();
    (disk, streams)
}

fn index_files(disk: &CrashDisk) -> Vec<PathBuf> {
    let paths = disk.paths().into_iter();
    paths
        .filter(|path| super::super::index::base_of(path).is_some())
        .collect()
}

fn assert_readable(reader: &StreamReader) {
    let wanted = expected(0..END);
    for from in (0..END).step_by(293) {
        let page = reader.read(STREAM, Offset(from), 1).unwrap().unwrap();
        assert_eq!(page.events, wanted[from as usize..=from as usize]);
        let near = reader.near(STREAM, page.events[0].time).unwrap().0;
        assert!(near <= from && from - near < 800, "{near} for {from}");
    }
}

#[tokio::test]
async fn closed_segments_keep_only_an_outline_in_memory() {
    let (disk, streams) = indexed();
    let reopened = open_large(&disk.kill(), END).unwrap();
    assert_eq!(reopened.reader().spans(), streams.reader().spans());
    for streams in [streams, reopened] {
        assert_readable(&streams.reader());
        let extent = streams.tails[STREAM].shared_stream.extent.read();
        let (_, closed) = extent.segments.split_last().unwrap();
        assert_eq!((closed.len(), index_files(&disk).len()), (3, 3));
        assert!(closed.iter().all(|segment| segment.index.len() <= 16));
    }
}

#[tokio::test]
async fn damage_that_startup_skips_is_found_later() {
    let disk = indexed().0.kill();
    let first = segment_path(Path::new(DIRECTORY), STREAM, Offset(0));
    let mut bytes = disk.get(&first);
    bytes[HEADER_BYTES + 100] ^= 1;
    disk.set(&first, bytes.clone());
    let streams = open_large(&disk, END).expect("the segment is not read");
    let read = streams.reader().read(STREAM, Offset(0), 100);
    assert!(matches!(read, Err(Error::Damaged { .. })), "{read:?}");
    assert!(matches!(streams.listing().check(&disk), Err(Error::Damaged { .. })));
    bytes[HEADER_BYTES + 100] ^= 1;
    bytes.pop();
    disk.set(&first, bytes);
    assert!(
        matches!(open_large(&disk, END).err(), Some(Error::Damaged { .. })),
        "its size has changed"
    );
}

#[tokio::test]
async fn damaged_index_file_is_recreated() {
    let (disk, _) = indexed();
    let path = index_files(&disk).remove(0);
    let whole = disk.get(&path);
    for at in [0, 40, 70, whole.len() - 10] {
        let (disk, mut bytes) = (disk.kill(), whole.clone());
        bytes[at] ^= 1;
        disk.set(&path, bytes);
        assert_readable(&open_large(&disk, END).unwrap().reader());
        open_large(&disk, END).unwrap().reader().write_indexes().unwrap();
        assert_eq!(disk.get(&path), whole, "byte {at}");
    }
}

#[tokio::test]
async fn index_files_are_deleted_with_their_segments() {
    let (disk, mut streams) = indexed();
    let third = streams.reader().local_segments(STREAM)[2].base;
    let crashed = disk.kill();
    open_large(&crashed, third.0).unwrap();
    assert_eq!(index_files(&crashed).len(), 1, "the second segment can grow again");
    streams.trim([(STREAM.to_owned(), Some(third))].into());
    streams.flush().unwrap();
    let trimmed = streams.trimmed();
    streams.remove_trimmed(&trimmed).run().unwrap();
    assert_eq!(index_files(&disk).len(), 1);
}

#[tokio::test]
async fn remaining_bytes_are_never_underestimated() {
    let reader = indexed().1.reader();
    assert_eq!(reader.bytes_from("ledger.none", Offset(0)), None);
    assert_eq!(reader.bytes_from(STREAM, Offset(END)), Some(0));
    for (from, excess_max) in [(0, 200), (4500, 65 << 10), (END - 300, 5 << 10)] {
        let (mut next, mut actual) = (Offset(from), 0);
        while next.0 < END {
            let page = reader
                .read_batches(STREAM, next..Offset(END), 1 << 20)
                .unwrap()
                .unwrap();
            (next, actual) = (page.next, actual + page.batches.len() as u64);
        }
        let estimate = reader.bytes_from(STREAM, Offset(from)).unwrap();
        assert!(
            (actual..=actual + excess_max).contains(&estimate),
            "{estimate} for {actual}"
        );
    }
}
