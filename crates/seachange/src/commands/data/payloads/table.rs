//! Converts the rows of a CSV or TSV file to payloads.

use std::collections::{BTreeSet, VecDeque};

use client::wire::limits::COMMAND_BYTES_MAX;
use csv::StringRecord;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::cell::Kinds;
use super::documents::ColumnType;
use super::header::Layout;
use super::number::Notation;
use super::rows::Rows;
use super::validation::Violation;
use super::{InvalidPayload, Payload, ReadOptions, Skipped, Source, Types, Unreadable};

/// Maximum number of characters of a cell that a message shows.
const CELL_CHARS_MAX: usize = 40;
/// The labels of a row of totals.
const TOTALS: [&str; 4] = ["total", "totals", "grand total", "sum"];

/// Reads a CSV or TSV file with a header. Each row becomes a JSON object with one field per cell.
pub(super) struct Table {
    rows: Rows<Source>,
    /// The rows above the header that have not been returned yet.
    preamble: VecDeque<(u64, Skipped)>,
    columns: Vec<Column>,
    types: Types,
    /// The fields of the columns that the user wants as strings, whatever the schema says.
    text_fields: Vec<String>,
    notation: Notation,
    accepts_ambiguous_numbers: bool,
    warnings: Warnings,
}

struct Column {
    /// The text in the header.
    title: String,
    /// The name of the field. Empty for an unnamed column, whose cells are dropped.
    field: String,
    /// The name as a JSON string.
    quoted: String,
    kinds: Kinds,
    /// Whether each cell is a JSON value, in which case `kinds` does not apply.
    is_json: bool,
}

/// Signs that the file was misread, with at most one example of each.
#[derive(Default)]
struct Warnings {
    uncertain_header: Option<String>,
    dropped_cell: Option<String>,
    ambiguous_number: Option<String>,
    violation: Option<String>,
    totals: Option<String>,
}

impl Table {
    /// Creates a reader. `source` must start with the header.
    pub(super) fn new(source: Source, layout: Layout, expected: &ReadOptions) -> Result<Table, Unreadable> {
        let mut rows = Rows::new(source, layout.dialect, layout.line - 1);
        let header = rows.next_row()?.map(|(_, header)| header).unwrap_or_default();
        let titles: Vec<String> = header.iter().map(|title| title.trim().to_owned()).collect();
        let fields = expected.types.field_names(&titles);
        check_header(&titles, &fields, layout.line, expected)?;
        let mut text_fields = Vec::new();
        let column = |(title, field): (String, String)| {
            let declared = expected.types.declared(&title).1;
            let kinds = if declared == ColumnType::Text {
                Kinds::TEXT.omitted_if_empty()
            } else if expected.text.contains(&title) || expected.text.contains(&field) {
                text_fields.push(field.clone());
                Kinds::TEXT
            } else {
                expected.types.of_field(&field)
            };
            let quoted = Value::from(field.as_str()).to_string();
            Column {
                title,
                field,
                quoted,
                kinds,
                is_json: declared == ColumnType::Json,
            }
        };
        let columns = titles.into_iter().zip(fields).map(column).collect();
        let uncertain_header = layout.alternative_line.map(|other| {
            let line = layout.line;
            format!(
                "line {line} is read as the header, but it could also be line {other}. Specify it with --header-line"
            )
        });
        Ok(Table {
            rows,
            preamble: layout.skipped.into(),
            columns,
            types: expected.types.clone(),
            text_fields,
            notation: Notation {
                mark: expected.decimal_mark,
                delimiter: layout.dialect.delimiter,
            },
            accepts_ambiguous_numbers: expected.accepts_ambiguous_numbers,
            warnings: Warnings {
                uncertain_header,
                ..Warnings::default()
            },
        })
    }

    /// Returns the field names, omitting unnamed columns.
    pub(super) fn fields(&self) -> Vec<&str> {
        let fields = self.columns.iter().map(|column| column.field.as_str());
        fields.filter(|field| !field.is_empty()).collect()
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let warnings = &self.warnings;
        let all = [
            &warnings.uncertain_header,
            &warnings.dropped_cell,
            &warnings.ambiguous_number,
            &warnings.violation,
            &warnings.totals,
        ];
        all.into_iter().flatten().cloned().collect()
    }

