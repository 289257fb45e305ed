//! The backend of level 4, and the conversion to it.

use std::time::Duration;

use environment::real::RealDisk;
use machine::{RowSums, StateDigest};

use super::*;
use crate::snapshot::{self, FileList, Header, Reader, RowExport};
use crate::state::files::Origin;

const TABLE: TableId = TableId(16);

type Model = BTreeMap<Vec<u8>, Row>;

fn open(directory: &Path, cache_bytes: u64) -> Arc<DiskBackend> {
    let options = DiskOptions {
        cache_bytes,
        ..DiskOptions::default()
    };
    Arc::new(DiskBackend::open(directory, options).unwrap())
}

fn tree(directory: &Path) -> Arc<DiskBackend> {
    let backend = open(directory, 1 << 20);
    backend.convert().unwrap();
    until(&backend, |usage| usage.live_bytes.is_some());
    backend
}

/// Polls the progress of the compaction threads.
pub(super) fn until(backend: &DiskBackend, is_met: impl Fn(Usage) -> bool) -> Usage {
    for _ in 0..6000 {
        let usage = backend.usage().unwrap().unwrap();
        if is_met(usage) {
            return usage;
        }
        std::thread::park_timeout(Duration::from_millis(10));
    }
    panic!("the condition was not met: {:?}", backend.usage());
}

fn fill(backend: &dyn Backend, keys: impl Iterator<Item = u32>, document: Option<Vec<u8>>) {
    let row = document.map(|document| row(1, document));
    backend
        .write(
            keys.map(|key| (TABLE, key.to_be_bytes().to_vec().into(), row.clone()))
                .collect(),
        )
        .unwrap();
}

fn contents(view: &dyn View) -> Model {
    let mut rows = Model::new();
    view.rows(&mut |_, key, row| rows.insert(key.to_vec(), row.clone()).is_none())
        .unwrap();
    rows
}

fn sums(model: &Model) -> RowSums {
    let mut sums = RowSums::default();
    model.iter().for_each(|(key, row)| sums.add(TABLE, key, row));
    sums
}

fn assert_matches(backend: &DiskBackend, model: &Model) {
    assert!(contents(&*backend.view()) == *model);
    let descending = rows_of(backend, TABLE.0, "", None, true);
    assert!(
        descending
            .iter()
            .map(|(key, row)| (&key[..], row))
            .eq(model.iter().rev().map(|(key, row)| (&key[..], row)))
    );
    for key in (0..3000_u32).map(u32::to_be_bytes) {
        assert!(backend.get(TABLE, &key).unwrap().as_ref() == model.get(&key[..]));
    }
    for (start, reverse) in (0..3000_u32).step_by(37).zip([false, true].into_iter().cycle()) {
        let (range, mut found) = (
            start.to_be_bytes().to_vec()..(start + start % 23).to_be_bytes().to_vec(),
            Model::new(),
        );
        let visit = &mut |key: &[u8], row: &Row| found.insert(key.to_vec(), row.clone()).is_none();
        backend
            .scan(TABLE, &range.start, Some(&range.end), reverse, visit)
            .unwrap();
        assert!(found.iter().eq(model.range(range)));
    }
    let live = model.iter().map(|(key, row)| Size::of(TABLE, key, row).bytes).sum();
    assert_eq!(
        until(backend, |usage| usage.live_bytes.is_some()).live_bytes,
        Some(live)
    );
    backend.check_files().unwrap();
}

#[test]
fn tree_backend_conforms() {
    conforms(&*tree(tempfile::tempdir().unwrap().path()));
}

