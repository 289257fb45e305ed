//! A directory of compiled machine code, shared by the processes of a development build.
//!
//! The end-to-end tests start hundreds of processes that compile the same few modules, which would take half of their CPU
//! time. `.cargo/config.toml` sets [`VARIABLE`] for processes that Cargo starts. Release builds do not contain this module:
//! they never load machine code from disk.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use machine::Digest;
use wasmtime::{Engine, Module};

/// The environment variable that names the directory.
const VARIABLE: &str = "SEACHANGE_CODE_CACHE";

/// Returns the cached code for `wasm`, or compiles it.
pub(super) fn compile(engine: &Engine, wasm: &[u8]) -> wasmtime::Result<Module> {
    match std::env::var_os(VARIABLE).filter(|directory| !directory.is_empty()) {
        Some(directory) => compile_in(Path::new(&directory), engine, wasm),
        None => Module::new(engine, wasm),
    }
}

fn compile_in(directory: &Path, engine: &Engine, wasm: &[u8]) -> wasmtime::Result<Module> {
    let path = entry_path(directory, engine, wasm);
    if let Some(module) = load(&path, engine) {
        return Ok(module);
    }
    let module = Module::new(engine, wasm)?;
    if let Err(error) = store(directory, &path, &module) {
        tracing::debug!("cannot write {}: {error:#}", path.display());
    }
    Ok(module)
}

/// Returns a path that depends on the module, the engine's version and its configuration.
fn entry_path(directory: &Path, engine: &Engine, wasm: &[u8]) -> PathBuf {
    let mut configuration = DefaultHasher::new();
    engine.precompile_compatibility_hash().hash(&mut configuration);
    directory.join(format!("{}-{:016x}", Digest::of(wasm), configuration.finish()))
}

/// Reads an entry: the SHA-256 digest of the code, then the code. Returns `None` if it is missing or damaged.
#[allow(unsafe_code)] // Wasmtime cannot validate machine code.
fn load(path: &Path, engine: &Engine) -> Option<Module> {
    let bytes = fs::read(path).ok()?;
    let (digest, code) = bytes.split_first_chunk()?;
    if Digest::of(code) != Digest(*digest) {
        return None;
    }
    // SAFETY: The bytes must be unmodified output of `Module::serialize`. The digest rules out accidental damage, and the
    // directory is trusted like the rest of `target`, from which this executable runs.
    unsafe { Module::deserialize(engine, code) }.ok()
}

fn store(directory: &Path, path: &Path, module: &Module) -> wasmtime::Result<()> {
    static WRITES: AtomicU64 = AtomicU64::new(0);
    let code = module.serialize()?;
    let write = WRITES.fetch_add(1, Ordering::Relaxed);
    let temporary = path.with_extension(format!("{}-{write}", std::process::id()));
    fs::create_dir_all(directory)?;
    fs::write(&temporary, [&Digest::of(&code).0[..], &code].concat())?;
    Ok(fs::rename(temporary, path)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exporting(name: &str) -> Vec<u8> {
        wat::parse_str(format!("(module (func (export \"{name}\")))")).unwrap()
    }

    #[test]
    fn only_intact_entries_are_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let (directory, engine) = (directory.path(), Engine::default());
        let (one, other) = (exporting("one"), exporting("other"));
        let exports_one = || {
            compile_in(directory, &engine, &one)
                .unwrap()
                .get_export("one")
                .is_some()
        };
        assert!(exports_one());
        compile_in(directory, &engine, &other).unwrap();

        // Swapping the entries shows whether the entry or the compiler produced a module.
        let path = entry_path(directory, &engine, &one);
        let mut entry = fs::read(entry_path(directory, &engine, &other)).unwrap();
        fs::write(&path, &entry).unwrap();
        assert!(!exports_one());

        entry[0] ^= 1;
        fs::write(&path, &entry).unwrap();
        assert!(exports_one());
    }

    #[test]
    fn engine_configuration_selects_the_entry() {
        let mut config = wasmtime::Config::new();
        let canonical = Engine::new(config.cranelift_nan_canonicalization(true)).unwrap();
        let path = |engine: &Engine| entry_path(Path::new("cache"), engine, &exporting("one"));
        assert_ne!(path(&canonical), path(&Engine::default()));
    }
}
