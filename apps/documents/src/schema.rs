//! A subset of JSON Schema 2020-12, without regular expressions or external references. A schema with unsupported
//! keywords is refused, so that users cannot rely on constraints that are not enforced.

use std::cmp::Ordering;

use sdk::Refusal;
use serde_json::{Map, Number, Value};

/// Keywords that are accepted but do not affect validation.
const ANNOTATIONS: [&str; 11] = [
    "$schema",
    "$id",
    "$comment",
    "$defs",
    "title",
    "description",
    "default",
    "examples",
    "format",
    "deprecated",
    "readOnly",
];
/// Keywords that are enforced.
const KEYWORDS: [&str; 22] = [
    "$ref",
    "type",
    "enum",
    "const",
    "properties",
    "required",
    "additionalProperties",
    "items",
    "minItems",
    "maxItems",
    "uniqueItems",
    "minProperties",
    "maxProperties",
    "minLength",
    "maxLength",
    "minimum",
    "maximum",
    "exclusiveMinimum",
    "exclusiveMaximum",
    "anyOf",
    "allOf",
    "not",
];
/// The longest chain of references that is followed for one value. This limit breaks cycles.
const REFERENCES_MAX: usize = 32;

/// Refuses a schema that is invalid or uses unsupported keywords.
pub fn check(schema: &Value) -> Result<(), Refusal> {
    check_at(schema, schema, "")
}

fn check_at(root: &Value, schema: &Value, at: &str) -> Result<(), Refusal> {
    let refuse = |why: String| {
        Err(Refusal::coded(
            "invalid_schema",
            format!("the schema, at {at:?}: {why}"),
        ))
    };
    let members = match schema {
        Value::Bool(_) => return Ok(()),
        Value::Object(members) => members,
        _ => return refuse("it is an object, or true or false".into()),
    };
    for (name, value) in members {
        let within = format!("{at}/{name}");
        match (name.as_str(), value) {
            ("properties" | "$defs", Value::Object(schemas)) => {
                for (name, schema) in schemas {
                    check_at(root, schema, &format!("{within}/{name}"))?;
                }
            }
            ("anyOf" | "allOf", Value::Array(schemas)) if !schemas.is_empty() => {
                for schema in schemas {
                    check_at(root, schema, &within)?;
                }
            }
            ("properties" | "$defs" | "anyOf" | "allOf", _) => return refuse(format!("{name} holds no schemas")),
            ("items" | "additionalProperties" | "not", schema) => check_at(root, schema, &within)?,
            ("$ref", reference) if resolve(root, reference).is_none() => {
                return refuse(format!("{reference} is not within it"));
            }
            ("$ref", reference) if !is_schema_location(reference) => {
                return refuse(format!("{reference} does not refer to a schema"));
            }
            ("$id", _) if !at.is_empty() && has_reference(schema) => {
                return refuse(
                    "a nested $id changes the meaning of $ref, which is not supported: remove the $id".into(),
                );
            }
            ("type", types) if !types_of(types).all(|name| name.is_some_and(is_type)) => {
                return refuse(format!("{types} is no type"));
            }
            ("required", names) if !names.as_array().is_some_and(|names| names.iter().all(Value::is_string)) => {
                return refuse("required is a list of names".into());
            }
            ("enum", values) if !values.is_array() => return refuse("enum is a list".into()),
            ("minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum", bound) if !bound.is_number() => {
                return refuse(format!("{name} is a number"));
            }
            (name, bound) if (name.starts_with("min") || name.starts_with("max")) && !bound.is_number() => {
                return refuse(format!("{name} is a number"));
            }
            ("uniqueItems", value) if !value.is_boolean() => return refuse("uniqueItems is true or false".into()),
            (name, _) if ANNOTATIONS.contains(&name) || KEYWORDS.contains(&name) => {}
            (name, _) => {
                let known = KEYWORDS.join(", ");
                return refuse(format!("{name} is not looked at here: use {known}"));
            }
        }
    }
    Ok(())
}

/// Validates a document against a schema.
///
/// # Errors
/// Returns a human-readable description of the first violation.
pub fn validate(schema: &Value, document: &Value) -> Result<(), String> {
    let root = schema;
    Place { root, depth: 0 }.fits(schema, document, "")
}

