//! Reads command payloads from NDJSON, JSON, CSV and TSV files, optionally compressed with gzip or zstd. Files are
//! streamed, so memory use does not grow with their size.

mod cell;
mod column;
mod compression;
pub mod documents;
mod flags;
mod format;
mod header;
mod json;
mod lines;
mod number;
mod rows;
mod table;
mod text;
mod types;
mod validation;
mod whole_numbers;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Cursor, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use client::wire::limits::COMMAND_BYTES_MAX;

pub use column::Survey;
pub use flags::FileFlags;
pub use format::{Description, Format};
use json::Values;
use lines::Lines;
pub use number::DecimalMark;
use table::Table;
use text::Text;
pub use types::Types;

/// The number of bytes that are read before anything is written, to infer the types and to reject an unreadable file.
const SURVEY_BYTES: u64 = 64 << 20;

/// One payload of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payload {
    /// The line on which the payload starts, or in a JSON file its position among the values. Counted from 1.
    pub position: u64,
    /// The payload, or an error that affects only this payload. Later payloads can still be read.
    pub content: Result<Vec<u8>, InvalidPayload>,
}

/// The reason why one row, line or value has no payload.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPayload {
    #[error("it has more than {COMMAND_BYTES_MAX} bytes, the maximum size of a command")]
    TooLarge,
    #[error("the row has {row} cells, but the header has {header}")]
    CellCount { row: u64, header: u64 },
    /// A cell is ambiguous or does not fit the schema. `cells` is the whole row.
    #[error("{reason}")]
    Cell { reason: String, cells: Vec<String> },
    /// The row is not data, which is not an error.
    #[error(transparent)]
    Skipped(Skipped),
}

/// A kind of CSV or TSV row that is not data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Skipped {
    /// A title, a comment or a `sep=` line.
    #[error("it is above the header")]
    AboveHeader,
    #[error("it is empty")]
    Empty,
    #[error("it repeats the header")]
    RepeatedHeader,
}

impl Payload {
    /// Returns the number of bytes of the file's content that this holds in memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match &self.content {
            Ok(payload) => payload.len(),
            Err(InvalidPayload::Cell { cells, .. }) => cells.iter().map(String::len).sum(),
            Err(InvalidPayload::TooLarge | InvalidPayload::CellCount { .. } | InvalidPayload::Skipped(_)) => 0,
        }
    }
}

/// An error that prevents reading a file, or the rest of it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct Unreadable {
    /// A description of the problem and its location.
    pub what: String,
    /// The suggested fix. Empty if the description already includes it.
    pub remedy: String,
    /// Whether `what` names the line of the problem.
    names_line: bool,
}

impl Unreadable {
    pub(super) fn new(what: impl Into<String>, remedy: impl Into<String>) -> Unreadable {
        Unreadable {
            what: what.into(),
            remedy: remedy.into(),
            names_line: false,
        }
    }

    /// Creates the error "line `line` `problem`".
    fn on_line(line: u64, problem: &str, remedy: &str) -> Unreadable {
        Unreadable {
            names_line: true,
            ..Unreadable::new(format!("line {line} {problem}"), remedy)
        }
    }
}

impl From<std::io::Error> for Unreadable {
    /// Recovers an `Unreadable` that an inner reader wrapped in an I/O error.
    fn from(error: std::io::Error) -> Unreadable {
        let text = error.to_string();
        match error.into_inner().map(|inner| inner.downcast::<Unreadable>()) {
            Some(Ok(unreadable)) => *unreadable,
            Some(Err(_)) | None => Unreadable::new(text, ""),
        }
    }
}

impl From<Unreadable> for std::io::Error {
    fn from(unreadable: Unreadable) -> std::io::Error {
        std::io::Error::new(std::io::ErrorKind::InvalidData, unreadable)
    }
}

