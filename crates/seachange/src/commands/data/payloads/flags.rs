//! The flags that all commands which read a file of rows share.

use clap::ValueEnum;

use super::column::Override;
use super::{DecimalMark, Format, ReadOptions};

/// Flags that describe an input file.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct FileFlags {
    /// Format of the file, if it cannot be detected from the content
    #[arg(long)]
    format: Option<Format>,
    /// CSV or TSV columns to keep as strings, even if they look like numbers
    #[arg(long, value_name = "COLUMN[,…]", value_delimiter = ',')]
    text: Vec<String>,
    /// Type of a CSV or TSV column: text, integer, number, boolean, json, mixed (by each cell's appearance) or skip; can be repeated
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = parse_override)]
    overrides: Vec<(String, Override)>,
    /// Line of the CSV or TSV header, if it is not found automatically; the lines above it are skipped
    #[arg(long, value_name = "LINE", value_parser = clap::value_parser!(u64).range(1..))]
    header_line: Option<u64>,
    /// Decimal mark of the numbers in a CSV or TSV file, for ambiguous numbers such as 1.200
    #[arg(long, value_name = "MARK")]
    decimal_mark: Option<DecimalMark>,
    /// Read the file as if there were no schema; the cluster still validates what it stores
    #[arg(long)]
    pub ignore_schema: bool,
}

fn parse_override(text: &str) -> Result<(String, Override), &'static str> {
    let parsed = text
        .rsplit_once('=')
        .and_then(|(column, name)| Some((column.trim().to_owned(), Override::from_str(name.trim(), true).ok()?)));
    parsed.ok_or("expected COLUMN=TYPE, where TYPE is text, integer, number, boolean, json, mixed or skip")
}

impl FileFlags {
    /// Returns the options that the flags determine.
    pub fn options(&self) -> ReadOptions {
        ReadOptions {
            format: self.format,
            text: self.text.iter().map(|column| column.trim().to_owned()).collect(),
            overrides: self.overrides.iter().cloned().collect(),
            header_line: self.header_line,
            decimal_mark: self.decimal_mark,
            ..ReadOptions::default()
        }
    }
}
