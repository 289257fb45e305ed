//! Checks a row against the command's JSON Schema.
//!
//! The cluster does not enforce that schema, so this check must never reject a row that the schema allows. Unknown
//! keywords, and whatever exceeds the limits on work, therefore pass.

use std::cmp::Ordering;

use serde_json::{Map, Number, Value};

/// Limits on the number of subschemas visited and on their nesting depth. They are needed because references can form
/// cycles.
pub(super) const PARTS_MAX: usize = 10_000;
pub(super) const DEPTH_MAX: usize = 32;
/// Maximum number of allowed values that a message lists.
const CHOICES_SHOWN_MAX: usize = 8;

/// A value that the schema does not allow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Violation {
    /// The names and indexes that lead to the value.
    pub(super) path: Vec<String>,
    /// A description of the allowed values, such as "an integer".
    pub(super) expected: String,
    /// Whether `enum` or `const` failed. In a union, this usually means that another alternative was meant.
    is_choice: bool,
}

impl Violation {
    fn new(expected: impl Into<String>) -> Violation {
        Violation {
            path: Vec::new(),
            expected: expected.into(),
            is_choice: false,
        }
    }

    fn within(mut self, name: impl ToString) -> Violation {
        self.path.insert(0, name.to_string());
        self
    }
}

/// One check against a schema.
pub(super) struct Validator<'s> {
    root: &'s Value,
    left: usize,
    /// Whether the choices, bounds and required fields are checked in addition to the types.
    checks_values: bool,
}

impl<'s> Validator<'s> {
    pub(super) fn new(root: &'s Value) -> Validator<'s> {
        Validator {
            root,
            left: PARTS_MAX,
            checks_values: true,
        }
    }

    /// Returns a validator that checks only the keyword `type`.
    pub(super) fn of_types(root: &'s Value) -> Validator<'s> {
        Validator {
            checks_values: false,
            ..Validator::new(root)
        }
    }

    /// Checks a value against a part of the schema. If it is an object, its members in `exempt` may have any value.
    pub(super) fn check(
        &mut self,
        schema: &Value,
        value: &Value,
        exempt: &[String],
        depth: usize,
    ) -> Result<(), Violation> {
        if self.left == 0 || depth > DEPTH_MAX {
            return Ok(());
        }
        self.left -= 1;
        check_type(schema, value)?;
        if self.checks_values {
            check_value(schema, value)?;
        }
        match value {
            Value::Array(items) => self.check_items(schema, items, depth)?,
            Value::Object(members) => self.check_members(schema, members, exempt, depth)?,
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
        let parts = schema["allOf"].as_array().into_iter().flatten();
        for part in resolve_ref(self.root, schema).into_iter().chain(parts) {
            self.check(part, value, exempt, depth + 1)?;
        }
        for alternatives in ["anyOf", "oneOf"]
            .iter()
            .filter_map(|keyword| schema[keyword].as_array())
        {
            let results = alternatives
                .iter()
                .map(|part| self.check(part, value, exempt, depth + 1).err());
            if let Some(violation) = results.collect::<Option<Vec<_>>>().and_then(most_relevant) {
                return Err(violation);
            }
        }
        Ok(())
    }

    /// Returns the fields that an object must have. A field with a default, or one that allows null, can be omitted
    /// even if it is required, because applications treat it as optional.
    pub(super) fn required<'p>(&mut self, schema: &'p Value, depth: usize) -> Vec<&'p str> {
        let names = schema["required"].as_array().into_iter().flatten();
        let is_needed = |name: &&str| match schema["properties"].get(name) {
            Some(field) => field.get("default").is_none() && self.check(field, &Value::Null, &[], depth + 1).is_err(),
            None => true,
        };
        names.filter_map(Value::as_str).filter(is_needed).collect()
    }

    fn check_items(&mut self, schema: &Value, items: &[Value], depth: usize) -> Result<(), Violation> {
        for (at, item) in items.iter().enumerate() {
            let part = schema["prefixItems"].get(at).unwrap_or(&schema["items"]);
            self.check(part, item, &[], depth + 1)
                .map_err(|error| error.within(at))?;
        }
        Ok(())
    }

    fn check_members(
        &mut self,
        schema: &Value,
        members: &Map<String, Value>,
        exempt: &[String],
        depth: usize,
    ) -> Result<(), Violation> {
        let mut violations = Vec::new();
        for (name, member) in members.iter().filter(|(name, _)| !exempt.contains(name)) {
            if let Some(field) = schema["properties"].get(name) {
                violations.extend(
                    self.check(field, member, &[], depth + 1)
                        .err()
                        .map(|error| error.within(name)),
                );
            }
        }
        let is_present = |name: &Value| name.as_str().is_some_and(|name| members.contains_key(name));
        if self.checks_values && !schema["required"].as_array().into_iter().flatten().all(is_present) {
            let required = self.required(schema, depth).into_iter();
            let missing = required.filter(|name| !members.contains_key(*name));
            violations.extend(missing.map(|name| Violation::new("a value").within(name)));
        }
        let first = violations.into_iter().min_by_key(|violation| !violation.is_choice);
        first.map_or(Ok(()), Err)
    }
}

pub(super) fn resolve_ref<'a>(root: &'a Value, schema: &Value) -> Option<&'a Value> {
    root.pointer(schema["$ref"].as_str()?.strip_prefix('#')?)
}