/// Hints for parsing a file, from the user's flags and the command's schema.
#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// The format, or `None` to detect it from the content.
    pub format: Option<Format>,
    /// Columns whose cells are kept as strings.
    pub text: Vec<String>,
    /// The field types from the command's schema.
    pub types: Types,
    /// The field types of a schema that the cluster enforces, and that renames no column.
    pub hints: Types,
    /// The types that the user has specified, by column.
    pub overrides: BTreeMap<String, column::Override>,
    /// The field that identifies a row.
    pub key: Option<String>,
    /// The findings of the first pass, if there was one.
    pub survey: Survey,
    /// The line of a table's header, or `None` to search for it.
    pub header_line: Option<u64>,
    /// The decimal mark of a table's numbers, if it is known.
    pub decimal_mark: Option<DecimalMark>,
    /// Whether a number such as `1.200` in a table with semicolons causes a warning, instead of invalidating its row.
    pub accepts_ambiguous_numbers: bool,
    /// Whether a first line without a delimiter is more likely a table's title than a payload.
    pub is_table_likely: bool,
    /// Whether the file's name suggests CSV or TSV. It causes a warning if the file is read as lines.
    pub has_table_name: bool,
    /// If set, the lines of an NDJSON file are returned unmodified, and may have this many bytes.
    pub verbatim_bytes_max: Option<usize>,
}

impl ReadOptions {
    /// Returns whether `--key` names a whole title, whose suffix is then a part of the field and not a type.
    fn is_key_title(&self, title: &str) -> bool {
        !self.types.is_collection() && self.key.as_deref() == Some(title)
    }
}

/// A streaming reader of the payloads in a file.
pub struct Payloads {
    description: Description,
    /// Number of decompressed bytes read so far.
    text_bytes: Arc<AtomicU64>,
    reading: Reading,
    /// Whether the file was detected as NDJSON, but its first line could also be an array of payloads.
    may_be_array: bool,
    /// Whether the file was detected as lines of text, although the schema requires objects.
    is_unexpected_text: bool,
    /// Whether the file was detected as lines, although its name suggests a table.
    may_be_table: bool,
    /// Number of payloads returned so far.
    count: u64,
    /// The first line that is a JSON object, and the first that is not JSON. `None` if lines need no check.
    line_kinds: Option<[Option<u64>; 2]>,
}

enum Reading {
    Lines(Lines),
    Values(Values),
    Table(Box<Table>),
}

/// The decompressed text that every format reads from.
type Source = Box<dyn BufRead + Send>;

impl Payloads {
    /// Opens a file, detecting its compression and format.
    ///
    /// # Errors
    /// The file is not in a supported format.
    pub fn open(file: Box<dyn Read + Send>, expected: &ReadOptions) -> Result<Payloads, Unreadable> {
        let (decompressed, compression) = compression::decompress(file)?;
        let text_bytes = Arc::<AtomicU64>::default();
        let mut text = BufReader::new(Text::new(decompressed, text_bytes.clone()));
        let mut head = Vec::new();
        let bytes_max = expected.verbatim_bytes_max.unwrap_or(COMMAND_BYTES_MAX);
        let first = first_line(&mut text, &mut head, bytes_max + 1)?;
        let types = expected.verbatim_bytes_max.is_none().then_some(&expected.types);
        let first = head[first].trim_ascii();
        let mut format = expected.format.unwrap_or_else(|| Format::of(first));
        let (is_detected, is_blank) = (expected.format.is_none(), first.is_empty());
        let is_text = is_detected && !matches!(first.first(), None | Some(b'{' | b'['));
        // Lines of text can be the payloads of a command, but not documents.
        let is_collection = expected.types.is_collection();
        let is_table =
            matches!(format, Format::Csv | Format::Tsv) || is_text && is_collection && expected.has_table_name;
        let may_be_array = is_detected && format == Format::Ndjson && first.starts_with(b"[");
        let is_table_likely =
            expected.is_table_likely || expected.types.requires_object() || header::declared_delimiter(&head).is_some();
        let mut layout = None;
        if is_table || is_text && is_table_likely || is_detected && expected.header_line.is_some() {
            layout = header::find(&mut text, &mut head, expected, is_table)?;
        } else if may_be_array && expected.types.requires_object() && is_at_end(&mut text, &mut head)? {
            format = Format::Json;
        }
        let mut head = Cursor::new(head);
        head.set_position(layout.as_ref().map_or(0, |layout| layout.offset as u64));
        let source: Source = Box::new(head.chain(text));
        let mut detail = String::new();
        let reading = match (layout, format) {
            (Some(layout), _) => {
                let (line, has_tabs) = (layout.line, layout.dialect.delimiter == b'\t');
                let table = Table::new(source, layout, expected)?;
                format = if has_tabs { Format::Tsv } else { Format::Csv };
                detail = format!(" with the columns {}", table.fields().join(", "));
                if line > 1 {
                    detail += &format!(" (header on line {line})");
                }
                Reading::Table(Box::new(table))
            }
            (None, Format::Ndjson) => Reading::Lines(Lines::new(source, types, bytes_max)),
            (None, Format::Lines) if is_detected && is_collection => {
                let remedy = "Remove the lines before the data, or specify --format or --header-line.";
                return Err(Unreadable::new("it starts with neither JSON nor a header", remedy));
            }
            (None, Format::Lines) => Reading::Lines(Lines::new(source, None, bytes_max)),
            (None, Format::Json) => Reading::Values(Values::new(source, &expected.types)),
            (None, Format::Csv | Format::Tsv) if is_blank => Reading::Lines(Lines::new(source, None, bytes_max)),
            (None, Format::Csv | Format::Tsv) => {
                return Err(Unreadable::new("it has no header", "Add a row with the column names."));
            }
        };
        Ok(Payloads {
            description: Description {
                format,
                header: detail,
                compression,
            },
            text_bytes,
            reading,
            may_be_array: may_be_array && format == Format::Ndjson && !expected.types.allows_array(),
            is_unexpected_text: is_detected && format == Format::Lines && expected.types.requires_object(),
            may_be_table: is_text && expected.has_table_name,
            count: 0,
            line_kinds: (expected.format != Some(Format::Lines) && types.is_some()).then_some([None; 2]),
        })
    }

