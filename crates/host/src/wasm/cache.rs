//! A process-wide cache of compiled modules. A module is compiled only once, even if it is installed twice or several
//! nodes in the process use it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use machine::{Digest, MeterNumber};
use parking_lot::Mutex;

use super::Module;
use crate::PrepareError;

/// The module's digest and meter version.
type Key = (Digest, MeterNumber);
/// A weak reference to a compiled module. Its lock is held during compilation.
type Slot = Arc<Mutex<Weak<Module>>>;

static SLOTS: Mutex<BTreeMap<Key, Slot>> = Mutex::new(BTreeMap::new());

/// Returns the compiled module for `key`, calling `compile` if it is not cached. Concurrent callers for the same key
/// wait for the first.
///
/// # Errors
/// Returns the error of `compile`.
pub(crate) fn compile_once(
    key: Key,
    compile: impl FnOnce() -> Result<Module, PrepareError>,
) -> Result<Arc<Module>, PrepareError> {
    let slot = {
        let mut slots = SLOTS.lock();
        // Unused slots are removed only here, on insertion.
        slots.retain(|_, slot| Arc::strong_count(slot) > 1 || slot.lock().strong_count() > 0);
        slots.entry(key).or_default().clone()
    };
    let mut compiled = slot.lock();
    if let Some(module) = compiled.upgrade() {
        return Ok(module);
    }
    let module = Arc::new(compile()?);
    *compiled = Arc::downgrade(&module);
    Ok(module)
}
