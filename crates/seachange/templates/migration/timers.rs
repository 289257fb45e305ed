//! Converts the payloads of pending timers. The types are copies, so that later changes of the application do not affect them.

use sdk::{Keys, Parts, Refusal};
use serde::{Deserialize, Serialize};

/// A payload before this migration.
#[derive(Serialize, Deserialize)]
struct Before {}

/// A payload after this migration.
#[derive(Serialize, Deserialize)]
struct After {}

pub fn parts() -> Parts {
    Parts::new().timers("{{command}}", up, down)
}

fn up(_payload: Before, _keys: &mut Keys<'_>) -> Result<After, Refusal> {
    todo!("convert the payload to the new layout")
}

fn down(_payload: After, _keys: &mut Keys<'_>) -> Result<Before, Refusal> {
    todo!("convert the payload back")
}
