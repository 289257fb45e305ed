//! Writes the schemas of rows into an application's package.

use std::path::Path;
use std::{fs, io};

use serde::Serialize;

/// Writes the JSON Schema of a table's rows to `schemas/tables/TABLE.json` in `package`, the directory of the manifest.
/// Set the table's `schema` in the manifest to that path.
///
/// The file gets the keyword `"x-decoder": "serde"`, which tells the cluster that fields can have aliases.
///
/// To derive the schema from the row's type, add `schemars` as a development dependency, and call this function from a
/// test:
///
/// ```ignore
/// #[derive(Serialize, Deserialize)]
/// #[cfg_attr(test, derive(schemars::JsonSchema))]
/// struct Counter {
///     value: i64,
/// }
///
/// #[test]
/// fn write_schemas() -> std::io::Result<()> {
///     sdk::testing::write_row_schema(".", "counters", &schemars::schema_for!(Counter))
/// }
/// ```
///
/// # Errors
/// Fails if `table` is empty or contains a path separator, or if the schema cannot be serialized or written.
pub fn write_row_schema(package: impl AsRef<Path>, table: &str, schema: &impl Serialize) -> io::Result<()> {
    if table.is_empty() || table.contains(['/', '\\']) {
        let message = format!("{table:?} is not a table name: use the name that the manifest declares");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    let mut schema = serde_json::to_value(schema)?;
    if let Some(keywords) = schema.as_object_mut() {
        keywords.insert("x-decoder".to_owned(), "serde".into());
    }
    let text = serde_json::to_string_pretty(&schema)? + "\n";
    let directory = package.as_ref().join("schemas/tables");
    let path = directory.join(format!("{table}.json"));
    fs::create_dir_all(directory)
        .and_then(|()| fs::write(&path, text))
        .map_err(|error| io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display())))
}
