//! Converts each row of a table. The types are copies, so that later changes of the application do not affect them.

use sdk::{Parts, Refusal};
use serde::{Deserialize, Serialize};

/// A row before this migration, with all of its fields.
#[derive(Serialize, Deserialize)]
struct Before {}

/// A row after this migration, with all of its fields.
#[derive(Serialize, Deserialize)]
struct After {}

pub fn parts() -> Parts {
    Parts::new().rows("{{table}}", up, down)
}

fn up(_row: Before, _key: &[u8]) -> Result<After, Refusal> {
    todo!("convert the row to the new layout")
}

fn down(_row: After, _key: &[u8]) -> Result<Before, Refusal> {
    todo!("convert the row back")
}
