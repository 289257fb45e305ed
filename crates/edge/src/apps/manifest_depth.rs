//! Limits the nesting depth of the JSON values in a new manifest.

use client::wire::{AppManifest, Code};
use machine::{Catalog, Contract};
use serde_json::Value;

use crate::codes::ApiError;
use crate::limits::MANIFEST_DEPTH_MAX;

/// Rejects a command schema or `config` value that is nested too deeply, unless the application already has an equally
/// deep value under the same name.
pub(crate) fn check(catalog: &Catalog, manifest: &AppManifest) -> Result<(), ApiError> {
    let contracts = catalog.contracts.get(&manifest.application);
    let stored_depth = |find: &dyn Fn(&Contract) -> Option<Value>| {
        let values = contracts.into_iter().flat_map(|it| it.values()).filter_map(find);
        values.map(|value| depth(&value)).max().unwrap_or(0)
    };
    let check_value = |what: String, value: &Value, find: &dyn Fn(&Contract) -> Option<Value>| {
        let depth = depth(value);
        if depth <= MANIFEST_DEPTH_MAX || depth <= stored_depth(find) {
            return Ok(());
        }
        let detail = format!(
            "the manifest is rejected: {what} is nested {depth} levels deep, but the limit is \
                 {MANIFEST_DEPTH_MAX}. Flatten it, for example with `$ref`; the request had no effect"
        );
        Err(ApiError::new(Code::ManifestInvalid, detail))
    };
    for (outer, command) in manifest.commands.iter().enumerate() {
        for (inner, spec) in command.schemas.iter().enumerate() {
            let find = |it: &Contract| json::parse(&it.schema(&command.name, spec.version)?.schema).ok();
            check_value(format!("the schema of command {}", command.name), &spec.schema, &find)
                .map_err(|error| error.in_manifest(&format!("/commands/{outer}/schemas/{inner}")))?;
        }
    }
    // The collection routes limit new schemas themselves, because a migration must copy older ones unchanged.
    if manifest.application == machine::DOCUMENTS {
        return Ok(());
    }
    manifest.config.iter().try_for_each(|(name, value)| {
        let find = |it: &Contract| json::parse(&it.config).ok()?.get(name).cloned();
        check_value(format!("config value {name:?}"), value, &find).map_err(|error| error.in_manifest("/config"))
    })
}

/// Returns the nesting depth of `value`. The parser has already limited the depth, which bounds this recursion.
fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use machine::Version;
    use serde_json::json;

    use super::*;
    use crate::apps::convert::read_contract;

    /// Returns manifests with a schema, and with a `config` value, of that depth.
    fn manifests(depth: usize) -> [AppManifest; 2] {
        let value = (0..depth).fold(json!(true), |inner, _| json!({"not": inner}));
        let commands = json!([{"name": "put", "schemas": [{"version": 1, "schema": value}]}]);
        [
            json!({"application": "a", "version": 1, "commands": commands}),
            json!({"application": "a", "version": 1, "config": {"rule": value}}),
        ]
        .map(|manifest| serde_json::from_value(manifest).unwrap())
    }

    fn codes(catalog: &Catalog, depth: usize) -> [Option<Code>; 2] {
        manifests(depth).map(|manifest| check(catalog, &manifest).err().map(|error| error.code()))
    }

    #[test]
    fn new_values_are_limited() {
        let catalog = Catalog::default();
        assert_eq!(codes(&catalog, MANIFEST_DEPTH_MAX), [None; 2]);
        assert_eq!(
            codes(&catalog, MANIFEST_DEPTH_MAX + 1),
            [Some(Code::ManifestInvalid); 2]
        );
    }

    #[test]
    fn stored_values_are_exempt() {
        let contracts = manifests(MANIFEST_DEPTH_MAX + 1).map(|manifest| read_contract(&manifest).unwrap().unwrap());
        let mut catalog = Catalog::default();
        let versions = (1..).map(Version).zip(contracts).collect();
        catalog.contracts.insert("a".into(), versions);
        assert_eq!(codes(&catalog, MANIFEST_DEPTH_MAX + 1), [None; 2]);
        assert_eq!(
            codes(&catalog, MANIFEST_DEPTH_MAX + 2),
            [Some(Code::ManifestInvalid); 2]
        );
    }
}
