//! Tests of offloaded segments: eviction, reads through the cache, and recovery.

use machine::Index;

use super::*;
use crate::streams::tiering::BlockRef;

const END: u64 = 900;
const OFFLOADED: usize = 3;
const MEDIUM: StreamOptions = StreamOptions {
    segment_bytes: 16 << 10,
};

/// A stream whose first segments are offloaded, and the objects of their blocks.
struct Tiered {
    disk: CrashDisk,
    streams: Streams,
    offloaded: Arc<Offloaded>,
    objects: BTreeMap<(Index, usize), Vec<u8>>,
}

fn open_with(disk: &CrashDisk, end: u64, offloaded: &Arc<Offloaded>) -> Result<Streams, Error> {
    let positions = (end > 0)
        .then(|| (STREAM.to_owned(), Offset(end)))
        .into_iter()
        .collect();
    let (environment, starts) = (disk.environment(), BTreeMap::new());
    Streams::open_tiered(
        &environment,
        Path::new(DIRECTORY),
        MEDIUM,
        &positions,
        &starts,
        offloaded,
    )
}

impl Tiered {
    fn new() -> Tiered {
        let disk = CrashDisk::default();
        let mut streams = open_with(&disk, 0, &Arc::default()).unwrap();
        fill(&mut streams, STREAM, END);
        streams.sync().unwrap();
        let (mut segments, mut objects, mut next) = (Vec::new(), BTreeMap::new(), Offset(0));
        for upload in 0..OFFLOADED as u64 {
            let closed = streams.reader().closed_segment(STREAM, next).unwrap();
            let mut segment = closed.describe(4 << 10, 0).unwrap();
            (segment.upload, next) = (Index(upload), segment.end);
            let segment = Arc::new(segment);
            objects.extend(BlockRef::all(&segment).map(|block| (block.id(), closed.read_block(&block).unwrap())));
            segments.push(segment);
        }
        assert!(objects.len() > 2 * OFFLOADED);
        let offloaded = Arc::new([(STREAM.to_owned(), Arc::new(segments))].into());
        streams.set_offloaded(&offloaded);
        streams.flush().unwrap();
        Tiered {
            disk,
            streams,
            offloaded,
            objects,
        }
    }

    fn evict_all(&mut self) {
        self.streams.evict(STREAM, Offset(END));
        let trimmed = self.streams.trimmed();
        self.streams.remove_trimmed(&trimmed).run().unwrap();
    }

    /// Reads every event through a cache that retains nothing. Returns the number of downloads.
    fn read_all(&self, reader: &StreamReader) -> usize {
        let (mut events, mut held, mut downloads) = (Vec::new(), None, 0);
        while (events.len() as u64) < END {
            match reader.read(STREAM, Offset(events.len() as u64), 1000) {
                Ok(page) => events.extend(page.unwrap().events),
                Err(Error::Offloaded(block)) => {
                    let object = self.objects[&block.id()].clone();
                    assert!(block.matches(&object));
                    held.replace(reader.block_cache().insert(&block, object, 0));
                    downloads += 1;
                }
                Err(error) => panic!("{error}"),
            }
        }
        assert_eq!((events, reader.block_cache().bytes()), (expected(0..END), 0));
        downloads
    }
}

#[tokio::test]
async fn evicted_segments_are_read_from_blocks() {
    let mut tiered = Tiered::new();
    let (reader, files_before) = (tiered.streams.reader(), tiered.disk.paths().len());
    let spans = reader.spans();
    assert_eq!(tiered.read_all(&reader), 0, "local copies are preferred");
    tiered.evict_all();
    assert_eq!(
        tiered.disk.paths().len(),
        files_before - OFFLOADED,
        "only offloaded segments are evicted"
    );
    assert_eq!(tiered.read_all(&reader), tiered.objects.len());
    assert_eq!(reader.spans(), spans, "retention counts offloaded segments");
    for event in expected(0..END) {
        let near = reader.near(STREAM, event.time).unwrap();
        assert!(near <= event.offset && event.offset.0 - near.0 < 60);
    }
}

#[tokio::test]
async fn eviction_waits_for_a_later_checkpoint() {
    let mut tiered = Tiered::new();
    let (before, earlier) = (tiered.disk.paths(), tiered.streams.trimmed());
    tiered.streams.evict(STREAM, Offset(END));
    tiered.streams.remove_trimmed(&earlier).run().unwrap();
    assert_eq!(tiered.disk.paths(), before);
    assert!(tiered.streams.has_new_trims(), "a checkpoint is due");
}

#[tokio::test]
async fn snapshots_omit_offloaded_segments() {
    let tiered = Tiered::new();
    let listed = tiered
        .streams
        .listing()
        .extents(&tiered.disk, &mut KnownDigests::default());
    let first = listed.unwrap()[STREAM].segments[0].base;
    assert_eq!(first, tiered.offloaded[STREAM][OFFLOADED - 1].end);
}

