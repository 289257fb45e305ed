//! Reads command payloads from NDJSON, JSON, CSV and TSV files, optionally compressed with gzip or zstd. Files are
//! streamed, so memory use does not grow with their size.

mod cell;
mod compression;
mod format;
mod json;
mod lines;
mod table;
mod text;
mod whole_numbers;

use std::io::{BufRead, BufReader, Cursor, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use client::wire::limits::COMMAND_BYTES_MAX;

pub use cell::Types;
pub use format::Format;
use json::Values;
use lines::Lines;
use table::Table;
use text::Text;

/// One payload of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payload {
    /// The line on which the payload starts, or in a JSON file its position among the values. Counted from 1.
    pub position: u64,
    /// The payload, or an error that affects only this payload. Later payloads can still be read.
    pub content: Result<Vec<u8>, InvalidPayload>,
}

/// An error that affects only one payload.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPayload {
    #[error("it has more than {COMMAND_BYTES_MAX} bytes, the maximum size of a command")]
    TooLarge,
    #[error("the row has {row} cells, but the header has {header}")]
    CellCount { row: u64, header: u64 },
}

/// An error that prevents reading a file, or the rest of it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct Unreadable {
    /// A description of the problem and its location.
    pub what: String,
    /// The suggested fix. Empty if the description already includes it.
    pub remedy: String,
}

impl Unreadable {
    pub(super) fn new(what: impl Into<String>, remedy: impl Into<String>) -> Unreadable {
        Unreadable {
            what: what.into(),
            remedy: remedy.into(),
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
    /// If set, the lines of an NDJSON file are returned unmodified, and may have this many bytes.
    pub verbatim_bytes_max: Option<usize>,
}

/// A streaming reader of the payloads in a file.
pub struct Payloads {
    description: String,
    /// Number of decompressed bytes read so far.
    text_bytes: Arc<AtomicU64>,
    reading: Reading,
}

enum Reading {
    Lines(Lines),
    Values(Values),
    Table(Table),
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
        let types = Some(&expected.types).filter(|_| expected.verbatim_bytes_max.is_none());
        let format = expected.format.unwrap_or_else(|| Format::of(&head[first.clone()]));
        let delimiter = format::delimiter(format, &head[first]);
        let source: Source = Box::new(Cursor::new(head).chain(text));
        let mut detail = String::new();
        let reading = match format {
            Format::Ndjson => Reading::Lines(Lines::new(source, types, bytes_max)),
            Format::Lines => Reading::Lines(Lines::new(source, None, bytes_max)),
            Format::Json => Reading::Values(Values::new(source, &expected.types)),
            Format::Csv | Format::Tsv => {
                let table = Table::new(source, delimiter, expected)?;
                detail = format!(" with the columns {}", table.columns().join(", "));
                Reading::Table(table)
            }
        };
        Ok(Payloads {
            description: format!("{format}{detail}{compression}"),
            text_bytes,
            reading,
        })
    }

    /// Returns a description of the detected format.
    #[must_use]
    pub fn description(&self) -> &str {
        &self.description
    }

    /// Returns whether the file is CSV or TSV.
    #[must_use]
    pub fn is_table(&self) -> bool {
        matches!(self.reading, Reading::Table(_))
    }

    /// Returns whether a payload's position counts JSON values instead of lines.
    #[must_use]
    pub fn counts_values(&self) -> bool {
        matches!(self.reading, Reading::Values(_))
    }

    /// Returns the number of decompressed bytes read so far.
    #[must_use]
    pub fn text_bytes(&self) -> u64 {
        self.text_bytes.load(Ordering::Relaxed)
    }

    /// Returns the next payload, or `None` at the end of the file.
    ///
    /// # Errors
    /// The rest of the file cannot be read.
    pub fn next_payload(&mut self) -> Result<Option<Payload>, Unreadable> {
        match &mut self.reading {
            Reading::Lines(lines) => lines.next_payload(),
            Reading::Values(values) => values.next_payload(),
            Reading::Table(table) => table.next_payload(),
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
        Ok((payloads.description().to_owned(), read))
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