    /// Returns a description of the detected format.
    #[must_use]
    pub fn description(&self) -> &Description {
        &self.description
    }

    /// Returns whether the file is CSV or TSV.
    #[must_use]
    pub fn is_table(&self) -> bool {
        matches!(self.reading, Reading::Table(_))
    }

    /// Returns the field names of a CSV or TSV file. Other formats have none.
    #[must_use]
    pub fn columns(&self) -> Vec<&str> {
        let Reading::Table(table) = &self.reading else {
            return Vec::new();
        };
        table.fields()
    }

    /// Returns whether a payload's position counts JSON values instead of lines.
    #[must_use]
    pub fn counts_values(&self) -> bool {
        matches!(self.reading, Reading::Values(_))
    }

    /// Makes the first pass over the start of the file.
    ///
    /// # Errors
    /// The start of the file cannot be read.
    pub fn survey(mut self) -> Result<Survey, Unreadable> {
        self.read_start()?;
        Ok(self.findings())
    }

    pub(super) fn read_start(&mut self) -> Result<(), Unreadable> {
        while self.text_bytes.load(Ordering::Relaxed) < SURVEY_BYTES && self.next_payload()?.is_some() {}
        Ok(())
    }

    /// Returns the types of the rows that have been read.
    pub(super) fn findings(&self) -> Survey {
        match &self.reading {
            Reading::Table(table) => table.survey(),
            Reading::Lines(_) | Reading::Values(_) => Survey::default(),
        }
    }

    /// Returns the next payload, or `None` at the end of the file.
    ///
    /// # Errors
    /// The rest of the file cannot be read.
    pub fn next_payload(&mut self) -> Result<Option<Payload>, Unreadable> {
        let payload = match &mut self.reading {
            Reading::Lines(lines) => lines.next_payload(),
            Reading::Values(values) => values.next_payload(),
            Reading::Table(table) => table.next_payload(),
        }?;
        if let (
            Reading::Lines(_),
            Some([object, other]),
            Some(Payload {
                position,
                content: Ok(line),
            }),
        ) = (&self.reading, &mut self.line_kinds, &payload)
        {
            if serde_json::from_slice::<serde::de::IgnoredAny>(line).is_err() {
                other.get_or_insert(*position);
            } else if line.trim_ascii_start().starts_with(b"{") {
                object.get_or_insert(*position);
            }
        }
        self.count += u64::from(payload.is_some());
        Ok(payload)
    }

    /// Returns the signs that the file was not read as its author intended. Call this at the end of the file.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let array = "the file is a JSON array on one line, which is read as one payload. To send each element as a \
                     command, add --format json. If the command takes the whole array, add --format ndjson";
        let text = "the command takes JSON objects, but the file is read as lines of text, because it starts with \
                    neither JSON nor a header. Remove the lines before the data, or specify --format";
        let table = "the file is named like a table, but each line is read as one payload, because the first line is \
                     not a header with a delimiter. To read it as a table, specify --header-line. If each line is a \
                     payload, add --format lines";
        match &self.reading {
            Reading::Table(table) => table.warnings(),
            Reading::Lines(_) if self.may_be_array && self.count == 1 => vec![array.to_owned()],
            Reading::Lines(_) if self.is_unexpected_text => vec![text.to_owned()],
            Reading::Lines(_) if self.may_be_table => vec![table.to_owned()],
            Reading::Lines(_) | Reading::Values(_) => Vec::from_iter(
                self.line_kinds
                    .and_then(|[object, other]| object.and(other))
                    .map(|line| {
                        format!(
                            "line {line} is not JSON, unlike other lines, and is sent as it is. If that is intended, \
                             add --format lines"
                        )
                    }),
            ),
        }
    }
}

