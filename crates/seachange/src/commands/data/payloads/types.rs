//! The constraints that a command's JSON Schema puts on the columns of a table.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::cell::Kinds;
use super::documents::{ColumnType, DOCUMENT};
use super::number::Notation;
use super::validation::{DEPTH_MAX, PARTS_MAX, Validator, Violation, resolve_ref};

/// The field types from a command's JSON Schema, used to convert and check CSV and TSV cells.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Types {
    /// The schema, or null if the command has none.
    schema: Value,
    /// The types of the payload itself.
    payload: Kinds,
    fields: BTreeMap<String, Kinds>,
    /// The fields that every payload must have.
    required: BTreeSet<String>,
    /// The fields that can be an empty string.
    may_be_empty: BTreeSet<String>,
    /// Whether the payloads are documents, which follow the conventions in [`super::documents`].
    is_collection: bool,
    is_lenient: bool,
}

impl Types {
    /// Extracts the types of the top-level fields from a JSON Schema.
    #[must_use]
    pub fn of_schema(schema: &Value) -> Types {
        let mut types = Types {
            schema: schema.clone(),
            ..Types::default()
        };
        let (mut validator, mut left) = (Validator::new(schema), PARTS_MAX);
        let all = ["allOf", "anyOf", "oneOf"];
        visit_subschemas(schema, schema, &all, &mut left, 0, &mut |part, left| {
            types.payload.add(part);
            for (name, field) in part["properties"].as_object().into_iter().flatten() {
                let kinds = types.fields.entry(name.clone()).or_default();
                visit_subschemas(schema, field, &all, left, 0, &mut |part, _| kinds.add(part));
                if validator.check(field, &Value::from(""), &[], 0).is_ok() {
                    types.may_be_empty.insert(name.clone());
                }
            }
        });
        let mut left = PARTS_MAX;
        visit_subschemas(schema, schema, &["allOf"], &mut left, 0, &mut |part, _| {
            for name in validator.required(part, 0) {
                types.fields.entry(name.to_owned()).or_default();
                types.required.insert(name.to_owned());
            }
        });
        types
    }

    /// Like [`Types::of_schema`], for the documents of a collection.
    #[must_use]
    pub fn of_collection(schema: Option<&Value>) -> Types {
        Types {
            is_collection: true,
            ..schema.map_or_else(Types::default, Types::of_schema)
        }
    }

    /// Returns these types, such that a row is invalid only if it may have been misread. Other violations cause a warning,
    /// because an application can accept more than its schema declares.
    #[must_use]
    pub fn lenient(self) -> Types {
        Types {
            is_lenient: true,
            ..self
        }
    }

    pub(super) fn is_lenient(&self) -> bool {
        self.is_lenient
    }

    pub(super) fn is_closed(&self) -> bool {
        self.schema["additionalProperties"] == false
    }

    pub(super) fn is_collection(&self) -> bool {
        self.is_collection
    }

