//! Writes a row schema as TypeScript, so that a new migration starts with the table's fields.

use serde_json::{Map, Value};

/// Accepts any value, and so loses none.
pub(super) const ANY: &str = "s.json()";
/// The bound that `s.integer()` has by default.
const SAFE_INTEGER_MAX: u64 = (1 << 53) - 1;

/// Returns an expression of the SDK's schemas that accepts at least the values of a JSON Schema.
pub(super) fn expression(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        let is_scalar = |value: &Value| !value.is_array() && !value.is_object();
        if values.iter().all(is_scalar) {
            return format!(
                "s.enum([{}])",
                Vec::from_iter(values.iter().map(Value::to_string)).join(", ")
            );
        }
    }
    if let Some(alternatives) = schema["anyOf"].as_array() {
        return match &alternatives[..] {
            [inner, null] if null["type"] == "null" => format!("{}.nullable()", expression(inner)),
            _ => format!(
                "s.union({})",
                Vec::from_iter(alternatives.iter().map(expression)).join(", ")
            ),
        };
    }
    match (schema["type"].as_str(), schema["format"].as_str()) {
        (Some("integer"), Some(name @ ("int64" | "bigint")))
        | (Some(name @ ("string" | "boolean" | "number" | "integer")), _) => {
            format!("s.{name}({})", constraints(schema, name).unwrap_or_default())
        }
        (Some("null"), _) => "s.literal(null)".to_owned(),
        (Some("array"), _) if schema.get("prefixItems").is_none() => {
            let arguments = [expression(&schema["items"])]
                .into_iter()
                .chain(constraints(schema, "array"));
            format!("s.array({})", Vec::from_iter(arguments).join(", "))
        }
        (Some("object"), _) => match (schema["properties"].as_object(), &schema["additionalProperties"]) {
            (Some(fields), Value::Null | Value::Bool(false)) => object(fields, &schema["required"]),
            (None, values) => format!("s.record({})", expression(values)),
            (Some(_), _) => ANY.to_owned(),
        },
        _ => ANY.to_owned(),
    }
}

/// Returns the options of the SDK's schema `kind`, if it needs any.
fn constraints(schema: &Value, kind: &str) -> Option<String> {
    let keywords: &[&str] = match kind {
        "string" => &["minLength", "maxLength", "pattern"],
        "array" => &["minItems", "maxItems"],
        "boolean" => &[],
        _ => &["minimum", "maximum"],
    };
    let options = keywords.iter().filter_map(|keyword| {
        let value = schema.get(keyword)?;
        match kind {
            "integer" if value.as_i64().is_some_and(|it| it.unsigned_abs() == SAFE_INTEGER_MAX) => None,
            "int64" | "bigint" => (value.is_i64() || value.is_u64()).then(|| format!("{keyword}: {value}n")),
            _ => Some(format!("{keyword}: {value}")),
        }
    });
    let options = Vec::from_iter(options);
    (!options.is_empty()).then(|| format!("{{ {} }}", options.join(", ")))
}

fn object(fields: &Map<String, Value>, required: &Value) -> String {
    let required = required.as_array().map_or(&[][..], Vec::as_slice);
    // The required fields are listed in the order of their declaration, whereas the keys of a map may be sorted.
    let position = |name: &str| required.iter().position(|it| it == name);
    let mut fields = Vec::from_iter(fields);
    fields.sort_by_key(|(name, _)| position(name).unwrap_or(usize::MAX));
    let fields = fields.into_iter().map(|(name, schema)| {
        let is_identifier = name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
        let key = if is_identifier {
            name.clone()
        } else {
            format!("[{}]", Value::from(name.as_str()))
        };
        let optional = if position(name).is_some() { "" } else { ".optional()" };
        format!("{key}: {}{optional}", expression(schema))
    });
    format!("s.object({{ {} }})", Vec::from_iter(fields).join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn constraints_are_copied() {
        let count = json!({"type": "integer", "minimum": 0, "maximum": SAFE_INTEGER_MAX});
        for (schema, expected) in [
            (
                json!({"type": "string", "minLength": 1, "pattern": "\\d"}),
                r#"s.string({ minLength: 1, pattern: "\\d" })"#,
            ),
            (
                json!({"type": "integer", "format": "int64", "maximum": 9}),
                "s.int64({ maximum: 9n })",
            ),
            (
                json!({"type": "array", "items": count, "maxItems": 3}),
                "s.array(s.integer({ minimum: 0 }), { maxItems: 3 })",
            ),
        ] {
            assert_eq!(expression(&schema), expected);
        }
    }

    #[test]
    fn schema_becomes_an_expression() {
        let schema = json!({"type": "object", "required": ["size", "kind", "a-b"], "properties": {
            "a-b": {"type": "array", "items": {"anyOf": [{"type": "string"}, {"type": "null"}]}},
            "kind": {"enum": ["a", 1]},
            "more": {"type": "object", "additionalProperties": {"$ref": "#"}},
            "size": {"type": "integer", "format": "int64"},
        }});
        assert_eq!(
            expression(&schema),
            "s.object({ size: s.int64(), kind: s.enum([\"a\", 1]), [\"a-b\"]: s.array(s.string().nullable()), \
             more: s.record(s.json()).optional() })"
        );
    }
}
