//! Converts the contexts of pending calls. The types are copies, so that later changes of the application do not affect them.

use sdk::{Keys, Parts, Refusal};
use serde::{Deserialize, Serialize};

/// A context before this migration.
#[derive(Serialize, Deserialize)]
struct Before {}

/// A context after this migration.
#[derive(Serialize, Deserialize)]
struct After {}

pub fn parts() -> Parts {
    Parts::new().calls("{{command}}", up, down)
}

fn up(_context: Before, _keys: &mut Keys<'_>) -> Result<After, Refusal> {
    todo!("convert the context to the new layout")
}

fn down(_context: After, _keys: &mut Keys<'_>) -> Result<Before, Refusal> {
    todo!("convert the context back")
}
