//! Converts a CSV or TSV cell to JSON.

use serde_json::Value;

use super::number::{self, Notation, UncertainNumber};
use super::validation::type_names;

/// Maximum number of characters of a cell that a message shows.
const CELL_CHARS_MAX: usize = 40;

/// The set of JSON types that a field allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Kinds {
    pub(super) text: bool,
    /// Whether a string can start or end with whitespace.
    spaced: bool,
    integer: bool,
    number: bool,
    boolean: bool,
    null: bool,
    object: bool,
    pub(super) array: bool,
}

impl Kinds {
    const UNTYPED: Kinds = Kinds {
        text: false,
        spaced: false,
        integer: false,
        number: false,
        boolean: false,
        null: false,
        object: false,
        array: false,
    };
    /// The type of a column that is always kept as a string.
    pub(super) const TEXT: Kinds = Kinds {
        text: true,
        spaced: true,
        ..Kinds::UNTYPED
    };
    pub(super) const OBJECT: Kinds = Kinds {
        object: true,
        ..Kinds::UNTYPED
    };

    pub(super) fn of(schema: &Value) -> Kinds {
        let mut kinds = Kinds::UNTYPED;
        kinds.add(schema);
        kinds
    }

    /// Adds the types that one subschema declares directly.
    pub(super) fn add(&mut self, schema: &Value) {
        type_names(schema).for_each(|name| match name {
            "string" => self.text = true,
            "integer" => self.integer = true,
            "number" => self.number = true,
            "boolean" => self.boolean = true,
            "null" => self.null = true,
            "object" => self.object = true,
            "array" => self.array = true,
            _ => {}
        });
        let values = schema["enum"].as_array().into_iter().flatten();
        let choices: Vec<&str> = values.chain([&schema["const"]]).filter_map(Value::as_str).collect();
        self.text |= !choices.is_empty();
        self.spaced |= choices.iter().any(|choice| choice.trim() != *choice);
        self.spaced |= choices.is_empty() && type_names(schema).any(|name| name == "string");
    }

    pub(super) fn is_float(self) -> bool {
        self.number && !self.integer
    }

    /// Returns these types, except that an empty cell is omitted instead of becoming an empty string.
    pub(super) fn omitted_if_empty(self) -> Kinds {
        Kinds { null: true, ..self }
    }

    /// Converts a cell to JSON, or returns `None` to omit the field. A cell that matches none of the types becomes a
    /// string, which the check against the schema then reports.
    pub(super) fn read(self, cell: &str, notation: Notation) -> Result<Option<String>, UncertainNumber> {
        let cell = if self.text && !self.spaced { cell.trim() } else { cell };
        let text = || Some(Value::from(cell).to_string());
        let is_untyped = self == Kinds::UNTYPED;
        if cell.is_empty() {
            return Ok(if self.text && !self.null { text() } else { None });
        }
        if self.text {
            return Ok(text());
        }
        let cell = cell.trim();
        let is_nested = self.object || self.array;
        if is_nested && json::parse(cell).is_ok_and(|value| !value.is_number()) {
            return Ok(Some(cell.to_owned()));
        }
        if !is_untyped && cell.is_empty() || self.null && cell.eq_ignore_ascii_case("null") {
            return Ok(None);
        }
        if (is_untyped || self.boolean)
            && let Some(truth) = parse_bool(cell)
        {
            return Ok(Some(truth.to_string()));
        }
        let is_integer = self.integer && !self.number;
        let number = if self.integer || self.number {
            notation.read_typed(cell, is_integer)?
        } else if is_untyped {
            notation.read_untyped(cell)?
        } else {
            None
        };
        Ok(match number {
            Some(number) if self.is_float() => Some(number),
            Some(number) if is_integer => Some(number::as_integer(&number)?),
            Some(number) => Some(number::strip_zero_fraction(&number).to_owned()),
            None => text(),
        })
    }
}

/// Parses a boolean as written by JSON, pandas and spreadsheets.
fn parse_bool(cell: &str) -> Option<bool> {
    match cell {
        "true" | "True" | "TRUE" => Some(true),
        "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// Returns the start of a cell in quotation marks, with control characters escaped.
pub(super) fn excerpt(cell: &str) -> String {
    match cell.char_indices().nth(CELL_CHARS_MAX) {
        Some((end, _)) => format!("{:?}…", &cell[..end]),
        None => format!("{cell:?}"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::super::Types;
    use super::*;

    fn read(kinds: Kinds, cell: &str) -> Option<String> {
        kinds.read(cell, Notation::PLAIN).unwrap()
    }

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
            assert_eq!(read(Kinds::default(), cell).as_deref(), expected, "{cell}");
        }
        assert_eq!(read(Kinds::TEXT, "66").as_deref(), Some("\"66\""));
        assert_eq!(read(Kinds::TEXT, "").as_deref(), Some("\"\""));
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
            ("kind", " 1 ", Some("\"1\"")),
            ("zip", " 1 ", Some("\" 1 \"")),
            ("kind", "", None),
            ("delay", " ", None),
            ("delay", "NULL", None),
            ("note", "", None),
            ("other", "5", Some("5")),
        ] {
            assert_eq!(read(types.of_field(field), cell).as_deref(), expected, "{field} {cell}");
        }
        assert_eq!(types.floats(), BTreeSet::from([b"\"rate\"".to_vec()]));
        // The traversal of a recursive schema terminates.
        let circle = json!({"anyOf": [{"$ref": "#"}, {"$ref": "#"}], "properties": {"a": {"$ref": "#/properties/a"}}});
        assert_eq!(Types::of_schema(&circle).of_field("a"), Kinds::default());
    }
}
