//! A collection's validation and retention rules, which are stored under its name in the manifest's `[config]` section.

use sdk::{Context, Refusal};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::stored::check_name;

/// The rules of a collection.
#[derive(Debug, Default, Deserialize)]
pub struct Rules {
    /// The JSON Schema that documents must satisfy.
    #[serde(default)]
    pub schema: Option<Box<RawValue>>,
    /// The number of earlier versions to retain for each document.
    #[serde(default)]
    pub versions: Option<u64>,
    /// The time for which earlier versions are retained.
    #[serde(default)]
    pub versions_for_ms: Option<u64>,
    /// The time after its last write at which a document expires.
    #[serde(default)]
    pub expire_after_ms: Option<u64>,
    /// Whether the collection was dropped permanently, and is being deleted.
    #[serde(default, rename = "/dropped")]
    pub is_dropped: bool,
}

impl Rules {
    /// Returns a collection's rules. Refuses a name that is not a collection's.
    pub fn of(context: &mut Context<'_>, collection: &str) -> Result<Rules, Refusal> {
        check_name(collection)?;
        Ok(context.config(collection)?.unwrap_or_default())
    }

    /// Returns whether earlier versions are retained.
    pub fn keep_versions(&self) -> bool {
        self.versions.is_some_and(|versions| versions > 0) || self.versions_for_ms.is_some()
    }
}