    pub(super) fn next_payload(&mut self) -> Result<Option<Payload>, Unreadable> {
        if let Some((position, skipped)) = self.preamble.pop_front() {
            let content = Err(InvalidPayload::Skipped(skipped));
            return Ok(Some(Payload { position, content }));
        }
        let Some((position, row)) = self.rows.next_row()? else {
            return Ok(None);
        };
        let content = if row.iter().all(|cell| cell.trim().is_empty()) {
            Err(InvalidPayload::Skipped(Skipped::Empty))
        } else if row.len() != self.columns.len() {
            let (row, header) = (row.len() as u64, self.columns.len() as u64);
            Err(InvalidPayload::CellCount { row, header })
        } else if self.is_header(&row) {
            Err(InvalidPayload::Skipped(Skipped::RepeatedHeader))
        } else {
            let object = self.object(position, &row);
            let is_totals = object.is_ok() && TOTALS.iter().any(|label| row[0].trim().eq_ignore_ascii_case(label));
            self.warnings.totals =
                is_totals.then(|| format!("the last row, on line {position}, is read as data, but looks like totals"));
            object
        };
        Ok(Some(Payload { position, content }))
    }

    /// Returns whether a row repeats the header, as it does where two files were concatenated.
    fn is_header(&self, row: &StringRecord) -> bool {
        let is_title = |(column, cell): (&Column, &str)| cell.trim_start_matches('\u{feff}').trim() == column.title;
        self.columns.iter().zip(row).all(is_title) && self.fields().len() > 1
    }

    fn object(&mut self, line: u64, row: &StringRecord) -> Result<Vec<u8>, InvalidPayload> {
        let invalid = |reason: String| InvalidPayload::Cell {
            reason,
            cells: row.iter().map(str::to_owned).collect(),
        };
        let mut object = String::from("{");
        for (at, (column, cell)) in self.columns.iter().zip(row).enumerate() {
            if column.field.is_empty() {
                // pandas writes its index as an unnamed first column.
                if at > 0 && !cell.trim().is_empty() {
                    self.warnings.dropped_cell.get_or_insert_with(|| {
                        let (number, cell) = (at + 1, excerpt(cell));
                        format!("column {number} has no name, so its cells are ignored, such as {cell} on line {line}")
                    });
                }
                continue;
            }
            let mut read = if !column.is_json {
                column.kinds.read(cell, self.notation)
            } else if cell.trim().is_empty() || serde_json::from_str::<IgnoredAny>(cell).is_ok() {
                Ok(Some(cell.trim().to_owned()).filter(|json| !json.is_empty()))
            } else {
                return Err(invalid(format!(
                    "column {:?}: {} is not JSON",
                    column.title,
                    excerpt(cell)
                )));
            };
            // In a column without a type, `1,200` stays a string, which preserves both meanings.
            let stays_text = || self.types.is_lenient() && column.kinds == Kinds::default() && cell.contains(',');
            if read.is_err() && (self.accepts_ambiguous_numbers || stays_text()) {
                read = column.kinds.read(cell, Notation::PLAIN);
                self.warnings.ambiguous_number.get_or_insert_with(|| {
                    let cell = excerpt(cell);
                    format!(
                        "{cell} on line {line} is ambiguous: a point is read as a decimal point, and a comma as text"
                    )
                });
            }
            let read = read.map_err(|error| invalid(format!("column {:?}: {} {error}", column.field, excerpt(cell))));
            let Some(value) = read? else { continue };
            if object.len() > 1 {
                object.push(',');
            }
            object.push_str(&column.quoted);
            object.push(':');
            object.push_str(&value);
        }
        object.push('}');
        if object.len() > COMMAND_BYTES_MAX {
            return Err(InvalidPayload::TooLarge);
        }
        self.check_schema(&object, line, row).map_err(invalid)?;
        Ok(object.into_bytes())
    }

    fn check_schema(&mut self, object: &str, line: u64, row: &StringRecord) -> Result<(), String> {
        let checked = self.types.check(object, &self.text_fields);
        let tolerated = checked.map_err(|violation| self.describe(&violation, row))?;
        if let Some(violation) = tolerated.filter(|_| self.warnings.violation.is_none()) {
            let reason = self.describe(&violation, row);
            self.warnings.violation = Some(format!(
                "line {line}: {reason}. The application decides about such rows; to skip them, add --strict"
            ));
        }
        Ok(())
    }

    fn describe(&self, violation: &Violation, row: &StringRecord) -> String {
        let problem = format!("does not fit the schema, which requires {}", violation.expected);
        let Some((field, inner)) = violation.path.split_first() else {
            return format!("the row {problem}");
        };
        let Some((_, cell)) = self.columns.iter().zip(row).find(|(column, _)| column.field == *field) else {
            return format!("the row {problem} for {field:?}");
        };
        let place = if inner.is_empty() { "" } else { " at /" };
        format!(
            "column {field:?}: {} {problem}{place}{}",
            excerpt(cell),
            inner.join("/")
        )
    }
}

