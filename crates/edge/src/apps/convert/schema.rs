//! Extracts the validation constraints of a JSON Schema, ignoring its annotations.

use serde_json::Value;

/// Keywords that do not affect validation.
const ANNOTATIONS: [&str; 9] = [
    "$comment",
    "$id",
    "default",
    "deprecated",
    "description",
    "examples",
    "readOnly",
    "title",
    "writeOnly",
];
/// Keywords whose value maps user-defined names to schemas.
const NAMED: [&str; 7] = [
    "$defs",
    "definitions",
    "dependencies",
    "dependentRequired",
    "dependentSchemas",
    "patternProperties",
    "properties",
];
/// Keywords whose value is an unordered list.
const SETS: [&str; 3] = ["enum", "required", "type"];
/// Keywords whose value is a document or a list of documents, not a schema.
const DOCUMENTS: [&str; 2] = ["const", "enum"];

/// Returns the schema without annotations, as a canonical string that does not depend on field order.
pub(crate) fn constraints(schema: &Value) -> String {
    canonical_string(&strip_annotations(schema))
}

fn canonical_string(value: &Value) -> String {
    let mut text = String::new();
    write(value, &mut text);
    text
}

fn strip_annotations(schema: &Value) -> Value {
    match schema {
        Value::Object(keywords) => {
            let retained = keywords
                .iter()
                .filter(|(keyword, _)| !ANNOTATIONS.contains(&keyword.as_str()));
            let retained = retained.map(|(keyword, value)| {
                let value = match (keyword.as_str(), value) {
                    (name, value) if DOCUMENTS.contains(&name) => value.clone(),
                    (name, Value::Object(named)) if NAMED.contains(&name) => {
                        let named = named
                            .iter()
                            .map(|(name, schema)| (name.clone(), strip_annotations(schema)));
                        Value::Object(named.collect())
                    }
                    (_, value) => strip_annotations(value),
                };
                let value = match value {
                    Value::Array(mut values) if SETS.contains(&keyword.as_str()) => {
                        values.sort_by_cached_key(canonical_string);
                        Value::Array(values)
                    }
                    value => value,
                };
                (keyword.clone(), value)
            });
            Value::Object(retained.collect())
        }
        Value::Array(schemas) => schemas.iter().map(strip_annotations).collect(),
        other => other.clone(),
    }
}

/// Writes `value` in a JSON-like form, with the fields of each object sorted by name.
fn write(value: &Value, out: &mut String) {
    match value {
        Value::Object(fields) => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_unstable_by_key(|(name, _)| name.as_str());
            out.push('{');
            for (name, value) in fields {
                out.push_str(&Value::from(name.as_str()).to_string());
                out.push(':');
                write(value, out);
                out.push(',');
            }
            out.push('}');
        }
        Value::Array(values) => {
            out.push('[');
            for value in values {
                write(value, out);
                out.push(',');
            }
            out.push(']');
        }
        other => out.push_str(&other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ignores_annotations_but_not_same_named_properties() {
        let plain = json!({"type": "object", "required": ["title"], "properties": {"title": {"type": "string"}}});
        let same = json!({
            "properties": {"title": {"type": "string", "description": "of the book", "examples": [1]}},
            "title": "A book", "$comment": "or two", "type": "object", "required": ["title"],
        });
        assert_eq!(constraints(&plain), constraints(&same));
        for other in [
            json!({"type": "object", "required": ["title"], "properties": {}}),
            json!({"type": "object", "required": [], "properties": {"title": {"type": "string"}}}),
            json!({"type": "object", "required": ["title"], "properties": {"title": {"type": "number"}}}),
            json!({"type": "object", "required": ["title"], "properties": {"title": {"const": {"title": 1}}}}),
            json!({"type": "object", "required": ["title"], "properties": {"title": {"const": {"title": 2}}}}),
            json!(true),
        ] {
            assert_ne!(constraints(&plain), constraints(&other), "{other}");
        }
        let one = json!({"properties": {"title": {"const": {"title": 1}}}});
        let two = json!({"properties": {"title": {"const": {"title": 2}}}});
        assert_ne!(
            constraints(&one),
            constraints(&two),
            "a const value must not be treated as a schema"
        );
        let one = json!({"type": ["string", "null"], "required": ["a", "b"]});
        assert_eq!(
            constraints(&one),
            constraints(&json!({"required": ["b", "a"], "type": ["null", "string"]}))
        );
        let one = json!({"dependentRequired": {"title": ["isbn"]}});
        assert_ne!(constraints(&one), constraints(&json!({"dependentRequired": {}})));
    }

    /// The digest of this string is stored in logs. If the string changed, an unchanged schema would be treated as a
    /// different one.
    #[test]
    fn canonical_string_is_stable() {
        let schema = json!({"type": ["object"], "title": "x", "properties": {"b": {"const": 1.5}, "a": {"not": true}}});
        let text = r#"{"properties":{"a":{"not":true,},"b":{"const":1.5,},},"type":["object",],}"#;
        assert_eq!(constraints(&schema), text);
    }
}
