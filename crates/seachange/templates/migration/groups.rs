//! Converts groups of rows. `manifest.toml` declares their tables. The types are copies, so that later changes of the
//! application do not affect them.

use sdk::{Group, Parts, Refusal};
use serde::{Deserialize, Serialize};

/// A row before this migration, with all of its fields.
#[derive(Serialize, Deserialize)]
struct Before {}

/// A row after this migration, with all of its fields.
#[derive(Serialize, Deserialize)]
struct After {}

pub fn parts() -> Parts {
    Parts::new().groups(up, down)
}

fn up(group: &mut Group<'_>) -> Result<(), Refusal> {
    for (key, row) in group.rows::<Before>("{{table}}")? {
        group.put("{{table}}", &key, &to_after(row))?;
    }
    Ok(())
}

fn down(group: &mut Group<'_>) -> Result<(), Refusal> {
    for (key, row) in group.rows::<After>("{{table}}")? {
        group.put("{{table}}", &key, &to_before(row))?;
    }
    Ok(())
}

fn to_after(_row: Before) -> After {
    todo!("convert the row to the new layout")
}

fn to_before(_row: After) -> Before {
    todo!("convert the row back")
}
