//! Converts etcd's keys and values to rows, and reports those that need the user's attention.

use std::collections::BTreeSet;

use bytes::Bytes;
use client::wire::ImportRow;
use machine::DOCUMENTS;
use machine::limits::{DOCUMENT_BYTES_MAX, KEY_BYTES_MAX};
use serde_json::Value;

use super::super::super::StartArguments;
use super::super::super::export::line::quoted;
use super::messages::Pair;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The conversion of the keys with one prefix.
pub(super) struct Converter {
    prefix_bytes: usize,
    /// Whether the target accepts only text keys and JSON documents.
    requires_json: bool,
    skips_invalid: bool,
    /// The keys that have been reported as skipped.
    skipped: BTreeSet<Bytes>,
    binary_values: Tally,
}

/// A count of keys, with the first one as an example.
#[derive(Default)]
pub(super) struct Tally {
    count: u64,
    first: Bytes,
}

impl Tally {
    pub fn add(&mut self, key: &Bytes) {
        if self.count == 0 {
            self.first = key.clone();
        }
        self.count += 1;
    }

    /// Prints the count, if it is not zero. `what` describes the keys, and `treatment` says what happened to them.
    pub fn report(&self, what: &str, treatment: &str) {
        if self.count > 0 {
            let (count, first) = (output::grouped(self.count), quoted(&self.first));
            output::progress(format!("{what}: {count}, such as {first}. {treatment}"));
        }
    }
}

impl Converter {
    pub fn new(prefix: &str, arguments: &StartArguments) -> Converter {
        let runs_code = arguments.transform.is_some() || arguments.as_command.is_some();
        Converter {
            prefix_bytes: prefix.len(),
            requires_json: runs_code || arguments.app == DOCUMENTS,
            skips_invalid: arguments.import.etcd_skip_invalid,
            skipped: BTreeSet::new(),
            binary_values: Tally::default(),
        }
    }

    /// Returns the row key for an etcd key.
    pub fn key(&self, key: &Bytes) -> Bytes {
        key.slice(self.prefix_bytes.min(key.len())..)
    }

    /// Returns the row for a pair, or `None` if the pair is skipped.
    pub fn row(&mut self, pair: &Pair) -> Result<Option<ImportRow>, CliError> {
        let key = self.key(&pair.key);
        let text = std::str::from_utf8(&pair.value).ok();
        let document = match text {
            Some(text) if json::parse(text).is_err() => Value::from(text).to_string().into(),
            Some(_) | None => pair.value.clone(),
        };
        let problem = if key.is_empty() {
            "it equals the prefix, and a row cannot have an empty key".to_owned()
        } else if key.len() > KEY_BYTES_MAX {
            format!("it has more than {KEY_BYTES_MAX} bytes after the prefix")
        } else if document.len() > DOCUMENT_BYTES_MAX {
            format!("its document has more than {DOCUMENT_BYTES_MAX} bytes")
        } else if self.requires_json && (text.is_none() || std::str::from_utf8(&key).is_err()) {
            "it or its value is binary, and collections, --transform and --as-command require text".to_owned()
        } else {
            if text.is_none() {
                self.binary_values.add(&pair.key);
            }
            return Ok(Some(ImportRow::new(key, Some(document))));
        };
        let name = quoted(&pair.key);
        // A key that equals the prefix is usually a directory marker.
        if !self.skips_invalid && !key.is_empty() {
            let remedy = "Use a prefix that excludes it, or add --etcd-skip-invalid to skip and list such keys.";
            return Err(CliError::failed(
                format!("cannot import etcd key {name}: {problem}"),
                remedy,
            ));
        }
        if self.skipped.insert(pair.key.clone()) {
            output::progress(format!("warning: skipped etcd key {name}: {problem}"));
        }
        Ok(None)
    }

    pub fn report(&self) {
        self.binary_values
            .report("values that are not UTF-8", "They were imported as binary documents.");
    }
}
