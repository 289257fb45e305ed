use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Limits on the number of subschemas visited and on their nesting depth. They are needed because references can form
/// cycles.
const PARTS_MAX: usize = 10_000;
const DEPTH_MAX: usize = 32;

/// The field types from a command's JSON Schema, used to convert CSV and TSV cells.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Types(BTreeMap<String, Kinds>);

/// The set of JSON types that a field allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Kinds {
    text: bool,
    integer: bool,
    number: bool,
    boolean: bool,
    null: bool,
    /// An object or an array.
    nested: bool,
}

impl Types {
    /// Extracts the types of the top-level fields from a JSON Schema.
    #[must_use]
    pub fn of_schema(schema: &Value) -> Types {
        let mut types = Types::default();
        let mut left = PARTS_MAX;
        visit_subschemas(schema, schema, &mut left, 0, &mut |part, left| {
            for (name, field) in part["properties"].as_object().into_iter().flatten() {
                let kinds = types.0.entry(name.clone()).or_default();
                visit_subschemas(schema, field, left, 0, &mut |part, _| kinds.add(part));
            }
        });
        types
    }

    /// Returns the JSON-quoted names of the fields that have the type `number` but not `integer`.
    pub(super) fn floats(&self) -> BTreeSet<Vec<u8>> {
        let floats = self.0.iter().filter(|(_, kinds)| kinds.number && !kinds.integer);
        floats
            .map(|(name, _)| Value::from(name.as_str()).to_string().into_bytes())
            .collect()
    }

    pub(super) fn of_field(&self, name: &str) -> Kinds {
        self.0.get(name).copied().unwrap_or_default()
    }
}

impl Kinds {
    /// The type of a column that is always kept as a string.
    pub(super) const TEXT: Kinds = Kinds {
        text: true,
        integer: false,
        number: false,
        boolean: false,
        null: false,
        nested: false,
    };

    /// Adds the types that one subschema declares directly.
    fn add(&mut self, schema: &Value) {
        let several = schema["type"].as_array().into_iter().flatten();
        several.chain([&schema["type"]]).for_each(|name| match name.as_str() {
            Some("string") => self.text = true,
            Some("integer") => self.integer = true,
            Some("number") => self.number = true,
            Some("boolean") => self.boolean = true,
            Some("null") => self.null = true,
            Some("object" | "array") => self.nested = true,
            Some(_) | None => {}
        });
        let values = schema["enum"].as_array().into_iter().flatten();
        self.text |= values.chain([&schema["const"]]).any(Value::is_string);
    }

    /// Converts a cell to JSON, or returns `None` to omit the field. A cell that matches none of the types becomes a
    /// string, which the application can then reject.
    pub(super) fn read(self, cell: &str) -> Option<String> {
        let text = || Some(Value::from(cell).to_string());
        let is_untyped = self == Kinds::default();
        if cell.is_empty() {
            return if self.text && !self.null { text() } else { None };
        }
        if self.text {
            return text();
        }
        let cell = cell.trim();
        if (is_untyped || self.boolean)
            && let Some(truth) = parse_bool(cell)
        {
            return Some(truth.to_string());
        }
        if (is_untyped || self.integer || self.number)
            && let Some(number) = number(cell)
        {
            let is_float = self.number && !self.integer;
            return Some(if is_float { number } else { strip_zero_fraction(number) }.to_owned());
        }
        if self.nested && json::parse(cell).is_ok() {
            return Some(cell.to_owned());
        }
        text()
    }
}

/// Calls `visit` for a schema and every subschema that it is composed of, passing the remaining visit budget.
fn visit_subschemas(
    root: &Value,
    schema: &Value,
    left: &mut usize,
    depth: usize,
    visit: &mut dyn FnMut(&Value, &mut usize),
) {
    if *left == 0 || depth > DEPTH_MAX {
        return;
    }
    *left -= 1;
    if let Some(target) = resolve_ref(root, schema) {
        visit_subschemas(root, target, left, depth + 1, visit);
    }
    for part in ["allOf", "anyOf", "oneOf"] {
        for part in schema[part].as_array().into_iter().flatten() {
            visit_subschemas(root, part, left, depth + 1, visit);
        }
    }
    visit(schema, left);
}

