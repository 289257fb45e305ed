//! Manifest fields. Their types and descriptions come from the OpenAPI schemas, and their defaults from the parser.

use client::wire::AppManifest;
use serde_json::{Value, json};

use super::Tables;

const NAME_PATTERN: &str = "^[a-z][a-z0-9_-]{0,63}$";

/// Returns a manifest with one element in each array of tables, and with only the required values.
fn minimal_manifest() -> Value {
    let cast = json!({"from": 1, "to": 2, "program": "."});
    json!({
        "application": "a",
        "version": 1,
        "commands": [{"name": "a", "upcasts": [cast], "schemas": [{}]}],
        "queries": [{"name": "a"}],
        "tables": [{"name": "a", "indexes": [{"name": "a", "fields": ["a"]}]}],
        "streams": [{"name": "a.a", "downcasts": [cast]}],
        "moves": [{"from": "a", "to": "b"}],
        "steps": [{"name": "a", "from": {}, "to": {}}],
        "expected_differences": [{"at": "rows:a"}],
    })
}

fn type_of(schema: &Value) -> String {
    // An optional field has the types `[TYPE, "null"]`.
    match schema["type"].as_str().or(schema["type"][0].as_str()) {
        Some("string") if schema["pattern"] == NAME_PATTERN => "name".to_owned(),
        Some("array") => format!("array of {}s", type_of(&schema["items"])),
        Some("object") | None => "table".to_owned(),
        Some(other) => other.to_owned(),
    }
}

/// Formats the default of an optional field. `parsed` is null if serialization omits the default.
fn default_of(schema: &Value, parsed: &Value) -> String {
    match (parsed, schema["type"].as_str()) {
        (Value::Null, Some("boolean")) => "`false`".to_owned(),
        (Value::Null, Some("array")) => "`[]`".to_owned(),
        (Value::Null, Some("integer")) => panic!("the default is unknown: {schema}"),
        (Value::Null, _) => "none".to_owned(),
        (value, _) => format!("`{value}`"),
    }
}

/// Adds the table `path` with the fields of a schema, and a table for each array of tables in it. `minimal` and
/// `parsed` are the corresponding parts of the minimal manifest, before and after parsing.
fn add_fields(tables: &mut Tables, schemas: &Value, path: &str, name: &str, minimal: &Value, parsed: &Value) {
    let mut fields: Vec<_> = schemas[name]["properties"].as_object().unwrap().iter().collect();
    fields.sort_by_key(|(field, _)| (minimal.get(field.as_str()).is_none(), field.as_str()));
    for (field, schema) in fields {
        // The fields of a migration have their own page.
        if let Some(reference) = schema["items"]["$ref"].as_str().filter(|_| field != "migrations") {
            let (path, name) = (format!("{path}.{field}"), reference.rsplit('/').next().unwrap());
            assert!(minimal[field][0].is_object(), "add {path} to the minimal manifest");
            add_fields(tables, schemas, &path, name, &minimal[field][0], &parsed[field][0]);
            continue;
        }
        let default = match minimal.get(field) {
            Some(_) => "required".to_owned(),
            None => default_of(schema, &parsed[field]),
        };
        let description = schema["description"]
            .as_str()
            .or(schema["oneOf"][1]["description"].as_str());
        let description = description.unwrap_or_else(|| panic!("{name}.{field} has no doc comment"));
        let row: [(&str, &str); 4] = [
            ("Field", &format!("`{field}`")),
            ("Type", &type_of(schema)),
            ("Default", &default),
            ("Description", &description.replace('\n', " ")),
        ];
        tables.add_row(path, &row);
    }
}

#[test]
fn manifest_page_matches_declarations() {
    let openapi: Value = serde_json::from_slice(&edge::openapi()).unwrap();
    let minimal = minimal_manifest();
    let manifest: AppManifest = serde_json::from_value(minimal.clone()).unwrap();
    let mut parsed = json!(manifest);
    // Serialization omits this default.
    parsed["streams"][0]["event_version"] = manifest.streams[0].event_version.into();
    let (mut tables, schemas) = (Tables::default(), &openapi["components"]["schemas"]);
    add_fields(&mut tables, schemas, "manifest", "Manifest", &minimal, &parsed);
    tables.assert_in_page("manifest.md");
}