    /// Splits a column's title into its name and the type that it declares.
    pub(super) fn declared<'t>(&self, title: &'t str) -> (&'t str, ColumnType) {
        if self.is_collection || title.contains(':') && !self.has_field(title) {
            ColumnType::split(title)
        } else {
            (title, ColumnType::Inferred)
        }
    }

    /// Returns whether a cell of a comma-separated column without a declared type becomes the value `json` of `field`.
    #[must_use]
    pub fn infers(&self, field: &str, cell: &str, json: Option<&str>) -> bool {
        let is_renamed = || self.fields.keys().any(|other| spelling(other) == spelling(field));
        let read = self.of_field(field).read(cell, Notation::PLAIN);
        read.is_ok_and(|read| read.as_deref() == json) && (self.has_field(field) || !is_renamed())
    }

    /// Returns the JSON-quoted names of the fields that have the type `number` but not `integer`.
    pub(super) fn floats(&self) -> BTreeSet<Vec<u8>> {
        let floats = self.fields.iter().filter(|(_, kinds)| kinds.is_float());
        floats
            .map(|(name, _)| Value::from(name.as_str()).to_string().into_bytes())
            .collect()
    }

    pub(super) fn of_field(&self, name: &str) -> Kinds {
        let kinds = self.fields.get(name).copied().unwrap_or_default();
        if kinds.text && !self.may_be_empty.contains(name) {
            kinds.omitted_if_empty()
        } else {
            kinds
        }
    }

    pub(super) fn has_field(&self, name: &str) -> bool {
        self.fields.contains_key(name)
    }

    pub(super) fn field_count(&self) -> usize {
        self.fields.len()
    }

    pub(super) fn has_required(&self) -> bool {
        !self.required.is_empty()
    }

    /// Returns whether the schema declares that the payload can be an array.
    pub(super) fn allows_array(&self) -> bool {
        self.payload.array
    }

    /// Returns whether the schema declares that the payload is an object.
    pub(super) fn requires_object(&self) -> bool {
        self.payload == Kinds::OBJECT
            || self.payload == Kinds::default() && (self.is_collection || !self.fields.is_empty())
    }

    /// Returns the field for each column. A column such as `First Name` stands for the field `first_name`, unless
    /// another column or field is spelled like it too. Other columns keep their names.
    pub(super) fn field_names(&self, columns: &[String]) -> Vec<String> {
        let (fields, alike) = (by_spelling(self.fields.keys()), by_spelling(columns));
        let field = |column: &String| {
            if let (field, ColumnType::Text | ColumnType::Json) = self.declared(column) {
                return field.to_owned();
            }
            let key = spelling(column);
            match (fields.get(&key), alike.get(&key)) {
                (Some(Some(field)), Some(Some(_))) if !key.is_empty() => (*field).clone(),
                _ => column.clone(),
            }
        };
        columns.iter().map(field).collect()
    }

    /// Returns the required fields that are not among `names`.
    pub(super) fn missing(&self, names: &[String]) -> Vec<&String> {
        let has_documents = self.is_collection && names.iter().any(|name| name == DOCUMENT);
        self.required
            .iter()
            .filter(|name| !has_documents && !names.contains(name))
            .collect()
    }

    /// Checks a JSON object against the schema, and returns a violation that is [tolerated](Types::lenient), if any. The
    /// fields in `exempt` may have any value.
    pub(super) fn check(&self, object: &str, exempt: &[String]) -> Result<Option<Violation>, Violation> {
        if self.schema.is_null() {
            return Ok(None);
        }
        // An object fails to parse only if a cell is nested too deeply. The application decides in that case.
        let Ok(value) = json::parse(object) else {
            return Ok(None);
        };
        if self.is_collection && value.get(DOCUMENT).is_some() {
            return Ok(None);
        }
        let check = |mut validator: Validator<'_>| validator.check(&self.schema, &value, exempt, 0);
        match check(Validator::new(&self.schema)) {
            Err(violation) if self.is_lenient => check(Validator::of_types(&self.schema)).map(|()| Some(violation)),
            result => result.map(|()| None),
        }
    }
}

/// Returns a name in lower case, without the characters that separate words.
fn spelling(name: &str) -> String {
    name.to_lowercase().replace([' ', '_', '-'], "")
}

/// Maps each spelling to its name, or to `None` if several names share it.
fn by_spelling<'n>(names: impl IntoIterator<Item = &'n String>) -> BTreeMap<String, Option<&'n String>> {
    let mut map = BTreeMap::new();
    for name in names {
        map.entry(spelling(name))
            .and_modify(|only| *only = None)
            .or_insert(Some(name));
    }
    map
}

/// Calls `visit` for a schema and every subschema that it refers to or lists under `keywords`, passing the remaining
/// visit budget.
fn visit_subschemas(
    root: &Value,
    schema: &Value,
    keywords: &[&str],
    left: &mut usize,
    depth: usize,
    visit: &mut dyn FnMut(&Value, &mut usize),
) {
    if *left == 0 || depth > DEPTH_MAX {
        return;
    }
    *left -= 1;
    let parts = keywords
        .iter()
        .filter_map(|keyword| schema[keyword].as_array())
        .flatten();
    for part in resolve_ref(root, schema).into_iter().chain(parts) {
        visit_subschemas(root, part, keywords, left, depth + 1, visit);
    }
    visit(schema, left);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn columns_match_fields_only_if_unique() {
        let types = Types::of_schema(&json!({"properties": {"first_name": {}, "id": {}, "ab": {}, "a_b": {}}}));
        let columns = ["First Name", "ID", "id", "AB", "Other", ""].map(str::to_owned);
        assert_eq!(
            types.field_names(&columns),
            ["first_name", "ID", "id", "AB", "Other", ""]
        );
    }

    #[test]
    fn only_unconditional_fields_are_required() {
        let types = Types::of_schema(&json!({
            "allOf": [{"required": ["id"]}],
            "anyOf": [{"required": ["mail"]}, {"required": ["phone"]}],
        }));
        assert_eq!(types.missing(&[]), ["id"]);
    }
}
