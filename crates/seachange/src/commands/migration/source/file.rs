//! Reads the lines of an import file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek};

use anyhow::{anyhow, bail, ensure};
use bytes::Bytes;
use client::wire::ImportRow;
use machine::limits::DOCUMENT_BYTES_MAX;
use serde_json::value::RawValue;

use super::super::export::line::{self, Line};
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::commands::data::payloads::{self, Format, InvalidPayload, Payloads, ReadOptions, Survey, Unreadable};

/// The maximum size of a line without `--key`. An export can have a document twice, once of them with escapes.
const LINE_BYTES_MAX: usize = 4 * DOCUMENT_BYTES_MAX;
/// The maximum number of field names in a message.
const FIELDS_SHOWN_MAX: usize = 12;

/// A file that can be read more than once.
pub(crate) struct InputFile<'a> {
    name: &'a str,
    file: File,
    /// The file's size when it was opened.
    bytes: u64,
    /// The field that contains the key, if each line is a document.
    key_field: Option<&'a str>,
    /// Whether the rows that the file lacks are deleted.
    prunes: bool,
    options: ReadOptions,
}

/// One pass over a file.
pub(crate) struct Lines<'a> {
    file: &'a InputFile<'a>,
    payloads: Payloads,
    /// The lines that delete a row without `deleted`.
    bare_keys: Occurrences,
    /// The lines that store `null`, and whose author may have meant a deletion.
    null_documents: Occurrences,
}

/// The number of lines of one kind, and the position of the first.
#[derive(Default)]
struct Occurrences {
    count: u64,
    first: Option<u64>,
}

impl Occurrences {
    fn add(&mut self, position: u64) {
        self.count += 1;
        self.first.get_or_insert(position);
    }
}

impl<'a> InputFile<'a> {
    /// Opens a file, or standard input for `-`. A pipe is first copied to a temporary file.
    pub fn open(path: &'a str, key_field: Option<&'a str>, prunes: bool) -> Result<InputFile<'a>, CliError> {
        let name = if path == "-" { "standard input" } else { path };
        let open = || {
            let file = match path {
                "-" => spool(std::io::stdin())?,
                path if std::fs::metadata(path)?.is_file() => File::open(path)?,
                path => spool(File::open(path)?)?,
            };
            std::io::Result::Ok((file.metadata()?.len(), file))
        };
        let (bytes, file) = open().map_err(|error| CliError::failed(format!("cannot open {name}: {error}"), ""))?;
        Ok(InputFile {
            name,
            file,
            bytes,
            key_field,
            prunes,
            options: ReadOptions::default(),
        })
    }

    /// Adopts the user's options, and infers the types of a table's columns.
    pub fn survey(&mut self, options: ReadOptions) -> Result<Survey, CliError> {
        self.options = options;
        let payloads = self.lines()?.payloads;
        if payloads.is_table() {
            self.options.survey = payloads.survey().map_err(|error| self.unreadable(error))?;
        }
        Ok(self.options.survey.clone())
    }

    pub fn name(&self) -> &str {
        self.name
    }

    /// Starts a pass over the file. Any earlier pass must have ended.
    pub fn lines(&self) -> Result<Lines<'_>, CliError> {
        let open = |format: Option<Format>| {
            let options = ReadOptions {
                format: self.options.format.or(format),
                key: Some(self.key_field.unwrap_or("key").to_owned()),
                verbatim_bytes_max: self.key_field.is_none().then_some(LINE_BYTES_MAX),
                accepts_ambiguous_numbers: true,
                is_table_likely: self.key_field.is_some(),
                ..self.options.clone()
            };
            let mut file = self.file.try_clone()?;
            file.rewind()?;
            Payloads::open(Box::new(file), &options)
        };
        let detect = || {
            // An array on one line is also valid NDJSON, but an array is never a row.
            let first = open(None)?.next_payload()?.and_then(|payload| payload.content.ok());
            let is_array = first.is_some_and(|first| first.trim_ascii_start().starts_with(b"["));
            open(is_array.then_some(Format::Json))
        };
        let payloads = detect().map_err(|error| self.unreadable(error))?;
        Ok(Lines {
            file: self,
            payloads,
            bare_keys: Occurrences::default(),
            null_documents: Occurrences::default(),
        })
    }

    /// Fails if another program has changed the file's size since it was opened.
    pub fn check_unchanged(&self) -> Result<(), CliError> {
        let metadata = self.file.metadata().map_err(|error| self.unreadable(error.into()))?;
        if metadata.len() == self.bytes {
            return Ok(());
        }
        let what = format!(
            "{} changed during the import, so the import may be incomplete",
            self.name
        );
        Err(CliError::failed(what, "Import the file again when it is complete."))
    }

    fn unreadable(&self, error: Unreadable) -> CliError {
        CliError::failed(format!("cannot read {}: {}", self.name, error.what), error.remedy)
    }
}