#[test]
fn deferred_writes_match_model_across_conversion() {
    let (directory, mut model, mut random) = (tempfile::tempdir().unwrap(), Model::new(), 1_u64);
    // The budgets hold everything, nothing, and only some filters.
    for cache_bytes in [1 << 20, 0, 8 << 10] {
        let backend = open(directory.path(), cache_bytes);
        let mut state = State::open(backend.clone(), StateOptions { cache_bytes: 256 << 10 });
        let (mut digest, mut frozen) = (
            StateDigest {
                rows: sums(&model).digested,
                history: 0,
            },
            None::<Checkpoint>,
        );
        for round in 0..10 {
            for _ in 0..800 {
                random = xxhash_rust::xxh3::xxh3_64(&random.to_le_bytes());
                let key = ((random >> 32) as u32 % 3000).to_be_bytes();
                let bytes = (random >> 8) as usize % if round % 4 == 1 { 20_000 } else { 1500 };
                let new = (!random.is_multiple_of(5)).then(|| row(round * 20, vec![random as u8; bytes]));
                let hashed = new.clone().map(|row| (row.clone(), RowHash::of(TABLE, &key, &row)));
                hashed.iter().for_each(|(_, hash)| digest.add(*hash));
                state
                    .replace_deferring(TABLE, &key, hashed)
                    .into_iter()
                    .for_each(|hash| digest.remove(hash));
                model.remove(&key[..]);
                model.extend(new.map(|row| (key.to_vec(), row)));
            }
            if round == 4 {
                backend.convert().unwrap();
            }
            // The previous checkpoint is written after later reads have been deferred.
            drop(frozen.take().map(|frozen| state.finish(frozen.write().unwrap())));
            frozen = state.freeze();
        }
        drop(state.finish(frozen.unwrap().write().unwrap()));
        assert_eq!(
            digest.rows.wrapping_sub(state.correction().get().unwrap().hash),
            sums(&model).digested
        );
        backend.discard_unconverted().unwrap();
        assert_matches(&backend, &model);
    }
    assert!(!directory.path().join("keyspaces").exists());
}

#[test]
fn deleting_rows_frees_space_beside_view() {
    let directory = tempfile::tempdir().unwrap();
    // With such a reserve, the disk is always low on space.
    let backend = DiskBackend::open(
        directory.path(),
        DiskOptions {
            reserve_bytes: u64::MAX,
            ..DiskOptions::default()
        },
    )
    .unwrap();
    fill(&backend, 0..2500, Some(vec![1; 4000]));
    backend.convert().unwrap();
    backend.discard_unconverted().unwrap();
    fill(&backend, 2500..5000, Some(vec![2; 4000]));
    let view = backend.view();
    // A fifth is relocated only when space is low.
    fill(&backend, (0..5000).step_by(5), None);
    until(&backend, |usage| usage.stored_bytes < 17_000_000);
    fill(&backend, (0..5000).step_by(2), None);
    until(&backend, |usage| usage.stored_bytes < 8_500_000);
    assert_eq!((contents(&*view).len(), contents(&*backend.view()).len()), (5000, 2000));
    drop(view);
    until(&backend, |_| {
        files::disk_usage(&[directory.path().to_owned()]) < 8_600_000
    });
}

#[test]
fn old_files_are_rewritten() {
    let directory = tempfile::tempdir().unwrap();
    let backend = tree(directory.path());
    fill(&*backend, 0..100, Some(vec![1; 300]));
    fill(&*backend, 1..100, None);
    drop(backend);
    for entry in std::fs::read_dir(directory.path().join("tree/tables")).unwrap() {
        std::fs::File::open(entry.unwrap().path())
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
    }
    let backend = open(directory.path(), 1 << 20);
    let is_old = |(_, origin): &(_, Origin)| matches!(origin, Origin::Link(path) if path.metadata().and_then(|it| it.modified()).is_ok_and(|time| time == std::time::UNIX_EPOCH));
    until(&backend, |_| !backend.view().files().unwrap().iter().any(is_old));
    assert_eq!(contents(&*backend.view()).len(), 1);
}

#[test]
fn replacing_large_row_skips_its_value() {
    let directory = tempfile::tempdir().unwrap();
    let (backend, key) = (tree(directory.path()), 7_u32.to_be_bytes());
    fill(&*backend, 0..1100, Some(vec![1; 4000]));
    std::fs::write(directory.path().join("tree/blobs/0"), "").unwrap();
    assert_eq!(
        backend.footprint(TABLE, &key).unwrap(),
        Footprint::of(TABLE, &key, &row(1, vec![1; 4000]))
    );
    assert!(matches!(backend.get(TABLE, &key), Err(Error::Damaged { .. })));
}

#[test]
fn damage_to_any_file_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let backend = tree(directory.path());
    fill(&*backend, 0..1100, Some(vec![1; 4000]));
    let view = backend.view();
    let sources = view.files().unwrap();
    for (victim, _) in &sources {
        for is_deleted in [false, true] {
            let copy = tempfile::tempdir().unwrap();
            DiskBackend::adopt(copy.path(), &sources).unwrap();
            let path = copy.path().join("tree").join(&victim.name);
            let mut bytes = std::fs::read(&path).unwrap();
            std::fs::remove_file(&path).unwrap();
            bytes[victim.bytes as usize / 2] ^= 1;
            if !is_deleted {
                std::fs::write(&path, bytes).unwrap();
            }
            let checked = DiskBackend::open(copy.path(), DiskOptions::default()).and_then(|it| it.check_files());
            assert!(matches!(checked, Err(Error::Damaged { .. })), "{victim:?}: {checked:?}");
        }
    }
}

