use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use client::wire::limits::COMMAND_BYTES_MAX;
use csv::{ErrorKind, Position, StringRecord};
use serde_json::Value;

use super::cell::Kinds;
use super::{InvalidPayload, Payload, ReadOptions, Source, Unreadable};

/// Maximum number of bytes to read for one row. It exceeds the command size limit because the CSV reader reads ahead.
const ROW_BYTES_MAX: usize = 2 * COMMAND_BYTES_MAX;

/// Reads a CSV or TSV file with a header. Each row becomes a JSON object with one field per cell.
pub(super) struct Table {
    rows: csv::Reader<Bounded>,
    /// Remaining byte budget for the current row.
    left: Arc<AtomicUsize>,
    /// The JSON-quoted name and the types of each column, or `None` for an unnamed column.
    columns: Vec<Option<(String, Kinds)>>,
    names: Vec<String>,
}

/// A reader that fails if one row is too long. Otherwise, an unbalanced quotation mark would load the rest of the file
/// into memory.
///
/// It also normalizes line endings to `\n`, because the CSV reader would miscount other line endings.
struct Bounded {
    source: Source,
    left: Arc<AtomicUsize>,
    /// Whether the last byte was a carriage return.
    after_cr: bool,
}

impl Read for Bounded {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        let left = self.left.load(Ordering::Relaxed);
        if left == 0 {
            let what = format!("it has more than {ROW_BYTES_MAX} bytes: a closing quotation mark may be missing");
            return Err(Unreadable::new(what, "").into());
        }
        let most = out.len().min(left);
        loop {
            let read = self.source.read(&mut out[..most])?;
            let mut written = 0;
            for at in 0..read {
                let byte = out[at];
                let is_second = std::mem::replace(&mut self.after_cr, byte == b'\r') && byte == b'\n';
                if !is_second {
                    out[written] = if byte == b'\r' { b'\n' } else { byte };
                    written += 1;
                }
            }
            if written > 0 || read == 0 {
                self.left.store(left - written, Ordering::Relaxed);
                return Ok(written);
            }
        }
    }
}

impl Table {
    pub(super) fn new(source: Source, delimiter: u8, expected: &ReadOptions) -> Result<Table, Unreadable> {
        let left = Arc::new(AtomicUsize::new(ROW_BYTES_MAX));
        let bounded = Bounded {
            source,
            left: left.clone(),
            after_cr: false,
        };
        let mut rows = csv::ReaderBuilder::new().delimiter(delimiter).from_reader(bounded);
        let header = rows.headers().map_err(|error| unreadable(error, 1))?;
        let names: Vec<String> = header.iter().map(|name| name.trim().to_owned()).collect();
        if let Some(twice) = (1..names.len()).find(|at| !names[*at].is_empty() && names[..*at].contains(&names[*at])) {
            let what = format!("its header has two columns named {:?}", names[twice]);
            return Err(Unreadable::new(what, "Give each column a unique name."));
        }
        if let Some(unknown) = expected.text.iter().find(|name| !names.contains(name)) {
            let what = format!("it has no column {unknown:?}, which was specified with --text");
            return Err(Unreadable::new(what, format!("Its columns are {}.", names.join(", "))));
        }
        let column = |name: &String| {
            let kinds = if expected.text.contains(name) {
                Kinds::TEXT
            } else {
                expected.types.of_field(name)
            };
            (!name.is_empty()).then(|| (Value::from(name.as_str()).to_string(), kinds))
        };
        Ok(Table {
            columns: names.iter().map(column).collect(),
            names: names.into_iter().filter(|name| !name.is_empty()).collect(),
            rows,
            left,
        })
    }

    /// Returns the column names, omitting unnamed columns.
    pub(super) fn columns(&self) -> &[String] {
        &self.names
    }

    pub(super) fn next_payload(&mut self) -> Result<Option<Payload>, Unreadable> {
        self.left.store(ROW_BYTES_MAX, Ordering::Relaxed);
        let mut row = StringRecord::new();
        let next = self.rows.position().line();
        let (position, content) = match self.rows.read_record(&mut row) {
            Ok(false) => return Ok(None),
            Ok(true) => (line(row.position()), self.object(&row)),
            Err(error) => match error.kind() {
                ErrorKind::UnequalLengths { pos, expected_len, len } => {
                    let (row, header) = (*len, *expected_len);
                    (line(pos.as_ref()), Err(InvalidPayload::CellCount { row, header }))
                }
                _ => return Err(unreadable(error, next)),
            },
        };
        Ok(Some(Payload { position, content }))
    }

    fn object(&self, row: &StringRecord) -> Result<Vec<u8>, InvalidPayload> {
        let mut object = String::from("{");
        for (column, cell) in self.columns.iter().zip(row) {
            let Some((name, kinds)) = column else { continue };
            let Some(cell) = kinds.read(cell) else { continue };
            if object.len() > 1 {
                object.push(',');
            }
            object.push_str(name);
            object.push(':');
            object.push_str(&cell);
        }
        object.push('}');
        if object.len() > COMMAND_BYTES_MAX {
            Err(InvalidPayload::TooLarge)
        } else {
            Ok(object.into_bytes())
        }
    }
}

fn line(position: Option<&Position>) -> u64 {
    position.map_or(0, Position::line)
}

fn unreadable(error: csv::Error, line: u64) -> Unreadable {
    match error.into_kind() {
        ErrorKind::Io(error) => {
            let unreadable = Unreadable::from(error);
            if unreadable.what.starts_with("line ") {
                unreadable
            } else {
                let what = format!("the row on line {line} cannot be read: {}", unreadable.what);
                Unreadable::new(what, unreadable.remedy)
            }
        }
        kind => Unreadable::new(format!("the row on line {line} cannot be read: {kind:?}"), ""),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::read_as;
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
}
