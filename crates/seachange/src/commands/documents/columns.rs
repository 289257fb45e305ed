//! Chooses the columns of a CSV export, so that an import restores every value with its type, or in the plain form so that other
//! tools read ordinary titles and values.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use serde_json::value::RawValue;

use super::record::Members;
use crate::commands::data::payloads::Types;
use crate::commands::data::payloads::documents::{ColumnType, DOCUMENT, ID};

/// The maximum number of fields that get a column. Documents that are used as maps would otherwise need one for each key.
const COLUMNS_MAX: usize = 1000;
/// The first characters that make a spreadsheet evaluate a cell as a formula.
const FORMULA_STARTS: [char; 4] = ['=', '+', '-', '@'];

pub(super) struct Columns {
    /// The ways in which an import may infer types: without a schema, and with that of the exported collection.
    readers: [Types; 2],
    all: Vec<Column>,
    positions: BTreeMap<String, usize>,
    rows: u64,
    is_plain: bool,
    /// The fields in which the plain form has to protect text.
    protected: BTreeSet<String>,
}

struct Column {
    name: String,
    /// The number of rows that have the field.
    filled: u64,
    /// Whether an import infers each value from its plain cell.
    is_inferable: bool,
    /// Whether each value is a string that a plain cell can hold.
    is_text: bool,
}

impl Columns {
    pub fn new(schema: Option<&Value>, is_plain: bool) -> Columns {
        Columns {
            readers: [Types::of_collection(None), Types::of_collection(schema)],
            all: Vec::new(),
            positions: BTreeMap::new(),
            rows: 0,
            is_plain,
            protected: BTreeSet::new(),
        }
    }

    /// Returns whether each of a document's fields can have a column.
    pub fn can_hold(&self, fields: &Members<'_>) -> bool {
        let mut seen = BTreeSet::new();
        let is_usable = |name: &str| {
            self.is_plain && !name.is_empty()
                || is_plain(name) && !name.contains([';', '\n']) && ColumnType::split(name).1 == ColumnType::Inferred
        };
        let new = fields.iter().filter(|(name, _)| !self.positions.contains_key(name));
        self.all.len() + new.count() <= COLUMNS_MAX
            && fields.iter().all(|(name, _)| is_usable(name) && seen.insert(name))
    }

    /// Takes the fields of a record into account.
    pub fn observe(&mut self, record: &Members<'_>) {
        self.rows += 1;
        for (name, value) in record {
            let position = self.position(name);
            if self.is_plain {
                if string(value).iter().chain([name]).any(|text| protect(text) != *text) {
                    self.protected.insert(name.clone());
                }
                continue;
            }
            let column = &mut self.all[position];
            // A row whose cells equal the titles would be skipped as a repeated header.
            let text = string(value).filter(|text| is_plain(text) && (name != ID || text != ID));
            let (cell, json) = match &text {
                Some(text) => (text.as_str(), Value::from(text.as_str()).to_string()),
                None => (value.get(), value.get().to_owned()),
            };
            column.filled += 1;
            column.is_text &= text.is_some();
            column.is_inferable =
                column.is_inferable && self.readers.iter().all(|types| types.infers(name, cell, Some(&json)));
        }
    }

    fn position(&mut self, name: &str) -> usize {
        if let Some(position) = self.positions.get(name) {
            return *position;
        }
        self.positions.insert(name.to_owned(), self.all.len());
        self.all.push(Column {
            name: name.to_owned(),
            filled: 0,
            is_inferable: true,
            is_text: true,
        });
        self.all.len() - 1
    }

    pub fn finish(mut self) -> Layout {
        self.position(ID);
        // A file with a single column would not be recognized as CSV.
        if self.all.len() == 1 && !self.is_plain {
            self.position(DOCUMENT);
        }
        let with_type = |column: &Column| {
            let keeps_gaps = || self.readers.iter().all(|types| types.infers(&column.name, "", None));
            let kind = match ColumnType::split(&column.name).1 {
                ColumnType::Text if column.is_text => ColumnType::Text,
                ColumnType::Text | ColumnType::Json => ColumnType::Json,
                ColumnType::Inferred if column.is_inferable && (column.filled == self.rows || keeps_gaps()) => {
                    ColumnType::Inferred
                }
                ColumnType::Inferred if column.is_text => ColumnType::Text,
                ColumnType::Inferred => ColumnType::Json,
            };
            (column.name.clone(), kind)
        };
        Layout {
            columns: self.all.iter().map(with_type).collect(),
            positions: self.positions,
            is_plain: self.is_plain,
            protected: self.protected,
        }
    }
}

