//! Opens the state of a node that has just stopped in this process.

use std::path::Path;
use std::sync::Arc;

use store::state::{Backend, Error, FjallBackend, FjallOptions};

/// fjall waits for about 200 ms in each attempt, so the attempts last for about a minute.
const ATTEMPTS: usize = 300;

/// Opens the state, retrying while tasks of the previous node still hold its lock. A real process would release the lock on exit.
pub fn open_state(directory: &Path) -> Result<Arc<dyn Backend>, Error> {
    let mut attempts = 1;
    loop {
        match FjallBackend::open(directory, FjallOptions::default()) {
            Err(Error::Store { detail, .. }) if detail.contains("Locked") && attempts < ATTEMPTS => attempts += 1,
            opened => return Ok(Arc::new(opened?)),
        }
    }
}