#[derive(Clone, Copy)]
struct Place<'s> {
    root: &'s Value,
    depth: usize,
}

impl Place<'_> {
    fn fits(self, schema: &Value, value: &Value, at: &str) -> Result<(), String> {
        let refuse = |why: String| {
            let what = if at.is_empty() { "the document" } else { at };
            Err(format!("{what} {why}"))
        };
        let members = match schema {
            Value::Bool(false) => return refuse("may not be there".into()),
            Value::Object(members) => members,
            _ => return Ok(()),
        };
        if let Some(reference) = members.get("$ref") {
            let deeper = Place {
                depth: self.depth + 1,
                ..self
            };
            match resolve(self.root, reference).filter(|_| self.depth < REFERENCES_MAX) {
                Some(schema) => deeper.fits(schema, value, at)?,
                None => return refuse(format!("lies too deep for {reference}")),
            }
        }
        if let Some(types) = members.get("type")
            && !types_of(types).flatten().any(|name| is_of(value, name))
        {
            return refuse(format!("is to be {types}"));
        }
        if let Some(values) = members.get("enum").and_then(Value::as_array)
            && !values.iter().any(|known| is_same(known, value))
        {
            return refuse(format!("is to be one of {}", members["enum"]));
        }
        if let Some(known) = members.get("const")
            && !is_same(known, value)
        {
            return refuse(format!("is to be {known}"));
        }
        self.fits_in_size(members, value).or_else(refuse)?;
        self.fits_within(members, value, at)?;
        for schema in members.get("allOf").and_then(Value::as_array).into_iter().flatten() {
            self.fits(schema, value, at)?;
        }
        if let Some(schemas) = members.get("anyOf").and_then(Value::as_array) {
            let mut refusals = schemas.iter().filter_map(|schema| self.fits(schema, value, at).err());
            let first = refusals.next();
            // The value fails only if every alternative rejects it.
            if first.is_some() && refusals.count() + 1 == schemas.len() {
                return Err(first.unwrap_or_default());
            }
        }
        match members.get("not") {
            Some(schema) if self.fits(schema, value, at).is_ok() => refuse(format!("is not to be {schema}")),
            _ => Ok(()),
        }
    }

    fn fits_in_size(self, members: &Map<String, Value>, value: &Value) -> Result<(), String> {
        let (size, least, most, what) = match value {
            Value::Number(number) => (number.clone(), "minimum", "maximum", ""),
            Value::String(text) => (text.chars().count().into(), "minLength", "maxLength", " characters"),
            Value::Array(items) => (items.len().into(), "minItems", "maxItems", " items"),
            Value::Object(members) => (members.len().into(), "minProperties", "maxProperties", " members"),
            Value::Null | Value::Bool(_) => return Ok(()),
        };
        let check = |keyword: &str, is_met: fn(Ordering) -> bool, relation: &str| match members
            .get(keyword)
            .and_then(Value::as_number)
        {
            Some(bound) if !is_met(compare(&size, bound)) => Err(format!("is to be {relation} {bound}{what}")),
            _ => Ok(()),
        };
        if value.is_number() {
            check("exclusiveMinimum", Ordering::is_gt, "more than")?;
            check("exclusiveMaximum", Ordering::is_lt, "less than")?;
        }
        check(least, Ordering::is_ge, "at least")?;
        check(most, Ordering::is_le, "at most")
    }

    fn fits_within(self, members: &Map<String, Value>, value: &Value, at: &str) -> Result<(), String> {
        let child = Place { depth: 0, ..self };
        if let Value::Object(fields) = value {
            let required = members.get("required").and_then(Value::as_array).into_iter().flatten();
            let mut required = required.filter_map(Value::as_str);
            if let Some(name) = required.find(|name| !fields.contains_key(*name)) {
                return Err(format!("{at}/{name} is missing"));
            }
            let named = members.get("properties").and_then(Value::as_object);
            for (name, field) in fields {
                let schema = named.and_then(|named| named.get(name));
                if let Some(schema) = schema.or_else(|| members.get("additionalProperties")) {
                    child.fits(schema, field, &format!("{at}/{name}"))?;
                }
            }
        }
        if let Value::Array(items) = value {
            if let Some(schema) = members.get("items") {
                for (place, item) in items.iter().enumerate() {
                    child.fits(schema, item, &format!("{at}/{place}"))?;
                }
            }
            let is_again = |(place, item): (usize, &Value)| items[..place].iter().any(|other| is_same(other, item));
            if members.get("uniqueItems") == Some(&Value::Bool(true)) && items.iter().enumerate().any(is_again) {
                return Err(format!("{at} has the same item twice"));
            }
        }
        Ok(())
    }
}

