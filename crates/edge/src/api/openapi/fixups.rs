//! Adjusts the generated OpenAPI document so that it describes requests and responses exactly, in forms that client
//! generators support.

use client::wire::{RECORD_BATCH_MEDIA_TYPE, ReopenRequest, Status};
use serde_json::{Map, Value, json};
use utoipa::OpenApi;

use crate::http::NUMBER_MAX;
use crate::http::feed::{EVENTS, LINES};
use crate::http::headers::JSON_PATCH;

const BYTES: &str = "application/octet-stream";

/// Released schemas that the routes may no longer refer to. Programs import them by name from generated clients.
#[derive(OpenApi)]
#[openapi(components(schemas(ReopenRequest, Status)))]
struct Released;

/// Applies all adjustments to the document.
pub(crate) fn fix_document(document: &mut Value) {
    add_released_schemas(document);
    fix_value(document);
    // A JSON Schema is an object or a boolean. Use `not`, because generators would create a separate type for the
    // union.
    if let Some(schema) = document.pointer_mut("/components/schemas/SchemaSpec/properties/schema") {
        schema["not"] = json!({"type": ["null", "number", "string", "array"]});
    }
    // Exactly one of `module` and `native` is required. Use `not`, because generators would create a type for each
    // alternative.
    if let Some(schema) = document.pointer_mut("/components/schemas/CodeSource") {
        let module = json!({"required": ["module"], "properties": {"module": {"type": "string"}}});
        let native = json!({"required": ["native"], "properties": {"native": {"const": true}}});
        schema["not"] = json!({"anyOf": [{"allOf": [module, native]}, {"not": {"anyOf": [module, native]}}]});
    }
}

/// Adds the schemas of [`Released`], except where a route's type has taken over the name.
fn add_released_schemas(document: &mut Value) {
    let Some(Value::Object(schemas)) = document.pointer_mut("/components/schemas") else {
        return;
    };
    for (name, schema) in Released::openapi().components.unwrap_or_default().schemas {
        schemas.entry(name).or_insert_with(|| json!(schema));
    }
}

fn fix_value(value: &mut Value) {
    match value {
        Value::Array(values) => values.iter_mut().for_each(fix_value),
        Value::Object(fields) => {
            number(fields);
            if let Some(Value::Array(parameters)) = fields.get_mut("parameters") {
                parameters.iter_mut().for_each(never_null);
            }
            if let Some(Value::Object(content)) = fields.get_mut("requestBody").and_then(|body| body.get_mut("content"))
            {
                // Also offer the body as bytes, because most generators skip an operation whose only media type is
                // NDJSON.
                if let Some(lines) = content.get(LINES).cloned() {
                    content.insert(BYTES.to_owned(), lines);
                }
            }
            if let Some(Value::Object(content)) = fields.get_mut("content") {
                for (media_type, body) in content.iter_mut() {
                    stream(media_type, body);
                }
                // openapi-python-client selects a media type by the class of the body, and fails at run time if two of
                // them accept any value. It skips one without a schema, which means the same.
                if let Some(Value::Object(body)) = content.get_mut(JSON_PATCH) {
                    body.remove("schema");
                }
            }
            fields.values_mut().for_each(fix_value);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Replaces an unsigned integer format with a standard format that is wide enough, and adds the maximum value.
fn number(schema: &mut Map<String, Value>) {
    let (format, maximum) = match schema.get("format").and_then(Value::as_str) {
        Some("u-int8") => ("int32", u64::from(u8::MAX)),
        Some("u-int16") => ("int32", u64::from(u16::MAX)),
        Some("u-int32") => ("int64", u64::from(u32::MAX)),
        Some("u-int64") => ("int64", NUMBER_MAX),
        Some(_) | None => return,
    };
    schema.insert("format".to_owned(), json!(format));
    schema.entry("maximum").or_insert(json!(maximum));
}

/// Removes `null` from a parameter's types, because a parameter can only be present or absent.
fn never_null(parameter: &mut Value) {
    let Some(kind) = parameter.pointer_mut("/schema/type") else {
        return;
    };
    let types = kind.as_array().cloned().unwrap_or_default();
    if let Some(only) = types.into_iter().find(|one| one != "null") {
        *kind = only;
    }
}

/// Describes a streaming body as a string, so that clients do not parse it as one JSON value. The schema of its records
/// moves to `contentSchema`.
fn stream(media_type: &str, body: &mut Value) {
    let records = body["schema"].take();
    body["schema"] = match media_type {
        BYTES | RECORD_BATCH_MEDIA_TYPE => json!({"type": "string", "format": "binary"}),
        LINES => json!({
            "type": "string", "format": "binary", "contentMediaType": "application/json", "contentSchema": records,
        }),
        EVENTS => json!({"type": "string", "contentMediaType": "application/json", "contentSchema": records}),
        _ => records,
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_parameters_and_streams_are_adjusted() {
        let mut document = json!({
            "parameters": [{"name": "id", "schema": {"type": ["integer", "null"], "format": "u-int64"}}],
            "requestBody": {"content": {"application/x-ndjson": {"schema": {"$ref": "#/a"}, "example": "{}\n"}}},
            "properties": {"version": {"type": ["integer", "null"], "format": "u-int16"}},
        });
        fix_value(&mut document);
        assert_eq!(
            document["parameters"][0]["schema"],
            json!({"type": "integer", "format": "int64", "maximum": NUMBER_MAX})
        );
        let version = json!({"type": ["integer", "null"], "format": "int32", "maximum": 65535});
        assert_eq!(document["properties"]["version"], version);
        let content = &document["requestBody"]["content"];
        assert_eq!(
            content["application/x-ndjson"]["schema"]["contentSchema"],
            json!({"$ref": "#/a"})
        );
        let bytes = json!({"schema": {"type": "string", "format": "binary"}, "example": "{}\n"});
        assert_eq!(content["application/octet-stream"], bytes);
    }
}
