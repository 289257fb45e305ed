use wasmtime::Config;

use super::*;

pub(super) fn exporting(name: &str) -> Vec<u8> {
    wat::parse_str(format!("(module (func (export \"{name}\")))")).unwrap()
}

fn key(engine: &Engine) -> Key {
    Key::new(engine, Digest::of(b"owner"), Digest::of(b"module"))
}

fn entry(engine: &Engine) -> CacheEntry {
    CacheEntry::new(key(engine), &Module::new(engine, exporting("one")).unwrap()).unwrap()
}

/// Returns an engine that uses no optional CPU features, like a node's.
fn engine_with(configure: impl FnOnce(&mut Config) -> &mut Config) -> Engine {
    let mut config = Config::new();
    config.target(&target_lexicon::HOST.to_string()).unwrap();
    Engine::new(configure(&mut config)).unwrap()
}

#[test]
fn damage_is_detected_before_loading() {
    let engine = Engine::default();
    let (key, CacheEntry(intact)) = (key(&engine), entry(&engine));
    let load = |bytes: Vec<u8>| CacheEntry(bytes).load(&engine, key).err();
    assert_eq!(load(intact.clone()), None);
    // Every byte of the header and the checksum, and a sample of the code.
    for at in (0..intact.len()).filter(|at| *at < 48 || at % 61 == 0 || at + 36 > intact.len()) {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        assert_eq!(load(flipped), Some(CacheLookup::Damaged), "byte {at}");
        assert_eq!(load(intact[..at].to_vec()), Some(CacheLookup::Damaged), "length {at}");
    }
    assert_eq!(load([&intact[..], &[0]].concat()), Some(CacheLookup::Damaged));
    assert_eq!(load(vec![0; intact.len()]), Some(CacheLookup::Damaged));
}

#[test]
fn newer_format_is_stale() {
    let engine = Engine::default();
    let CacheEntry(mut bytes) = entry(&engine);
    bytes.truncate(bytes.len() - 32);
    bytes[8] = 2;
    let checksum = Digest::of(&bytes);
    bytes.extend(checksum.0);
    assert_eq!(CacheEntry(bytes).verify(key(&engine)), Err(CacheLookup::Stale));
}

#[test]
fn key_covers_owner_module_and_engine() {
    let engine = engine_with(|config| config);
    let entry = entry(&engine);
    assert!(entry.verify(key(&engine_with(|config| config))).is_ok());
    for other in [
        Key::new(&engine, Digest::of(b"peer"), Digest::of(b"module")),
        Key::new(&engine, Digest::of(b"owner"), Digest::of(b"other")),
        key(&engine_with(|config| config.cranelift_nan_canonicalization(true))),
        key(&engine_with(|config| config.memory_reservation(1 << 20))),
    ] {
        assert_eq!(entry.verify(other), Err(CacheLookup::Stale));
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
#[allow(unsafe_code)] // Wasmtime has no safe way to select CPU features.
fn key_covers_cpu_features() {
    // SAFETY: The engine runs no code.
    let with_sse3 = engine_with(|config| unsafe { config.cranelift_flag_enable("has_sse3") });
    assert_ne!(key(&with_sse3), key(&engine_with(|config| config)));
}
