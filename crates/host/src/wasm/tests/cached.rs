//! Preparing modules from cache entries.

use super::*;
use crate::wasm::Module;
use crate::wasm::code_cache::Key;
use crate::{CacheEntry, CacheLookup, CachedModule};

const OWNER: Digest = Digest([1; 32]);

/// Returns a guest that replies with `number`. Each test uses its own numbers, because a process shares its modules.
fn replying(number: u32) -> Vec<u8> {
    let body = format!("(i32.store (i32.const 40001) (i32.const {number})) (call $done (i32.const 4))");
    wat::parse_str(guest(&body)).expect("valid WAT")
}

fn prepare(registry: &Registry, module: &[u8], owner: Digest, entry: Option<&CacheEntry>) -> CachedModule {
    let prepared = registry.prepare_cached(Digest::of(module), registry.meter(), module, owner, entry);
    prepared.expect("the module is ready")
}

/// Prepares a module in a new registry, and returns the result and the module's reply.
fn restart(module: &[u8], owner: Digest, entry: Option<&CacheEntry>) -> (CachedModule, CallOutcome) {
    let registry = Registry::new(Vec::new());
    let cached = prepare(&registry, module, owner, entry);
    let mut host = registry.host();
    let reply = host.call(&manifest("a"), &code(module), apply(b""), &mut Memory::default());
    (cached, reply.expect("the engine works"))
}

/// Returns an entry with the key of `module` and the machine code of `other`.
fn substituted(module: &[u8], other: &[u8]) -> CacheEntry {
    let module = Module::prepare(module).expect("accepted");
    let engine = &module.engine.wasmtime;
    let instrumented = crate::wasm::instrument(other).unwrap_or_else(|_| other.to_vec());
    let other = wasmtime::Module::new(engine, instrumented).expect("compiles");
    CacheEntry::new(Key::new(engine, OWNER, module.instrumented()), &other).expect("serializes")
}

#[test]
fn entry_restores_the_same_module() {
    let module = replying(7001);
    let (first, reply) = restart(&module, OWNER, None);
    assert_eq!((first.lookup, &reply), (CacheLookup::Miss, &counted(7001)));
    let (second, again) = restart(&module, OWNER, first.replacement.as_ref());
    assert_eq!((second.lookup, again), (CacheLookup::Hit, reply));
    assert_eq!(second.instrumented, first.instrumented);
    assert!(second.replacement.is_none());
}

#[test]
fn hit_does_not_compile() {
    let module = replying(7002);
    let entry = substituted(&module, &replying(7003));
    assert_eq!(restart(&module, OWNER, Some(&entry)).1, counted(7003));
    let (foreign, reply) = restart(&module, Digest([2; 32]), Some(&entry));
    assert_eq!((foreign.lookup, reply), (CacheLookup::Stale, counted(7002)));
    assert!(foreign.replacement.is_some());
}

#[test]
fn unusable_code_is_compiled_again() {
    let module = replying(7004);
    let entry = substituted(&module, &wat::parse_str("(module)").expect("valid WAT"));
    let (cached, reply) = restart(&module, OWNER, Some(&entry));
    assert_eq!((cached.lookup, reply), (CacheLookup::Stale, counted(7004)));
}

#[test]
fn module_in_memory_fills_another_cache() {
    let (module, peer) = (replying(7005), Digest([2; 32]));
    let registries = [(); 3].map(|()| Registry::new(Vec::new()));
    let own = prepare(&registries[0], &module, OWNER, None).replacement;
    let copied = prepare(&registries[1], &module, peer, own.as_ref());
    assert_eq!(copied.lookup, CacheLookup::Stale);
    let replaced = prepare(&registries[2], &module, peer, copied.replacement.as_ref());
    assert_eq!(replaced.lookup, CacheLookup::Hit);
}