fn spool(mut pipe: impl Read) -> std::io::Result<File> {
    let mut file = tempfile::tempfile()?;
    std::io::copy(&mut pipe, &mut file)?;
    Ok(file)
}

impl Lines<'_> {
    /// Returns the next line with its number, or `None` at the end of the file.
    pub fn next_line(&mut self) -> Result<Option<(u64, Line)>, CliError> {
        loop {
            let next = self.payloads.next_payload();
            let Some(payload) = next.map_err(|error| self.file.unreadable(error))? else {
                return Ok(None);
            };
            let parsed = match (payload.content, self.file.key_field) {
                (Err(InvalidPayload::Skipped(_)), _) => continue,
                // The row has only its number.
                (Ok(content), _) if content == b"{}" && self.is_table() => continue,
                (Ok(content), Some(field)) => keyed_document(content, field),
                (Ok(content), None) => self.parse_line(content, payload.position),
                (Err(InvalidPayload::TooLarge), _) => Err(anyhow!(
                    "it is too large: a document has at most {DOCUMENT_BYTES_MAX} bytes"
                )),
                (Err(error), _) => Err(error.into()),
            };
            let number = payload.position;
            return parsed
                .map(|line| Some((number, line)))
                .map_err(|reason| self.invalid(number, &reason));
        }
    }

    fn parse_line(&mut self, content: Vec<u8>, position: u64) -> anyhow::Result<Line> {
        if let Some(deletion) = Line::parse_bare_key(&content).filter(|_| self.deletes_bare_keys()) {
            self.bare_keys.add(position);
            return Ok(deletion);
        }
        let line = exported_line(content)?;
        // A line with a shape comes from an export, in which `null` is always a document.
        if let Line::Row { row, .. } = &line
            && row.shape.is_none()
            && row.document.as_ref().is_some_and(|document| document == "null")
        {
            self.null_documents.add(position);
        }
        Ok(line)
    }

    /// Returns whether a bare key can only mean a deletion. With `--prune`, it could name a row to retain. In CSV with
    /// other columns, it is a row whose other cells are empty.
    fn deletes_bare_keys(&self) -> bool {
        !self.file.prunes
            && self
                .payloads
                .columns()
                .iter()
                .all(|name| ["key", "table"].contains(name))
    }

    /// Returns the signs that the file was misread. Call this at the end of the file.
    pub fn warnings(&self) -> Vec<String> {
        let describe = |lines: &Occurrences, effect: &str, remedy: &str| {
            let location = self.location(lines.first?);
            Some(format!(
                "{location} {effect} ({} in total). {remedy}",
                output::grouped(lines.count)
            ))
        };
        let mut warnings = self.payloads.warnings();
        warnings.extend(describe(
            &self.bare_keys,
            "has only a key, so it deletes that row",
            "To confirm a deletion, add \"deleted\": true. For an empty document, add \"document_base64\": \"\".",
        ));
        warnings.extend(describe(
            &self.null_documents,
            "stores the document `null`",
            "To delete the row instead, add \"deleted\": true.",
        ));
        warnings
    }

    /// Returns whether the file is CSV or TSV.
    pub fn is_table(&self) -> bool {
        self.payloads.is_table()
    }

    /// Returns the name for a position in this file. A JSON file is counted in values, because they can span lines.
    pub fn location(&self, position: u64) -> String {
        let unit = if self.payloads.counts_values() { "value" } else { "line" };
        format!("{unit} {position}")
    }

    fn invalid(&self, position: u64, reason: &anyhow::Error) -> CliError {
        let (location, format) = (self.location(position), self.payloads.description());
        let what = format!(
            "cannot import {location} of {} (read as {format}): {reason}",
            self.file.name
        );
        let remedy = match self.file.key_field {
            Some(_) => {
                "Use one JSON object per line, or a header row and commas, semicolons or tabs between \
                 the columns. --key names the key field."
            }
            None => "Each line must be {\"key\", \"document\"}, or any object with the key field that --key names.",
        };
        CliError::failed(output::one_line(&what), remedy)
    }
}