/// Rewrites numbers such as `66.0` as integers, as reading a file does unless its lines are verbatim.
#[must_use]
pub fn with_whole_numbers(json: Vec<u8>) -> Vec<u8> {
    whole_numbers::whole_numbers(json, &std::collections::BTreeSet::new())
}

/// Reads into `head` up to the end of the first non-blank line, or up to `bytes_max`. Returns the line's range in
/// `head`.
fn first_line(
    text: &mut impl BufRead,
    head: &mut Vec<u8>,
    bytes_max: usize,
) -> Result<std::ops::Range<usize>, Unreadable> {
    loop {
        let from = head.len();
        let read = text.by_ref().take(bytes_max as u64).read_until(b'\n', head)?;
        if read == 0 || !head[from..].trim_ascii().is_empty() || head.len() >= bytes_max {
            return Ok(from..head.len());
        }
    }
}

/// Reads blank lines into `head`, and returns whether the file ends after them.
fn is_at_end(text: &mut impl BufRead, head: &mut Vec<u8>) -> Result<bool, Unreadable> {
    let next = first_line(text, head, head.len() + COMMAND_BYTES_MAX)?;
    Ok(next.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn read_as(bytes: &[u8], expected: &ReadOptions) -> Result<(String, Vec<String>), Unreadable> {
        let mut payloads = Payloads::open(Box::new(Cursor::new(bytes.to_vec())), expected)?;
        let mut read = Vec::new();
        while let Some(Payload { position, content }) = payloads.next_payload()? {
            let content = content.map(|content| String::from_utf8(content).unwrap());
            read.push(match content {
                Ok(content) => format!("{position} {content}"),
                Err(reason) => format!("{position} ! {reason}"),
            });
        }
        Ok((payloads.description().to_string(), read))
    }

    pub(super) fn warnings(text: &str, expected: &ReadOptions) -> Vec<String> {
        let mut payloads = Payloads::open(Box::new(Cursor::new(text.to_owned())), expected).unwrap();
        while payloads.next_payload().unwrap().is_some() {}
        payloads.warnings()
    }

    fn read(bytes: &[u8]) -> (String, Vec<String>) {
        read_as(bytes, &ReadOptions::default()).unwrap()
    }

    fn refused(bytes: &[u8]) -> String {
        let unreadable = read_as(bytes, &ReadOptions::default()).unwrap_err();
        format!("{} | {}", unreadable.what, unreadable.remedy)
    }

    #[test]
    fn ndjson_is_read_with_or_without_bom() {
        for mark in ["", "\u{feff}"] {
            let (taken_for, payloads) = read(format!("{mark}{{\"a\":1}}\r\n\n[1,2]\nnonsense").as_bytes());
            assert_eq!(taken_for, "NDJSON");
            assert_eq!(payloads, ["1 {\"a\":1}", "3 [1,2]", "4 nonsense"]);
        }
        assert_eq!(read(b"").1, [""; 0]);
        assert_eq!(
            read(b"word\nother\n"),
            ("lines of text".into(), vec!["1 word".into(), "2 other".into()])
        );
    }

    #[test]
    fn array_elements_become_single_line_payloads() {
        let (taken_for, payloads) = read(b"[\n  {\n    \"a b\": \"x\\\" ]\",\n    \"c\": 66.0\n  },\n  [1, 2]\n]\n");
        assert_eq!(taken_for, "JSON");
        assert_eq!(payloads, [r#"1 {"a b":"x\" ]","c":66}"#, "2 [1,2]"]);
        // Concatenated values, as jq prints them.
        assert_eq!(
            read(b"{\n\"a\": 1\n}\n{\n\"a\": 2\n}\n").1,
            [r#"1 {"a":1}"#, r#"2 {"a":2}"#]
        );
    }

    #[test]
    fn schema_decides_about_an_array_on_one_line() {
        let of_type = |name: &str| ReadOptions {
            types: Types::of_schema(&serde_json::json!({"type": name})),
            ..ReadOptions::default()
        };
        let (array, unknown) = ("[{}, {}]\n\n", ReadOptions::default());
        for (options, payloads, warns) in [
            (&of_type("object"), 2, false),
            (&of_type("array"), 1, false),
            (&unknown, 1, true),
        ] {
            assert_eq!(read_as(array.as_bytes(), options).unwrap().1.len(), payloads);
            assert_eq!(warnings(array, options).concat().contains("--format json"), warns);
        }
        assert_eq!(
            read_as(b"[1,2]\n{}\n", &of_type("object")).unwrap().1,
            ["1 [1,2]", "2 {}"]
        );
        assert_eq!(warnings("[1]\n[2]\n", &unknown), [""; 0]);
        assert_eq!(warnings("// comment\n[{}]\n", &of_type("object")).len(), 1);
        let ndjson = ReadOptions {
            format: Some(Format::Ndjson),
            ..unknown
        };
        assert_eq!(warnings(array, &ndjson), [""; 0]);
    }

    #[test]
    fn file_name_does_not_change_the_format() {
        let mut options = ReadOptions {
            has_table_name: true,
            ..ReadOptions::default()
        };
        let text = "ada\nlovelace,ada\nbabbage,charles\n";
        let payloads = read_as(text.as_bytes(), &options).unwrap().1;
        assert_eq!(payloads, ["1 ada", "2 lovelace,ada", "3 babbage,charles"]);
        assert!(warnings(text, &options).concat().contains("--header-line"));
        options.format = Some(Format::Lines);
        assert_eq!(warnings(text, &options), [""; 0]);
    }

    #[test]
    fn compressed_files_are_decompressed() {
        use std::io::Write;
        let text = b"{\"a\":1}\n{\"a\":2}\n";
        let mut gzipped = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzipped.write_all(text).unwrap();
        let gzipped = gzipped.finish().unwrap();
        // A file with several gzip members, as produced by `cat a.gz b.gz`.
        let both = [&gzipped[..], &gzipped[..]].concat();
        assert_eq!(read(&both).0, "NDJSON, gzipped");
        assert_eq!(read(&both).1.len(), 4);
        let zstd = ruzstd::encoding::compress_to_vec(&text[..], ruzstd::encoding::CompressionLevel::Fastest);
        // A skippable frame may appear between data frames.
        let both = [&zstd[..], b"\x50\x2a\x4d\x18\x03\0\0\0abc", &zstd[..]].concat();
        assert_eq!(read(&both).0, "NDJSON, compressed with zstd");
        assert_eq!(read(&both).1.len(), 4);
        assert!(refused(&gzipped[..gzipped.len() - 9]).contains("gzip"));
    }

    #[test]
    fn unreadable_files_are_rejected_with_remedy() {
        let utf16: Vec<u8> = "\u{feff}{\"a\":1}\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        assert!(refused(&utf16).contains("UTF-16"), "{}", refused(&utf16));
        assert!(refused(&utf16[2..]).contains("UTF-16"), "without a byte order mark");
        let latin = refused(b"{\"a\":1}\n{\"a\":\"M\xfcller\"}\n");
        assert!(latin.contains("line 2") && latin.contains("WINDOWS-1252"), "{latin}");
        let sheet = refused(b"PK\x03\x04\x14\x00\x06\x00");
        assert!(sheet.contains("spreadsheet") && sheet.contains("CSV"), "{sheet}");
        let cut = refused(b"[\n{\"a\":1},\n{\"a\":");
        assert!(cut.contains("value 2") && cut.contains("line 3"), "{cut}");
        assert!(refused(b"[\n{},\n]").contains("extra comma"));
        let wrong = refused(b"[\n{\"a\":1},\n{'a':2}]");
        assert!(wrong.contains("value 2"), "{wrong}");
    }

    #[test]
    fn oversized_payload_is_skipped() {
        let long = "x".repeat(COMMAND_BYTES_MAX);
        let (_, payloads) = read(format!("{{\"a\":1}}\n\"{long}\"\n{{\"a\":2}}\n").as_bytes());
        assert_eq!(payloads.len(), 3);
        assert_eq!(payloads[1], format!("2 ! {}", InvalidPayload::TooLarge));
        let (taken_for, payloads) = read(format!("[{{\"a\":1}},\"{long}\",{{\"a\":2}}]").as_bytes());
        assert_eq!((taken_for.as_str(), payloads.len()), ("JSON", 3));
        assert_eq!(payloads[1], format!("2 ! {}", InvalidPayload::TooLarge));
    }
}