/// Returns the names in a schema's `type`.
pub(super) fn type_names(schema: &Value) -> impl Iterator<Item = &str> {
    let several = schema["type"].as_array().into_iter().flatten();
    several.chain([&schema["type"]]).filter_map(Value::as_str)
}

/// Combines the violations of all alternatives of a union into one.
fn most_relevant(violations: Vec<Violation>) -> Option<Violation> {
    let mut chosen = violations.iter().min_by_key(|violation| violation.is_choice)?.clone();
    let alike = violations.iter().filter(|other| other.path == chosen.path);
    let mut expected: Vec<&str> = alike
        .map(|other| other.expected.as_str())
        .take(CHOICES_SHOWN_MAX)
        .collect();
    expected.dedup();
    chosen.expected = expected.join(" or ");
    Some(chosen)
}

fn check_type(schema: &Value, value: &Value) -> Result<(), Violation> {
    if *schema == Value::Bool(false) {
        return Err(Violation::new("no value"));
    }
    let mut expected = Vec::new();
    for name in type_names(schema) {
        let (fits, description) = match name {
            "string" => (value.is_string(), "a string"),
            "integer" => (value.as_f64().is_some_and(|number| number.fract() == 0.0), "an integer"),
            "number" => (value.is_number(), "a number"),
            "boolean" => (value.is_boolean(), "true or false"),
            "null" => (value.is_null(), "null"),
            "array" => (value.is_array(), "a JSON array"),
            "object" => (value.is_object(), "a JSON object"),
            _ => (true, ""),
        };
        if fits {
            return Ok(());
        }
        expected.push(description);
    }
    if expected.is_empty() {
        Ok(())
    } else {
        Err(Violation::new(expected.join(" or ")))
    }
}

fn check_choices(schema: &Value, value: &Value) -> Result<(), Violation> {
    let constant = schema.get("const").map(std::slice::from_ref);
    let listed = schema["enum"].as_array().map(Vec::as_slice);
    for choices in [constant, listed].into_iter().flatten() {
        if !choices.iter().any(|choice| is_equal(choice, value)) {
            let shown: Vec<String> = choices.iter().take(CHOICES_SHOWN_MAX).map(Value::to_string).collect();
            let more = if choices.len() > shown.len() { " or …" } else { "" };
            return Err(Violation {
                is_choice: true,
                ..Violation::new(shown.join(" or ") + more)
            });
        }
    }
    Ok(())
}

/// Compares two values, ignoring the notation of their numbers.
fn is_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => compare(one, other) == Some(Ordering::Equal),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_equal(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let is_shared = |(name, one): (&String, &Value)| other.get(name).is_some_and(|other| is_equal(one, other));
            one.len() == other.len() && one.iter().all(is_shared)
        }
        _ => one == other,
    }
}

/// Compares two numbers, exactly if both are 64-bit integers.
fn compare(one: &Number, other: &Number) -> Option<Ordering> {
    match one.as_i128().zip(other.as_i128()) {
        Some((one, other)) => Some(one.cmp(&other)),
        None => one.as_f64()?.partial_cmp(&other.as_f64()?),
    }
}

