//! Serialization of compiled modules, so that another process can load them instead of compiling them.
//!
//! Wasmtime executes whatever it deserializes. It checks only that the code names the same major version and compatible
//! settings: it has no checksum, and does not know from which module the code was compiled. A [`CacheEntry`] adds both.

#[cfg(debug_assertions)]
pub(super) mod development;
#[cfg(test)]
mod tests;

use std::hash::{Hash, Hasher};

use machine::Digest;
use wasmtime::{Engine, Module};

use super::meter::METER;

/// The magic bytes and the format number with which an entry starts.
const PREFIX: &[u8; 12] = b"SEACODE\n\x01\0\0\0";

/// The result of looking up a module in a cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CacheLookup {
    /// The entry is usable, and the module was not compiled.
    Hit,
    /// There is no entry.
    Miss,
    /// The entry is intact, but was written for another module, owner, release or engine configuration.
    Stale,
    /// The entry does not match its checksum.
    Damaged,
}

/// The digest of everything that must be equal for machine code to be reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Key(Digest);

impl Key {
    pub(super) fn new(engine: &Engine, owner: Digest, instrumented: Digest) -> Key {
        let mut input = HashInput::default();
        // A release can contain a fix in the code generator without a new version of Wasmtime.
        (env!("CARGO_PKG_VERSION"), METER, owner.0, instrumented.0).hash(&mut input);
        // This covers Wasmtime's exact version, the target, the CPU features that the code may use, the compiler's
        // flags, the memory layout and the WebAssembly features.
        engine.precompile_compatibility_hash().hash(&mut input);
        Key(Digest::of(&input.0))
    }
}

/// A collector of the bytes that a [`Hash`] implementation writes, for use with a cryptographic hash function.
#[derive(Default)]
struct HashInput(Vec<u8>);

impl Hasher for HashInput {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        let Digest(digest) = Digest::of(&self.0);
        u64::from_le_bytes(std::array::from_fn(|at| digest[at]))
    }
}

/// The stored form of a compiled module: a prefix, the key, the machine code, and the SHA-256 digest of all three.
pub struct CacheEntry(Vec<u8>);

impl CacheEntry {
    /// Wraps the stored bytes of an entry. They may be damaged, truncated or out of date.
    ///
    /// # Safety
    /// The bytes must come from storage that is as trusted as this executable. The checksum detects accidents, but an
    /// attacker can compute a valid one for arbitrary machine code.
    #[allow(unsafe_code)] // The caller vouches for the storage.
    #[must_use]
    pub unsafe fn from_trusted(bytes: Vec<u8>) -> CacheEntry {
        CacheEntry(bytes)
    }

    /// Returns the bytes to store.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn new(key: Key, module: &Module) -> wasmtime::Result<CacheEntry> {
        let mut bytes = [&PREFIX[..], &key.0.0, &module.serialize()?].concat();
        let checksum = Digest::of(&bytes);
        bytes.extend_from_slice(&checksum.0);
        Ok(CacheEntry(bytes))
    }

    /// Returns the machine code if the entry is intact and has this key.
    pub(super) fn verify(&self, key: Key) -> Result<&[u8], CacheLookup> {
        let (content, checksum) = self.0.split_last_chunk().ok_or(CacheLookup::Damaged)?;
        if Digest::of(content) != Digest(*checksum) {
            return Err(CacheLookup::Damaged);
        }
        let keyed = content.strip_prefix(PREFIX).ok_or(CacheLookup::Stale)?;
        keyed.strip_prefix(&key.0.0).ok_or(CacheLookup::Stale)
    }

    /// Verifies the entry, and loads its machine code.
    #[allow(unsafe_code)] // Wasmtime cannot validate machine code.
    pub(super) fn load(&self, engine: &Engine, key: Key) -> Result<Module, CacheLookup> {
        let code = self.verify(key)?;
        // SAFETY: The code must be unmodified output of `Module::serialize`. The checksum rules out damage, and the
        // caller of `from_trusted` rules out forgery. The code is copied from memory instead of being mapped from the
        // file, so it cannot change after the check.
        unsafe { Module::deserialize(engine, code) }.map_err(|_| CacheLookup::Stale)
    }
}