#[tokio::test]
async fn any_subset_of_evicted_files_may_remain() {
    let tiered = Tiered::new();
    for absent in 0..1 << (OFFLOADED + 1) {
        let disk = tiered.disk.kill();
        for (position, path) in disk.paths().iter().enumerate() {
            if (absent >> position) & 1 == 1 {
                environment::Disk::remove_file(&disk, path).unwrap();
            }
        }
        match open_with(&disk, END, &tiered.offloaded) {
            Ok(streams) if absent < 1 << OFFLOADED => assert_eq!(tiered.read_all(&streams.reader()) > 0, absent > 0),
            Err(Error::Damaged { .. }) if absent >= 1 << OFFLOADED => {}
            other => panic!("{absent:b}: {:?}", other.err()),
        }
    }
}

#[tokio::test]
async fn differing_local_copy_is_detected() {
    let tiered = Tiered::new();
    let closed = tiered.streams.reader().closed_segment(STREAM, Offset(0)).unwrap();
    let block = BlockRef::new(tiered.offloaded[STREAM][0].clone(), 0).unwrap();
    let (object, path) = (&tiered.objects[&block.id()], tiered.disk.paths().remove(0));
    let (whole, file) = (
        tiered.disk.get(&path),
        environment::Disk::open(&tiered.disk, &path).unwrap(),
    );
    for at in HEADER_BYTES..600 {
        file.write_all_at(&[whole[at] ^ 1], at as u64).unwrap();
        assert_eq!(
            closed.contains(&block, object).unwrap(),
            is_epoch(&whole, at),
            "byte {at}"
        );
        assert_eq!(closed.describe(4 << 10, 0).is_ok(), is_epoch(&whole, at), "byte {at}");
        assert!(!block.matches(&closed.read_block(&block).unwrap()));
        file.write_all_at(&[whole[at]], at as u64).unwrap();
    }
}

#[tokio::test]
async fn cache_evicts_least_recently_used_block() {
    let tiered = Tiered::new();
    let (reader, blocks) = (
        tiered.streams.reader(),
        Vec::from_iter(BlockRef::all(&tiered.offloaded[STREAM][0])),
    );
    let cache = reader.block_cache();
    for number in [0, 1, 0, 2] {
        if cache.get(&blocks[number]).is_none() {
            cache.insert(&blocks[number], vec![0; 10], 20);
        }
    }
    assert_eq!(
        [0, 1, 2].map(|number| cache.get(&blocks[number]).is_some()),
        [true, false, true]
    );
    assert_eq!(cache.bytes(), 20);
}

#[tokio::test]
async fn only_pinned_segments_outlast_eviction() {
    let Tiered {
        disk,
        mut streams,
        offloaded,
        ..
    } = Tiered::new();
    let (segments, disk) = (&offloaded[STREAM], disk.environment().disk);
    let paths = Vec::from_iter(
        segments
            .iter()
            .map(|it| crate::streams::segment_path(Path::new(DIRECTORY), STREAM, it.base)),
    );
    let existing = || Vec::from_iter(paths.iter().map(|path| disk.exists(path).unwrap()));
    let pinned = streams.reader().pin([paths[1].clone()].into());
    streams.evict(STREAM, Offset(END));
    let trimmed = streams.trimmed();
    streams.remove_trimmed(&trimmed).run().unwrap();
    assert_eq!(existing(), [false, true, false]);
    assert_eq!(streams.reader().pinned_bytes()[STREAM], segments[1].bytes);
    drop(pinned);
    streams.remove_postponed().run().unwrap();
    assert_eq!(existing(), [false; 3]);
}

#[tokio::test]
async fn placeholder_reports_its_range() {
    let Tiered { disk, offloaded, .. } = Tiered::new();
    let (lost, files) = (&offloaded[STREAM][1], disk.environment().disk);
    let path = crate::streams::segment_path(Path::new(DIRECTORY), STREAM, lost.base);
    files.remove_file(&path).unwrap();
    crate::streams::lost::write_placeholder(&*files, &path, lost.base..lost.end, 3 << 20, lost.last).unwrap();
    let streams = open_with(&disk, END, &Arc::default()).unwrap();
    streams.listing().check(&*files).unwrap();
    for offset in [lost.base.0 - 1, lost.base.0, lost.end.0 - 1, lost.end.0].map(Offset) {
        match streams.reader().read(STREAM, offset, 100) {
            Err(Error::Lost { next }) => assert!(next == lost.end && (lost.base..lost.end).contains(&offset)),
            read => assert_eq!(read.unwrap().unwrap().events[0].offset, offset),
        }
    }
}