fn check_value(schema: &Value, value: &Value) -> Result<(), Violation> {
    check_choices(schema, value)?;
    match value {
        Value::Number(number) => check_bounds(schema, number),
        Value::String(text) => check_length(schema, ["minLength", "maxLength"], text.chars().count(), "characters"),
        Value::Array(items) => check_length(schema, ["minItems", "maxItems"], items.len(), "items"),
        Value::Null | Value::Bool(_) | Value::Object(_) => Ok(()),
    }
}

fn check_bounds(schema: &Value, number: &Number) -> Result<(), Violation> {
    type IsOutside = fn(Ordering) -> bool;
    let bounds: [(&str, &str, IsOutside); 4] = [
        ("minimum", "at least", Ordering::is_lt),
        ("maximum", "at most", Ordering::is_gt),
        ("exclusiveMinimum", "more than", Ordering::is_le),
        ("exclusiveMaximum", "less than", Ordering::is_ge),
    ];
    for (keyword, relation, is_outside) in bounds {
        if let Some(bound) = schema[keyword].as_number()
            && compare(number, bound).is_some_and(is_outside)
        {
            return Err(Violation::new(format!("{relation} {bound}")));
        }
    }
    Ok(())
}

fn check_length(schema: &Value, keywords: [&str; 2], length: usize, unit: &str) -> Result<(), Violation> {
    match keywords.map(|keyword| schema[keyword].as_u64()) {
        [Some(min), _] if (length as u64) < min => Err(Violation::new(format!("at least {min} {unit}"))),
        [_, Some(max)] if length as u64 > max => Err(Violation::new(format!("at most {max} {unit}"))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(schema: &Value, value: &Value) -> String {
        match Validator::new(schema).check(schema, value, &[], 0) {
            Ok(()) => "ok".to_owned(),
            Err(violation) => format!("{}: {}", violation.path.join("/"), violation.expected),
        }
    }

    #[test]
    fn violations_name_the_allowed_values() {
        for (schema, value, expected) in [
            (json!({"type": "integer"}), json!(1.2), ": an integer"),
            (
                json!({"anyOf": [{"type": "null"}, {"type": "integer"}]}),
                json!("x"),
                ": null or an integer",
            ),
            (json!({"enum": [1.0, "a"]}), json!(1), "ok"),
            (json!({"enum": [1, "a"]}), json!("A"), ": 1 or \"a\""),
            (
                json!({"maximum": u64::MAX - 1}),
                json!(u64::MAX),
                ": at most 18446744073709551614",
            ),
            (json!({"exclusiveMinimum": 0}), json!(0), ": more than 0"),
            (json!({"maxLength": 2}), json!("äö"), "ok"),
            (json!({"minLength": 3}), json!("äö"), ": at least 3 characters"),
            (
                json!({"prefixItems": [{}], "items": {"type": "string"}}),
                json!([1, 2]),
                "1: a string",
            ),
            (json!({"required": ["a"]}), json!({}), "a: a value"),
            (
                json!({"required": ["a"], "properties": {"a": {"type": ["string", "null"]}}}),
                json!({}),
                "ok",
            ),
            (
                json!({"required": ["a"], "properties": {"a": {"type": "string", "default": ""}}}),
                json!({}),
                "ok",
            ),
            (json!({"allOf": [{"$ref": "#"}, {"$ref": "#"}]}), json!(1), "ok"),
        ] {
            assert_eq!(check(&schema, &value), expected, "{schema}");
        }
    }

    #[test]
    fn tag_selects_the_reported_alternative() {
        let variant = |tag: &str, field: &str| json!({"required": [field], "properties": {"kind": {"const": tag}, field: {"type": "integer"}}});
        let schema = json!({"oneOf": [variant("open", "balance"), variant("pay", "amount")]});
        assert_eq!(check(&schema, &json!({"kind": "pay", "amount": 1})), "ok");
        assert_eq!(
            check(&schema, &json!({"kind": "pay", "amount": "x"})),
            "amount: an integer"
        );
        assert_eq!(check(&schema, &json!({"kind": "x"})), "kind: \"open\" or \"pay\"");
    }
}
