use std::fmt;

use serde::de::IgnoredAny;

/// The format of a payload file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// One JSON value per line
    Ndjson,
    /// A JSON array of payloads, or concatenated JSON values; values may span lines
    Json,
    /// Comma- or semicolon-separated values, with a header
    Csv,
    /// Tab-separated values, with a header
    Tsv,
    /// One payload per line, sent unmodified
    Lines,
}

impl Format {
    /// Detects the format from a file's first line.
    pub(super) fn of(line: &[u8]) -> Format {
        let line = line.trim_ascii();
        if line.is_empty() || serde_json::from_slice::<IgnoredAny>(line).is_ok() {
            return Format::Ndjson;
        }
        match (line[0], most_frequent(line)) {
            (b'{' | b'[', _) => Format::Json,
            (_, Some(b'\t')) => Format::Tsv,
            (_, Some(_)) => Format::Csv,
            (_, None) => Format::Lines,
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Format::Ndjson => "NDJSON",
            Format::Json => "JSON",
            Format::Csv => "CSV",
            Format::Tsv => "TSV",
            Format::Lines => "lines of text",
        })
    }
}

/// The detected format of a file, with the details that are shown to the user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    pub format: Format,
    /// The text about a table's header. Empty for other formats.
    pub(super) header: String,
    /// The text about the compression. Empty if the file is not compressed.
    pub(super) compression: &'static str,
}

impl Description {
    /// Returns the description of an uncompressed file without a header.
    #[must_use]
    pub fn plain(format: Format) -> Description {
        Description {
            format,
            header: String::new(),
            compression: "",
        }
    }
}

impl fmt::Display for Description {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}{}", self.format, self.header, self.compression)
    }
}

/// Returns the column delimiter for a table with the given header.
pub(super) fn delimiter(format: Format, header: &[u8]) -> u8 {
    match (format, most_frequent(header)) {
        (Format::Tsv, _) => b'\t',
        (_, Some(b';')) => b';',
        (_, _) => b',',
    }
}

/// Returns the most frequent delimiter outside quotation marks, if there is any.
pub(super) fn most_frequent(line: &[u8]) -> Option<u8> {
    let mut counts = [(b',', 0), (b'\t', 0), (b';', 0)];
    let mut is_quoted = false;
    for byte in line {
        is_quoted ^= *byte == b'"';
        if let Some((_, count)) = counts.iter_mut().find(|(by, _)| by == byte && !is_quoted) {
            *count += 1;
        }
    }
    // On a tie, the earliest candidate wins.
    let (by, count) = counts.into_iter().rev().max_by_key(|(_, count)| *count)?;
    (count > 0).then_some(by)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_detected_from_first_line() {
        for (line, format) in [
            (&b"{\"a\":1}\r\n"[..], Format::Ndjson),
            (b"[1,2]", Format::Ndjson),
            (b"12", Format::Ndjson),
            (b"[", Format::Json),
            (b"{'a':1}", Format::Json),
            (b"a,b;c", Format::Csv),
            (b"\"a\",\"b\"", Format::Csv),
            (b"a;b", Format::Csv),
            (b"a\tb\tc,d", Format::Tsv),
            (b"\"a,b\"x", Format::Lines),
        ] {
            assert_eq!(Format::of(line), format, "{}", String::from_utf8_lossy(line));
        }
        assert_eq!(delimiter(Format::Csv, b"a;b;\"c,d,e,f\""), b';');
        assert_eq!(delimiter(Format::Csv, b"a"), b',');
    }
}
