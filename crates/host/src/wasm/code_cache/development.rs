//! A directory of compiled modules that all processes of a development build share.
//!
//! The end-to-end tests start hundreds of new nodes that compile the same few modules, which would take half of their
//! CPU time. `.cargo/config.toml` sets [`VARIABLE`] for processes that Cargo starts. This cache replaces only the call
//! to the compiler, so a node's own cache behaves as it does in a release build, which does not contain this module.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use machine::Digest;
use wasmtime::{Engine, Module};

use super::{CacheEntry, Key};

/// The environment variable that names the directory.
const VARIABLE: &str = "SEACHANGE_CODE_CACHE";

/// Returns the cached code for `wasm`, or compiles it.
pub(in crate::wasm) fn compile(engine: &Engine, wasm: &[u8]) -> wasmtime::Result<Module> {
    match std::env::var_os(VARIABLE).filter(|directory| !directory.is_empty()) {
        Some(directory) => compile_in(Path::new(&directory), engine, wasm),
        None => Module::new(engine, wasm),
    }
}

fn compile_in(directory: &Path, engine: &Engine, wasm: &[u8]) -> wasmtime::Result<Module> {
    let key = key_of(engine, wasm);
    let path = directory.join(key.0.to_string());
    if let Some(module) = read(&path).and_then(|entry| entry.load(engine, key).ok()) {
        return Ok(module);
    }
    let module = Module::new(engine, wasm)?;
    if let Err(error) = write(directory, &path, &CacheEntry::new(key, &module)?) {
        tracing::debug!("cannot write {}: {error}", path.display());
    }
    Ok(module)
}

fn key_of(engine: &Engine, wasm: &[u8]) -> Key {
    Key::new(engine, Digest::of(VARIABLE.as_bytes()), Digest::of(wasm))
}

#[allow(unsafe_code)] // Wasmtime cannot validate machine code.
fn read(path: &Path) -> Option<CacheEntry> {
    let bytes = fs::read(path).ok()?;
    // SAFETY: The directory is trusted like the rest of `target`, from which this executable runs.
    Some(unsafe { CacheEntry::from_trusted(bytes) })
}

fn write(directory: &Path, path: &Path, entry: &CacheEntry) -> std::io::Result<()> {
    static WRITES: AtomicU64 = AtomicU64::new(0);
    let write = WRITES.fetch_add(1, Ordering::Relaxed);
    let temporary = path.with_extension(format!("{}-{write}", std::process::id()));
    fs::create_dir_all(directory)?;
    fs::write(&temporary, entry.as_bytes())?;
    fs::rename(temporary, path)
}

#[cfg(test)]
mod tests {
    use super::super::tests::exporting;
    use super::*;

    #[test]
    fn only_intact_entries_are_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let (directory, engine, one) = (directory.path(), Engine::default(), exporting("one"));
        let exports_one = || {
            let module = compile_in(directory, &engine, &one).unwrap();
            module.get_export("one").is_some()
        };
        assert!(exports_one());
        let key = key_of(&engine, &one);
        let path = directory.join(key.0.to_string());
        assert!(path.exists());

        // Another module's code under the same key shows whether the entry or the compiler produced a module.
        let other = Module::new(&engine, exporting("other")).unwrap();
        let CacheEntry(mut entry) = CacheEntry::new(key, &other).unwrap();
        fs::write(&path, &entry).unwrap();
        assert!(!exports_one());

        entry[0] ^= 1;
        fs::write(&path, &entry).unwrap();
        assert!(exports_one());
    }
}