/// Returns the names in a `type` keyword, which is one name or a list. An item that is not a string yields `None`.
fn types_of(types: &Value) -> impl Iterator<Item = Option<&str>> {
    let (one, many) = match types {
        Value::Array(many) => (None, &many[..]),
        one => (Some(one), &[][..]),
    };
    one.into_iter().chain(many).map(Value::as_str)
}

fn is_type(name: &str) -> bool {
    ["null", "boolean", "integer", "number", "string", "array", "object"].contains(&name)
}

fn is_of(value: &Value, name: &str) -> bool {
    match name {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        // 1.0 also counts as an integer.
        "integer" => value.as_f64().is_some_and(|number| number.fract() == 0.0),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        _ => false,
    }
}

/// Compares by mathematical value. Converting both numbers to `f64` would make distinct 64-bit integers equal.
fn compare(one: &Number, other: &Number) -> Ordering {
    let float = |number: &Number| number.as_f64().unwrap_or_default();
    // If the floats are equal and one number is an integer, the other is a whole number in range, and the cast is exact.
    #[allow(clippy::cast_possible_truncation)]
    let integer = |number: &Number| number.as_i128().unwrap_or_else(|| float(number) as i128);
    let rounded = float(one).partial_cmp(&float(other)).unwrap_or(Ordering::Equal);
    rounded.then_with(|| integer(one).cmp(&integer(other)))
}

/// Returns whether two values are equal, comparing numbers by value regardless of their notation.
fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => compare(one, other).is_eq(),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let is_there =
                |(name, value): (&String, &Value)| other.get(name).is_some_and(|other| is_same(value, other));
            one.len() == other.len() && one.iter().all(is_there)
        }
        _ => one == other,
    }
}

/// Returns whether a reference points to a location that holds a schema, and that [`check`] therefore visits.
fn is_schema_location(reference: &Value) -> bool {
    let mut segments = reference.as_str().unwrap_or_default().split('/').skip(1);
    while let Some(keyword) = segments.next() {
        match keyword {
            "items" | "additionalProperties" | "not" => {}
            "properties" | "$defs" | "anyOf" | "allOf" if segments.next().is_some() => {}
            _ => return false,
        }
    }
    true
}

fn has_reference(schema: &Value) -> bool {
    match schema {
        Value::Object(members) => members.contains_key("$ref") || members.values().any(has_reference),
        Value::Array(items) => items.iter().any(has_reference),
        _ => false,
    }
}

