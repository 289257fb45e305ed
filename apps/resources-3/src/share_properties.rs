//! The step from the layout of version 2, in which each resource has its own copy of its properties.

use sdk::{Group, Refusal};
use serde::{Deserialize, Serialize};

use crate::{Properties, Resource};

#[derive(Serialize, Deserialize)]
struct OldResource {
    kind: String,
    revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    changed_ms: Option<u64>,
}

pub(crate) fn up(group: &mut Group<'_>) -> Result<(), Refusal> {
    let Some(OldResource {
        kind,
        revision,
        changed_ms,
    }) = group.row("resources")?
    else {
        return Ok(());
    };
    let properties: Properties = group.row("properties")?.unwrap_or_default();
    let property_set = properties.key()?;
    group.put("property_sets", &property_set, &properties)?;
    group.put(
        "resources",
        &group.id(),
        &Resource {
            kind,
            revision,
            changed_ms,
            property_set,
        },
    )
}

pub(crate) fn down(group: &mut Group<'_>) -> Result<(), Refusal> {
    let Some(Resource {
        kind,
        revision,
        changed_ms,
        property_set,
    }) = group.row("resources")?
    else {
        return Ok(());
    };
    let properties: Properties = group.lookup("property_sets", &property_set)?.unwrap_or_default();
    group.put("properties", &group.id(), &properties)?;
    group.put(
        "resources",
        &group.id(),
        &OldResource {
            kind,
            revision,
            changed_ms,
        },
    )
}
