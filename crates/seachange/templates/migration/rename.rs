//! Renames a table. `manifest.toml` has both names, and no code is needed.

use sdk::Parts;

pub fn parts() -> Parts {
    Parts::new()
}