fn check_header(titles: &[String], fields: &[String], line: u64, expected: &ReadOptions) -> Result<(), Unreadable> {
    let columns = || {
        let named = titles.iter().map(String::as_str).filter(|title| !title.is_empty());
        format!("Its columns are {}.", named.collect::<Vec<_>>().join(", "))
    };
    let missing = expected.types.missing(fields);
    // An unknown column may be the missing one under another name, whose values the application would drop.
    let has_unknown = fields
        .iter()
        .any(|field| !field.is_empty() && !expected.types.has_field(field));
    if !missing.is_empty() && (has_unknown || !expected.types.is_lenient()) {
        let missing: Vec<String> = missing.iter().map(|field| format!("{field:?}")).collect();
        let missing = missing.join(", ");
        let what = format!("its header, on line {line}, lacks columns that the schema requires: {missing}");
        let remedy = "Add or rename them, specify another line with --header-line, or use --ignore-schema.";
        return Err(Unreadable::new(what, format!("{} {remedy}", columns())));
    }
    let mut seen = BTreeSet::new();
    if let Some(twice) = fields.iter().find(|field| !field.is_empty() && !seen.insert(*field)) {
        let what = format!("its header has two columns named {twice:?}");
        return Err(Unreadable::new(what, "Give each column a unique name."));
    }
    let is_unknown = |name: &&String| !titles.contains(name) && !fields.contains(name);
    if let Some(unknown) = expected.text.iter().find(is_unknown) {
        let what = format!("it has no column {unknown:?}, which was specified with --text");
        return Err(Unreadable::new(what, columns()));
    }
    Ok(())
}