/// The final columns.
pub(super) struct Layout {
    columns: Vec<(String, ColumnType)>,
    is_plain: bool,
    protected: BTreeSet<String>,
    positions: BTreeMap<String, usize>,
}

impl Layout {
    pub fn header(&self) -> Vec<String> {
        self.columns
            .iter()
            .map(|(name, kind)| if self.is_plain { protect(name) } else { kind.title(name) })
            .collect()
    }

    /// Describes the differences that a reader of the file would not expect.
    pub fn notes(&self) -> Vec<String> {
        let renamed = self
            .columns
            .iter()
            .zip(self.header())
            .find(|((name, _), title)| !self.is_plain && name != title);
        let notes = [
            renamed.map(|(_, title)| {
                format!("titles such as {title:?} preserve types for an import. For other tools, add --plain")
            }),
            (!self.protected.is_empty()).then(|| {
                format!(
                    "text that a spreadsheet would run as a formula has an added apostrophe, and control characters \
                     are escaped, in {:?}",
                    Vec::from_iter(&self.protected)
                )
            }),
            (self.is_plain && self.positions.contains_key(DOCUMENT))
                .then(|| format!("documents that do not fit the columns are in {DOCUMENT}, as JSON")),
        ];
        notes.into_iter().flatten().collect()
    }

    /// Returns the cells of a record that was observed.
    pub fn row(&self, record: &Members<'_>) -> Vec<String> {
        let mut cells = vec![String::new(); self.columns.len()];
        for (name, value) in record {
            let Some(&position) = self.positions.get(name) else {
                continue;
            };
            cells[position] = match string(value) {
                Some(text) if self.is_plain => protect(&text),
                Some(text) if self.columns[position].1 != ColumnType::Json => text,
                None if self.is_plain && value.get() == "null" => String::new(),
                Some(_) | None => json_cell(value.get()),
            };
        }
        cells
    }
}

fn string(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).ok()
}

/// Returns JSON text in a form that is harmless in a spreadsheet. A semicolon can only occur within a string.
fn json_cell(json: &str) -> String {
    if has_inner_formula(json) {
        json.replace(';', "\\u003b")
    } else {
        json.to_owned()
    }
}

/// Returns whether a spreadsheet that splits at semicolons would find a formula within a cell. Such a spreadsheet does not
/// recognize the cell's quotation marks, so it also splits at line breaks.
fn has_inner_formula(text: &str) -> bool {
    let mut parts = text.split([';', '\n']).skip(1);
    parts.any(|part| part.trim_start_matches([' ', '"']).starts_with(FORMULA_STARTS))
}

/// Returns whether text survives a cell unchanged, and is harmless in a spreadsheet and on a terminal.
fn is_plain(text: &str) -> bool {
    let is_special = |character: char| (character.is_control() && character != '\n') || character == '\u{feff}';
    let has_formula = text.starts_with(FORMULA_STARTS) || has_inner_formula(text);
    !text.is_empty() && text.trim() == text && !has_formula && !text.contains(is_special)
}

/// Puts an apostrophe wherever a spreadsheet could find the start of a formula, and escapes the characters that control a terminal.
fn protect(text: &str) -> String {
    // A signed number is no formula.
    let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
    let mut safe = String::with_capacity(text.len());
    for part in text.split_inclusive([';', '\n', '\r', '\t']) {
        if !is_number && part.trim_start_matches([' ', '"']).starts_with(FORMULA_STARTS) {
            safe.push('\'');
        }
        for character in part.chars() {
            if character.is_control() && !matches!(character, '\n' | '\r' | '\t') {
                safe.extend(character.escape_unicode());
            } else {
                safe.push(character);
            }
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::super::record::members;
    use super::*;

    #[test]
    fn formulas_after_separators_are_escaped() {
        let record = members(r#"{"_id":"1","a":"a;=1","b":["; @b"],"c":"c\n=1","d":"d;e"}"#).unwrap();
        let mut columns = Columns::new(None, false);
        columns.observe(&record);
        assert_eq!(
            columns.finish().row(&record),
            ["1", r#""a\u003b=1""#, r#"["\u003b @b"]"#, r#""c\n=1""#, "d;e"]
        );
    }
}