fn resolve_ref<'a>(root: &'a Value, schema: &Value) -> Option<&'a Value> {
    root.pointer(schema["$ref"].as_str()?.strip_prefix('#')?)
}

/// Parses a boolean as written by JSON, pandas and spreadsheets.
fn parse_bool(cell: &str) -> Option<bool> {
    match cell {
        "true" | "True" | "TRUE" => Some(true),
        "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// Returns the cell if it is a valid JSON number. A cell with leading zeros, or an integer that does not fit in 64
/// bits, is treated as an identifier rather than a number.
fn number(cell: &str) -> Option<&str> {
    let number: serde_json::Number = serde_json::from_str(cell).ok()?;
    let has_all_digits = number.is_i64() || number.is_u64() || cell.contains(['.', 'e', 'E']) || cell == "-0";
    has_all_digits.then_some(cell)
}

/// Strips an all-zero fraction. pandas writes integers as `66.0` if their column has missing values.
fn strip_zero_fraction(number: &str) -> &str {
    match number.split_once('.') {
        Some(("-0", zeros)) if zeros.bytes().all(|byte| byte == b'0') => "0",
        Some((whole, zeros)) if zeros.bytes().all(|byte| byte == b'0') => whole,
        Some(_) | None => number,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn types_are_inferred_without_schema() {
        for (cell, expected) in [
            ("66", Some("66")),
            ("-6.50", Some("-6.50")),
            ("66.0", Some("66")),
            ("1e3", Some("1e3")),
            ("True", Some("true")),
            ("false", Some("false")),
            ("007", Some("\"007\"")),
            ("+49", Some("\"+49\"")),
            ("123456789012345678901234", Some("\"123456789012345678901234\"")),
            ("a \"b\"", Some(r#""a \"b\"""#)),
            ("null", Some("\"null\"")),
            ("", None),
        ] {
            assert_eq!(Kinds::default().read(cell).as_deref(), expected, "{cell}");
        }
        assert_eq!(Kinds::TEXT.read("66").as_deref(), Some("\"66\""));
        assert_eq!(Kinds::TEXT.read("").as_deref(), Some("\"\""));
    }

    #[test]
    fn schema_determines_cell_types() {
        let types = Types::of_schema(&json!({
            "$ref": "#/$defs/Flight",
            "$defs": {
                "Flight": {"properties": {
                    "zip": {"type": "string"},
                    "delay": {"type": ["integer", "null"]},
                    "rate": {"type": "number"},
                    "late": {"type": "boolean"},
                    "tags": {"type": "array"},
                    "kind": {"$ref": "#/$defs/Kind"},
                    "note": {"anyOf": [{"type": "string"}, {"type": "null"}]},
                }},
                "Kind": {"enum": ["1", "2"]},
            },
        }));
        for (field, cell, expected) in [
            ("zip", "10115", Some("\"10115\"")),
            ("zip", "", Some("\"\"")),
            ("delay", "66.0", Some("66")),
            ("delay", "", None),
            ("delay", "late", Some("\"late\"")),
            ("rate", "1.0", Some("1.0")),
            ("late", "TRUE", Some("true")),
            ("late", "1", Some("\"1\"")),
            ("tags", "[1,2]", Some("[1,2]")),
            ("kind", "1", Some("\"1\"")),
            ("note", "", None),
            ("other", "5", Some("5")),
        ] {
            assert_eq!(types.of_field(field).read(cell).as_deref(), expected, "{field} {cell}");
        }
        assert_eq!(types.floats(), BTreeSet::from([b"\"rate\"".to_vec()]));
        // The traversal of a recursive schema terminates.
        let circle = json!({"anyOf": [{"$ref": "#"}, {"$ref": "#"}], "properties": {"a": {"$ref": "#/properties/a"}}});
        assert_eq!(Types::of_schema(&circle).of_field("a"), Kinds::default());
    }
}