/// Returns the start of a cell in quotation marks, with control characters escaped.
fn excerpt(cell: &str) -> String {
    match cell.char_indices().nth(CELL_CHARS_MAX) {
        Some((end, _)) => format!("{:?}…", &cell[..end]),
        None => format!("{cell:?}"),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::super::DecimalMark;
    use super::super::rows::ROW_BYTES_MAX;
    use super::super::tests::{read_as, warnings};
    use super::*;

    fn read(text: &str) -> (String, Vec<String>) {
        read_as(text.as_bytes(), &ReadOptions::default()).unwrap()
    }

    #[test]
    fn rows_become_objects_with_line_numbers() {
        let (taken_for, rows) =
            read("date,delay,\"in, out\"\n2001/01/01,66.0,a\n\"two\nlines\",,\"\"\"b\"\"\"\n1,2\nx,3,y\n");
        assert_eq!(taken_for, "CSV with the columns date, delay, in, out");
        assert_eq!(
            rows,
            [
                r#"2 {"date":"2001/01/01","delay":66,"in, out":"a"}"#,
                r#"3 {"date":"two\nlines","in, out":"\"b\""}"#,
                "5 ! the row has 2 cells, but the header has 3",
                r#"6 {"date":"x","delay":3,"in, out":"y"}"#,
            ]
        );
        assert_eq!(read("a;b\r\n1;2,5\r\n").1, [r#"2 {"a":1,"b":"2,5"}"#]);
        assert_eq!(read("a\tb\n1\t2\n").0, "TSV with the columns a, b");
        // Classic Mac OS line endings.
        assert_eq!(read("a,b\r1,2\r3,4\r").1, [r#"2 {"a":1,"b":2}"#, r#"3 {"a":3,"b":4}"#]);
        // pandas writes its index as an unnamed column.
        assert_eq!(read(",a\n0,5\n").1, [r#"2 {"a":5}"#]);
    }

    #[test]
    fn text_columns_stay_strings() {
        let expected = ReadOptions {
            text: vec!["zip".into()],
            ..ReadOptions::default()
        };
        let rows = read_as(b"zip,n\n10115,1\n", &expected).unwrap().1;
        assert_eq!(rows, [r#"2 {"zip":"10115","n":1}"#]);
        let unknown = read_as(b"n,m\n1,1\n", &expected).unwrap_err();
        assert!(unknown.what.contains("no column \"zip\""), "{unknown}");
    }

    #[test]
    fn table_errors_include_location() {
        let open = format!("a,b\n1,2\n\"{}", "x,y\n".repeat(ROW_BYTES_MAX / 2));
        let error = read_as(open.as_bytes(), &ReadOptions::default()).unwrap_err();
        assert!(
            error.what.contains("quotation mark") && error.what.contains("line 3"),
            "{error}"
        );
        let twice = read_as(b"a,a\n1,2\n", &ReadOptions::default()).unwrap_err();
        assert!(twice.what.contains("\"a\""), "{twice}");
        let latin = read_as(b"a,b\n1,2\nM\xfcller,3\n", &ReadOptions::default()).unwrap_err();
        assert!(latin.what.contains("line 3"), "{latin}");
    }

    fn accounts() -> ReadOptions {
        let schema = json!({"required": ["id", "balance"], "properties": {
            "id": {"type": "string"},
            "balance": {"type": "integer", "minimum": 0},
            "kind": {"enum": ["cash", "card"]},
            "tags": {"type": "array", "items": {"type": "string"}},
        }});
        ReadOptions {
            types: Types::of_schema(&schema),
            ..ReadOptions::default()
        }
    }

    #[test]
    fn row_with_an_invalid_cell_has_no_payload() {
        let text = "sep=;\nReport;;;\nID;Balance;Kind;Tags\na;1.200;;\n;;;\n\nb;n/a;;\nc;-1;;\nd;;;\ne;1;coin;\nf;1;;[1]\n\
                    ID;Balance;Kind;Tags\ng;1.234.567;;\nh;2,5;;\n";
        let rows = read_as(text.as_bytes(), &accounts()).unwrap().1;
        expect![[r#"
            1 ! it is above the header
            2 ! it is above the header
            4 ! column "balance": "1.200" is ambiguous: it means 1.2 with --decimal-mark point, and 1200 with --decimal-mark comma
            5 ! it is empty
            6 ! it is empty
            7 ! column "balance": "n/a" does not fit the schema, which requires an integer
            8 ! column "balance": "-1" does not fit the schema, which requires at least 0
            9 ! column "balance": "" does not fit the schema, which requires a value
            10 ! column "kind": "coin" does not fit the schema, which requires "cash" or "card"
            11 ! column "tags": "[1]" does not fit the schema, which requires a string at /0
            12 ! it repeats the header
            13 {"id":"g","balance":1234567}
            14 ! column "balance": "2,5" does not fit the schema, which requires an integer"#]]
        .assert_eq(&rows.join("\n"));
    }

    #[test]
    fn lenient_types_reject_only_misread_rows() {
        let mut options = accounts();
        options.types = options.types.lenient();
        let text = "id;balance;kind;note\na;-1;;\nb;;coin;1,200\nc;n/a;;\nd;1,200;;\ne;1;;1.200\nf;-1.5;;\n";
        let mut rows = read_as(text.as_bytes(), &options).unwrap().1;
        rows.retain(|row| !row.contains(" ! "));
        assert_eq!(
            rows,
            [
                r#"2 {"id":"a","balance":-1}"#,
                r#"3 {"id":"b","kind":"coin","note":"1,200"}"#
            ]
        );
        assert_eq!(warnings(text, &options).len(), 2);

        let without_balance = "id,kind\na,cash\n";
        assert!(warnings(without_balance, &options)[0].contains("balance"));
        assert!(read_as(without_balance.as_bytes(), &accounts()).is_err());
        assert!(read_as(b"id,kind,amount\na,cash,1\n", &options).is_err());
    }

    #[test]
    fn flags_resolve_invalid_cells() {
        let text = b"id; Balance\na; 1.200\n";
        let comma = ReadOptions {
            decimal_mark: Some(DecimalMark::Comma),
            ..accounts()
        };
        assert_eq!(read_as(text, &comma).unwrap().1, [r#"2 {"id":"a","balance":1200}"#]);
        let as_text = ReadOptions {
            text: vec!["Balance".into()],
            ..accounts()
        };
        assert_eq!(
            read_as(text, &as_text).unwrap().1,
            [r#"2 {"id":"a","balance":"1.200"}"#]
        );
    }

    #[test]
    fn ambiguous_number_is_reported_without_schema() {
        let text = "a;b\nx;1.200\n";
        assert!(read(text).1[0].starts_with("2 ! column \"b\""));
        let lenient = ReadOptions {
            accepts_ambiguous_numbers: true,
            ..ReadOptions::default()
        };
        assert_eq!(
            read_as(text.as_bytes(), &lenient).unwrap().1,
            [r#"2 {"a":"x","b":1.200}"#]
        );
        assert!(warnings(text, &lenient)[0].contains("\"1.200\" on line 2"));
    }

    #[test]
    fn dropped_cells_and_totals_cause_warnings() {
        let warnings = |text| warnings(text, &ReadOptions::default()).join("\n");
        assert!(warnings("a,,b\n1,,2\n1,x,2\n").contains("column 2"));
        assert!(warnings("a,b,c\nx,y,1\nTotal,,1\n,,\n").contains("line 3"));
        assert_eq!(warnings(",a,\n0,1,\n"), "");
        assert_eq!(warnings("a,b\ntotal,1\nx,2\n"), "");
    }
}