fn exported_line(content: Vec<u8>) -> anyhow::Result<Line> {
    match Line::parse(&content)? {
        // Another program wrote this line, and may have written integers as `1.0`.
        Line::Row { table: None, row } if row.shape.is_none() => Line::parse(&payloads::with_whole_numbers(content)),
        line => Ok(line),
    }
}

/// Parses a document that contains its key in `field`.
fn keyed_document(content: Vec<u8>, field: &str) -> anyhow::Result<Line> {
    ensure!(content.trim_ascii_start().starts_with(b"{"), "it is not a JSON object");
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(&content).map_err(line::without_line_number)?;
    let Some(value) = fields.get(field) else {
        let names: Vec<&String> = fields.keys().take(FIELDS_SHOWN_MAX).collect();
        bail!("the key field {field:?} is missing or empty; the fields with a value are {names:?}");
    };
    let Some(key) = line::key_of(value) else {
        bail!("the key field {field:?} is neither a string nor a number");
    };
    let row = ImportRow::new(key, Some(Bytes::from(content)));
    Ok(Line::Row { table: None, row })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELETED: &str = "deleted";

    fn read(text: &str, key_field: Option<&str>) -> Result<Vec<(Bytes, Bytes)>, CliError> {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        std::fs::write(&path, text).unwrap();
        let file = InputFile::open(path.to_str().unwrap(), key_field, false)?;
        let (mut lines, mut rows) = (file.lines()?, Vec::new());
        while let Some((_, Line::Row { row, .. })) = lines.next_line()? {
            rows.push((row.key, row.document.unwrap_or_else(|| DELETED.into())));
        }
        Ok(rows)
    }

    #[test]
    fn numeric_keys_keep_their_spelling() {
        let rows = read("id,n\n1.10,1\n,\n1e3,2\n007,3\n", Some("id")).unwrap();
        let keys: Vec<Bytes> = rows.into_iter().map(|(key, _)| key).collect();
        assert_eq!(keys, ["1.10", "1e3", "007"]);
        assert!(read("{\"a\":1}", Some("id")).is_err());
        assert!(read("{}", Some("id")).is_err());
    }

    #[test]
    fn only_a_bare_key_deletes_implicitly() {
        for text in [r#"{"key":"a"}"#, r#"{"table":"t","key":"a"}"#, "table,key\nt,a\n"] {
            assert_eq!(read(text, None).unwrap(), [("a".into(), DELETED.into())], "{text}");
        }
        for text in [
            r#"{"key":"a","documnet":1}"#,
            r#"{"key":"a","deleted":false}"#,
            r#"{"key":"a","shape":1}"#,
            r#"{"key":"a","document_base64":null}"#,
            r#"{"key_base64":"YQ=="}"#,
            r#"{"key":null}"#,
            r#"[["t","a"]]"#,
            "key,document\na,\n",
        ] {
            assert!(read(text, None).is_err(), "{text}");
        }
        assert_eq!(read(r#"{"key":"a"}"#, Some("key")).unwrap()[0].1, r#"{"key":"a"}"#);
    }

    #[test]
    fn array_on_one_line_has_several_rows() {
        assert_eq!(read(r#"[{"id":1},{"id":2}]"#, Some("id")).unwrap().len(), 2);
    }

    #[test]
    fn exported_documents_are_read_verbatim() {
        let large = format!("[1.0, \"{}\"]", "x".repeat(DOCUMENT_BYTES_MAX - 9));
        let text =
            format!("{{\"table\":\"t\",\"key\":\"a\",\"document\":{large}}}\n{{\"key\":\"b\",\"document\":1.0}}\n");
        let rows = read(&text, None).unwrap();
        assert!(rows[0].1 == large);
        assert_eq!(rows[1].1, "1");
    }
}
