//! Finds the columns of a CSV or TSV file that have both numbers and text. A cell such as `1,250` or `n/a` becomes a
//! string, which an application that expects a number cannot read.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::cli::output;

/// The maximum number of characters of a cell that a warning shows.
const CELL_CHARS_MAX: usize = 40;

/// The kinds of cell that have been seen in each column.
#[derive(Default)]
pub(super) struct Columns(BTreeMap<String, Column>);

#[derive(Default)]
struct Column {
    has_number: bool,
    /// The line and the start of the first cell that is text.
    first_text: Option<(u64, String)>,
}

impl Columns {
    /// Records the cells of a row, which is a JSON object.
    pub fn add(&mut self, line: u64, row: &[u8]) {
        let cells: BTreeMap<String, &RawValue> = serde_json::from_slice(row).unwrap_or_default();
        for (name, cell) in cells {
            let (column, cell) = (self.0.entry(name).or_default(), cell.get());
            if cell.starts_with('"') {
                let describe = || (line, cell.chars().take(CELL_CHARS_MAX).collect());
                column.first_text.get_or_insert_with(describe);
            } else if cell.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
                column.has_number = true;
            }
        }
    }

    /// Returns a warning for each column with numbers and text, other than the key.
    pub fn warnings(&self, key_field: Option<&str>) -> Vec<String> {
        let warning = |(name, column): (&String, &Column)| {
            let is_checked = column.has_number && Some(name.as_str()) != key_field;
            let (line, cell) = column.first_text.as_ref().filter(|_| is_checked)?;
            Some(format!(
                "warning: column {name:?} has both numbers and text, such as {} in line {line}. The text is imported \
                 as a string. If it stands for a number, write it like 1250.5, and import the file again.",
                output::one_line(cell)
            ))
        };
        self.0.iter().filter_map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mixed_columns_are_reported() {
        let mut columns = Columns::default();
        columns.add(2, br#"{"id":1,"name":"a","balance":5}"#);
        columns.add(3, br#"{"id":"b","name":"b","balance":"1,250"}"#);
        let warnings = columns.warnings(Some("id"));
        assert!(matches!(&warnings[..], [only] if only.contains("balance") && only.contains("1,250")));
    }
}