/// Resolves a `#/…` reference within the root schema.
fn resolve<'s>(root: &'s Value, reference: &Value) -> Option<&'s Value> {
    root.pointer(reference.as_str()?.strip_prefix('#')?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn validation_reports_first_violation() {
        let book = json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema",
            "type": "object",
            "required": ["title"],
            "properties": {
                "title": {"type": "string", "minLength": 1, "maxLength": 5},
                "year": {"type": ["integer", "null"], "minimum": 1450, "exclusiveMaximum": 2100},
                "kind": {"enum": ["novel", 1]},
                "tags": {"items": {"$ref": "#/$defs/tag"}, "uniqueItems": true, "maxItems": 2},
                "none": false,
                "either": {"anyOf": [{"type": "null"}, {"const": {"a": [1]}}]},
                "no": {"not": {"type": "string"}}
            },
            "additionalProperties": {"type": "boolean"},
            "$defs": {"tag": {"type": "string"}}
        });
        assert!(check(&book).is_ok());
        for (fields, why) in [
            (json!({}), ""),
            (
                json!({"year": 1999.0, "kind": 1.0, "tags": ["a", "b"], "either": {"a": [1.0]}, "no": 1, "x": true}),
                "",
            ),
            (json!({"title": null}), r#"/title is to be "string""#),
            (json!({"title": "Dune II"}), "/title is to be at most 5 characters"),
            (json!({"year": 1999.5}), r#"/year is to be ["integer","null"]"#),
            (json!({"year": 1200}), "/year is to be at least 1450"),
            (json!({"year": 2100}), "/year is to be less than 2100"),
            (json!({"kind": "poem"}), r#"/kind is to be one of ["novel",1]"#),
            (json!({"tags": ["a", 5]}), r#"/tags/1 is to be "string""#),
            (json!({"tags": ["a", "a"]}), "/tags has the same item twice"),
            (json!({"none": 1}), "/none may not be there"),
            (json!({"either": 1}), r#"/either is to be "null""#),
            (json!({"no": "a"}), r#"/no is not to be {"type":"string"}"#),
            (json!({"other": 1}), r#"/other is to be "boolean""#),
        ] {
            let mut document = json!({"title": "Dune"});
            document
                .as_object_mut()
                .unwrap()
                .extend(fields.as_object().unwrap().clone());
            let found = validate(&book, &document).err().unwrap_or_default();
            assert_eq!(found, why, "{document}");
        }
        assert_eq!(
            validate(&book, &json!([])),
            Err(r#"the document is to be "object""#.into())
        );
        assert_eq!(validate(&book, &json!({})), Err("/title is missing".into()));
    }

    #[test]
    fn unsupported_or_invalid_schema_is_refused() {
        for (schema, why) in [
            (
                json!({"properties": {"a": {"pattern": "^a"}}}),
                "pattern is not looked at",
            ),
            (json!({"$ref": "other.json"}), "is not within it"),
            (
                json!({"$ref": "#/default", "default": {"pattern": "^a"}}),
                "does not refer to a schema",
            ),
            (json!({"$ref": "#/$defs", "$defs": {}}), "does not refer to a schema"),
            (json!({"items": {"$id": "a", "not": {"$ref": "#"}}}), "nested $id"),
            (json!({"type": "text"}), "is no type"),
            (json!({"required": "title"}), "a list of names"),
            (json!({"items": 5}), "true or false"),
            (json!({"anyOf": []}), "holds no schemas"),
            (json!({"maxLength": "5"}), "is a number"),
            (json!(7), "is an object"),
        ] {
            let refused = check(&schema).unwrap_err();
            let text = String::from_utf8_lossy(refused.as_bytes()).into_owned();
            assert!(text.contains(why), "{schema}: {text}");
        }
    }

    #[test]
    fn large_integers_are_compared_exactly() {
        let (small, large) = (1_u64 << 53, (1_u64 << 53) + 1);
        assert!(validate(&json!({"const": large}), &json!(small)).is_err());
        assert!(validate(&json!({"maximum": small}), &json!(large)).is_err());
        assert!(validate(&json!({"maximum": 9_007_199_254_740_992.0}), &json!(large)).is_err());
        assert_eq!(validate(&json!({"exclusiveMinimum": small}), &json!(large)), Ok(()));
        assert_eq!(validate(&json!({"uniqueItems": true}), &json!([small, large])), Ok(()));
    }

    #[test]
    fn recursive_schema_covers_deep_documents() {
        let deep = (0..60).fold(json!([]), |inner, _| json!([inner]));
        let definitions = json!({"list": {"type": "array", "items": {"$ref": "#/$defs/list"}}});
        assert_eq!(
            validate(&json!({"$ref": "#/$defs/list", "$defs": definitions}), &deep),
            Ok(())
        );
        assert!(validate(&json!({"not": {"$ref": "#/$defs/list"}, "$defs": definitions}), &deep).is_err());
    }

    #[test]
    fn self_referential_schema_terminates() {
        let endless = json!({"$ref": "#"});
        assert!(check(&endless).is_ok());
        assert!(validate(&endless, &json!(1)).is_err());
        let tree = json!({"properties": {"left": {"$ref": "#"}}, "additionalProperties": false});
        assert_eq!(validate(&tree, &json!({"left": {"left": {}}})), Ok(()));
        assert!(validate(&tree, &json!({"left": {"right": 1}})).is_err());
    }
}