#[test]
fn file_snapshot_exports_and_installs() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name| directory.path().join(name);
    let backend = tree(&at("state"));
    fill(&*backend, 0..3000, Some(vec![1; 300]));
    fill(&*backend, 100..110, Some(vec![2; 600_000]));
    let (view, mut header) = (backend.view(), Header::default());
    let model = contents(&*view);
    header.digest.rows = sums(&model).digested;
    let list = FileList::create(&RealDisk, &at("files"), &header, &view.files().unwrap(), false).unwrap();
    drop((view, backend));
    std::fs::remove_dir_all(at("state")).unwrap();

    let mut export = RowExport::open(&at("files"), &header, &list).unwrap();
    let (middle, whole) = (
        export.read(3_000_000, 1000).unwrap(),
        export.read(0, usize::MAX).unwrap(),
    );
    assert_eq!(
        (whole.len() as u64, &whole[3_000_000..3_001_000]),
        (export.bytes(), &middle[..])
    );
    std::fs::write(at("rows"), whole).unwrap();
    for name in ["files", "rows"] {
        let read = Reader::open(&RealDisk, &at(name))
            .unwrap()
            .rows(|_, _, _| Ok::<_, snapshot::Error>(()));
        assert_eq!(read.unwrap(), sums(&model));
    }
    list.install(&at("files"), &at("installed"), Origin::Link).unwrap();
    let installed = open(&at("installed"), 1 << 20);
    assert_matches(&installed, &model);
    fill(&*installed, 0..3000, None);
    assert_matches(&installed, &Model::new());
    list.verify(&at("files"), |_| true).unwrap();

    header.digest.rows += 1;
    let exported = RowExport::open(&at("files"), &header, &list)
        .unwrap()
        .read(0, usize::MAX);
    assert!(matches!(exported, Err(snapshot::Error::Damaged { .. })));
}

#[test]
fn unsafe_file_names_are_rejected() {
    for name in [
        "../identity",
        "/tables/1",
        "tables/../1",
        "tables/+1",
        "tables/1/2",
        "version",
        "",
    ] {
        assert!(
            !files::StateFile {
                name: name.to_owned(),
                bytes: 0,
                hash: 0
            }
            .has_valid_name(),
            "{name}"
        );
    }
}

fn has_file_with(directory: &Path, text: &[u8]) -> bool {
    std::fs::read_dir(directory).unwrap().flatten().any(|entry| {
        if entry.path().is_dir() {
            return has_file_with(&entry.path(), text);
        }
        // A compaction may have deleted the file.
        let bytes = std::fs::read(entry.path()).unwrap_or_default();
        bytes.windows(text.len()).any(|window| window == text)
    })
}

#[test]
fn erasure_rewrites_tables_and_blob_files() {
    let directory = tempfile::tempdir().unwrap();
    let backend = tree(directory.path());
    backend.discard_unconverted().unwrap();
    let document = |key: u32| match key {
        0 => b"small-secret".to_vec(),
        1 => b"large-secret".repeat(200),
        _ => vec![7; 64 << 10],
    };
    let write = |key: u32| (TABLE, key.to_be_bytes().to_vec().into(), Some(row(1, document(key))));
    let mut rows = Vec::from_iter((0..70).map(write));
    rows.push((TABLE, "secret-key".into(), Some(row(1, vec![1]))));
    backend.write(rows).unwrap();
    let old_view = backend.view();
    fill(&*backend, 0..2, Some(vec![1]));
    backend.write(vec![(TABLE, "secret-key".into(), None)]).unwrap();
    let expected = contents(&*backend.view());
    assert!(has_file_with(&directory.path().join("tree/blobs"), b"large-secret"));

    backend.begin_erasure().unwrap();
    until(&backend, |_| backend.erasure_progress() == ErasureProgress::InUse);
    assert!(has_file_with(directory.path(), b"small-secret"));
    drop(old_view);
    until(&backend, |_| backend.erasure_progress() == ErasureProgress::Done);
    assert!(!has_file_with(directory.path(), b"secret"));
    assert!(contents(&*backend.view()) == expected);
}
