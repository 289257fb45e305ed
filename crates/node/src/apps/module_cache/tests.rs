use std::fs;

use environment::real::RealDisk;
use machine::{ClusterId, Level, NodeId};

use super::*;

const COUNTER: &[u8] = include_bytes!("../../../../../apps/counter-wat/counter.wasm");

/// Returns one of several distinct modules whose machine code has the same size. They differ in a custom section.
fn module(number: u8) -> Vec<u8> {
    [COUNTER, &[0, 2, 1, b'a' + number]].concat()
}

fn id(number: u8) -> (Digest, MeterNumber) {
    (Digest::of(&module(number)), MeterNumber(host::meter::METER))
}

fn codes(numbers: &[u8]) -> Vec<Code> {
    let ids = numbers.iter().map(|number| id(*number));
    ids.map(|(module, meter)| Code::Wasm { module, meter }).collect()
}

fn try_open(data: &Path, bytes_max: u64, reserve_bytes: u64) -> Option<ModuleCache> {
    let identity = StoredIdentity {
        cluster: ClusterId(1),
        node: NodeId(1),
        nonce: 1,
        level: Level(1),
    };
    let limits = CacheLimits {
        bytes_max,
        reserve_bytes,
    };
    ModuleCache::open(Arc::new(RealDisk), data, &identity, limits, Arc::default())
}

fn open(data: &Path, bytes_max: u64) -> ModuleCache {
    try_open(data, bytes_max, 0).unwrap()
}

fn prepare(cache: &ModuleCache, number: u8, needed: &[u8]) {
    let prepared = cache.prepare(&Registry::new(Vec::new()), id(number), &module(number), &codes(needed));
    prepared.expect("the cache never fails a module");
}

fn path(cache: &ModuleCache, number: u8) -> PathBuf {
    let (module, meter) = id(number);
    cache.path(module, meter)
}

fn cached(cache: &ModuleCache) -> Vec<u8> {
    (0..4).filter(|number| path(cache, *number).is_file()).collect()
}

#[test]
fn full_cache_evicts_only_unneeded_modules() {
    let data = tempfile::tempdir().unwrap();
    let cache = open(data.path(), u64::MAX);
    prepare(&cache, 0, &[0]);
    let size = cache.metrics.bytes.get();
    assert_eq!(size, fs::metadata(path(&cache, 0)).unwrap().len());

    let cache = open(data.path(), 2 * size);
    prepare(&cache, 1, &[1]);
    assert_eq!(cached(&cache), [0, 1], "the cache is exactly at its limit");
    prepare(&cache, 2, &[1, 2]);
    assert_eq!((cached(&cache), cache.metrics.write_failures.get()), (vec![1, 2], 0));
    prepare(&cache, 3, &[1, 2, 3]);
    assert_eq!((cached(&cache), cache.metrics.write_failures.get()), (vec![1, 2], 1));

    let lowered = open(data.path(), 2 * size - 1);
    assert_eq!((cached(&lowered).len(), lowered.metrics.bytes.get()), (1, size));
}

#[test]
fn cleanup_deletes_only_unused_cache_files() {
    let data = tempfile::tempdir().unwrap();
    let cache = open(data.path(), u64::MAX);
    prepare(&cache, 0, &[0]);
    prepare(&cache, 1, &[1]);
    let unfinished = path(&cache, 2).with_extension(TEMPORARY_EXTENSION);
    let unrelated = cache.directory.join("notes.code");
    for file in [&unfinished, &unrelated] {
        fs::write(file, "x").unwrap();
    }
    let cache = open(data.path(), u64::MAX);
    assert_eq!((cached(&cache), unfinished.exists()), (vec![0, 1], false));
    cache.retain(&codes(&[1]));
    assert_eq!((cached(&cache), unrelated.exists()), (vec![1], true));
}

#[test]
fn disk_reserve_is_not_used() {
    let data = tempfile::tempdir().unwrap();
    let cache = try_open(data.path(), u64::MAX, u64::MAX).unwrap();
    prepare(&cache, 0, &[0]);
    assert_eq!((cached(&cache), cache.metrics.write_failures.get()), (vec![], 1));
}

#[test]
fn io_errors_do_not_fail_the_module() {
    // File permissions would not stop a test that runs as root, so the paths have the wrong type instead.
    let data = tempfile::tempdir().unwrap();
    let directory = data.path().join(MODULE_CACHE_DIRECTORY);
    fs::write(&directory, "").unwrap();
    let cache = open(data.path(), u64::MAX);
    prepare(&cache, 0, &[0]);
    cache.retain(&[]);

    fs::remove_file(&directory).unwrap();
    fs::create_dir_all(path(&cache, 0)).unwrap();
    prepare(&cache, 0, &[0]);
    prepare(&cache, 1, &[0, 1]);
    assert_eq!((cached(&cache), cache.metrics.write_failures.get()), (vec![1], 2));
}

#[test]
fn limit_of_zero_disables_the_cache() {
    assert!(try_open(Path::new("unused"), 0, 0).is_none());
}
