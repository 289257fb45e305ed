//! The example application `resources` as used by the demo: its modules, and the JSON types of its commands and rows.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::commands::apps::package::Package;

/// Returns the embedded package of resources 1, which stores each resource and its properties in one document.
///
/// # Errors
/// The embedded package is invalid.
pub fn resources_1() -> anyhow::Result<Package> {
    Package::embedded(
        include_str!("../../../bundled/resources-1/manifest.toml"),
        include_bytes!("../../../bundled/resources-1/resources.wasm"),
    )
}

/// Returns the embedded package of resources 2, which stores properties in a separate table.
///
/// # Errors
/// The embedded package is invalid.
pub fn resources_2() -> anyhow::Result<Package> {
    Package::embedded(
        include_str!("../../../bundled/resources-2/manifest.toml"),
        include_bytes!("../../../bundled/resources-2/resources.wasm"),
    )
}

/// One resource in the payload of `import`.
#[derive(Debug, Serialize)]
pub struct Import {
    pub id: String,
    /// The resource's type, such as `server`.
    pub kind: &'static str,
    /// The initial properties, by name.
    pub properties: BTreeMap<&'static str, String>,
}

/// Payload of `set`.
#[derive(Debug, Serialize)]
pub struct SetProperty {
    /// Id of the resource.
    pub id: String,
    /// Name of the property.
    pub name: String,
    /// The new value.
    pub value: String,
}

/// A document of table `resources` in version 2.
#[derive(Debug, Deserialize)]
pub struct Resource {
    /// Number of times that the resource's properties have been set.
    pub revision: u64,
}

/// A document of table `properties` in version 2.
#[derive(Debug, Deserialize)]
pub struct Properties {
    /// Property values, by name.
    pub properties: BTreeMap<String, String>,
}

/// Returns the id of the resource with the given number.
#[must_use]
pub fn resource_id(number: u32) -> String {
    format!("resource-{number:07}")
}

/// Parses a resource id into its number.
#[must_use]
pub fn parse_id(id: &[u8]) -> Option<u32> {
    std::str::from_utf8(id).ok()?.strip_prefix("resource-")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_ids_round_trip() {
        assert_eq!(parse_id(resource_id(123).as_bytes()), Some(123));
        assert_eq!(parse_id(b"\xff"), None);
    }

    #[test]
    fn embedded_packages_are_resources_1_and_2() {
        for (package, version) in [(resources_1(), 1), (resources_2(), 2)] {
            let manifest = package.unwrap().manifest;
            assert_eq!(
                (manifest.application.as_str(), manifest.version),
                ("resources", version)
            );
        }
    }
}
