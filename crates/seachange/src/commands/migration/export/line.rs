//! The lines of an export file.

use std::io::Write;

use anyhow::{Context, anyhow, bail, ensure};
use bytes::Bytes;
use client::wire::{Collection, CollectionRules, ImportRow, from_base64, to_base64};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::{RawValue, to_raw_value};

/// A line of an export file.
#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    /// A row. Only files that other programs write omit the table.
    Row { table: Option<String>, row: ImportRow },
    /// A collection and its rules.
    Collection(Collection),
}

/// The JSON form of a line. Unknown fields are ignored, as in release 0.2.0. That release also ignored `shape`,
/// `collection` and `rules`, so they can have any type.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Fields {
    #[serde(skip_serializing_if = "Option::is_none")]
    table: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    document: Option<Box<RawValue>>,
    /// The exact text of `document`, if it has whitespace that a line cannot preserve.
    #[serde(skip_serializing_if = "Option::is_none")]
    document_text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    document_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shape: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    collection: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rules: Option<Box<RawValue>>,
}

/// A line with nothing but a key and a table, which is how release 0.2.0 deletes a row. Any other field could be a
/// misspelled document.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BareKey {
    table: Option<String>,
    key: Box<RawValue>,
}

/// Deserializes a field in which `null` is a value.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(deserializer).map(Some)
}

impl Line {
    /// Writes the line, including its line break.
    pub fn write(self, out: &mut impl Write) -> anyhow::Result<()> {
        let fields = match self {
            Line::Row { table, row } => Fields::of_row(table, &row)?,
            Line::Collection(Collection { name, rules }) => Fields {
                collection: Some(to_raw_value(&name)?),
                rules: Some(to_raw_value(&rules)?),
                ..Fields::default()
            },
        };
        out.write_all(&serde_json::to_vec(&fields)?)?;
        Ok(out.write_all(b"\n")?)
    }

    /// Returns the deletion that a line stands for if it has nothing but `key` and `table`.
    pub fn parse_bare_key(text: &[u8]) -> Option<Line> {
        let object = Some(text).filter(|text| text.trim_ascii_start().starts_with(b"{"))?;
        let BareKey { table, key } = serde_json::from_slice(object).ok()?;
        let row = ImportRow::new(key_of(&key)?, None);
        Some(Line::Row { table, row })
    }

    pub fn parse(text: &[u8]) -> anyhow::Result<Line> {
        // Serde would assign the elements of an array to the fields by position.
        ensure!(text.trim_ascii_start().starts_with(b"{"), "it is not a JSON object");
        let mut fields: Fields = serde_json::from_slice(text).map_err(without_line_number)?;
        if fields.key.is_some() && fields.document.is_some() && !fields.deleted {
            (fields.collection, fields.rules) = (None, None);
        }
        if let Some(name) = fields.collection.take() {
            let name: String = serde_json::from_str(name.get()).context("`collection` is not a string")?;
            let rules = match fields.rules.take() {
                Some(rules) => serde_json::from_str(rules.get())
                    .map_err(|error| anyhow!("invalid `rules`: {}", without_line_number(error)))?,
                None => CollectionRules::default(),
            };
            let has_more = serde_json::to_string(&fields)? != "{}";
            ensure!(
                !has_more,
                "a line with `collection` can have only one other field, `rules`"
            );
            return Ok(Line::Collection(Collection { name, rules }));
        }
        ensure!(fields.rules.is_none(), "it has `rules`, but no `collection`");
        let mut row = ImportRow::new(fields.key()?, fields.document()?);
        if row.document.is_some() {
            (row.shape, row.expires_at_ms) = (fields.shape()?, fields.expires_at_ms);
        }
        let table = fields.table;
        Ok(Line::Row { table, row })
    }
}

impl Fields {
    fn of_row(table: Option<String>, row: &ImportRow) -> serde_json::Result<Fields> {
        let mut fields = Fields {
            table,
            shape: row.shape.as_ref().map(to_raw_value).transpose()?,
            expires_at_ms: row.expires_at_ms,
            deleted: row.document.is_none(),
            ..Fields::default()
        };
        match std::str::from_utf8(&row.key) {
            Ok(key) => fields.key = Some(to_raw_value(key)?),
            Err(_) => fields.key_base64 = Some(to_base64(&row.key)),
        }
        let Some(document) = &row.document else {
            return Ok(fields);
        };
        let text = std::str::from_utf8(document).ok();
        match text.filter(|text| serde_json::from_str::<&RawValue>(text).is_ok()) {
            Some(text) => {
                let inline = on_one_line(text);
                fields.document_text = (inline != text).then(|| text.to_owned());
                fields.document = Some(RawValue::from_string(inline)?);
            }
            None => fields.document_base64 = Some(to_base64(document)),
        }
        Ok(fields)
    }

    /// Returns the shape, unless the field is not numeric. Ignoring a misspelled number would skip a conversion.
    fn shape(&self) -> anyhow::Result<Option<u16>> {
        let text = self.shape.as_deref().map(RawValue::get);
        let numeric = text.filter(|text| text.trim_matches('"').parse::<f64>().is_ok_and(f64::is_finite));
        numeric
            .map(str::parse::<u16>)
            .transpose()
            .context("`shape` must be an unquoted integer of at most 65535")
    }

    fn key(&self) -> anyhow::Result<Bytes> {
        match (&self.key, &self.key_base64) {
            (Some(key), None) => key_of(key).context("`key` is neither a string nor a number"),
            (None, Some(encoded)) => decode("key_base64", encoded),
            (None, None) => bail!("it has no `key`"),
            (Some(_), Some(_)) => bail!("it has both `key` and `key_base64`"),
        }
    }

    /// Returns the document, or `None` if the line explicitly deletes the row.
    fn document(&self) -> anyhow::Result<Option<Bytes>> {
        match (&self.document, &self.document_base64, self.deleted) {
            (Some(document), None, false) => {
                // If the two differ, `document` was edited after the export.
                let exact = self.document_text.as_deref();
                let exact = exact.filter(|exact| on_one_line(exact) == document.get());
                Ok(Some(exact.unwrap_or(document.get()).to_owned().into()))
            }
            (None, Some(encoded), false) => decode("document_base64", encoded).map(Some),
            (None, None, true) => Ok(None),
            (Some(document), None, true) if document.get() == "null" => Ok(None),
            (None, None, false) => bail!(
                "it has no `document`; to delete the row, add \"deleted\": true, and for an empty document, add \
                 \"document_base64\": \"\""
            ),
            _ => bail!("it has more than one of `document`, `document_base64` and `deleted`"),
        }
    }
}

/// Returns the key that a JSON string or number stands for. A number keeps its spelling.
pub fn key_of(value: &RawValue) -> Option<Bytes> {
    match value.get().as_bytes().first()? {
        b'"' => serde_json::from_str::<String>(value.get()).ok().map(Bytes::from),
        b'-' | b'0'..=b'9' => Some(value.get().to_owned().into()),
        _ => None,
    }
}

/// Formats a key for a message, in quotes and with escapes.
pub fn quoted(key: &[u8]) -> String {
    match std::str::from_utf8(key) {
        Ok(text) => format!("{text:?}"),
        Err(_) => format!("\"{}\"", key.escape_ascii()),
    }
}

/// Removes the line number from an error in a single line, where it is always 1.
pub fn without_line_number(error: serde_json::Error) -> anyhow::Error {
    anyhow!(error.to_string().replace(" at line 1 column ", " at column "))
}

/// Replaces the line breaks of valid JSON, which can occur only between tokens.
fn on_one_line(json: &str) -> String {
    json.trim_ascii().replace(['\n', '\r'], " ")
}

fn decode(field: &str, encoded: &str) -> anyhow::Result<Bytes> {
    let decoded = from_base64(encoded).map_err(|error| anyhow!("`{field}` is not valid base64: {error}"))?;
    Ok(decoded.into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn document_of(text: &str) -> Option<Bytes> {
        match Line::parse(text.as_bytes()).unwrap() {
            Line::Row { row, .. } => row.document,
            Line::Collection(_) => panic!("{text}"),
        }
    }

    fn documents() -> impl Strategy<Value = Vec<u8>> {
        let json = "[ \n]?(null|1\\.0|\"a\n?\"|\\{[ \r\n]*\"a\":[\t\n]?\\[\\]\\})?[ \n]?";
        prop_oneof![any::<Vec<u8>>(), json.prop_map(String::into_bytes)]
    }

    proptest! {
        #[test]
        fn rows_survive_a_round_trip(
            key in prop_oneof![any::<Vec<u8>>(), any::<String>().prop_map(String::into_bytes)],
            document in documents(),
            shape: Option<u16>,
            expires_at_ms: Option<u64>,
        ) {
            let mut row = ImportRow::new(key, Some(document.into()));
            (row.shape, row.expires_at_ms) = (shape, expires_at_ms);
            let line = || Line::Row { table: Some("t".into()), row: row.clone() };
            let mut text = Vec::new();
            line().write(&mut text).unwrap();
            prop_assert_eq!(text.iter().filter(|byte| b"\n\r".contains(byte)).count(), 1);
            prop_assert_eq!(Line::parse(&text).unwrap(), line());
        }
    }

    #[test]
    fn only_explicit_deletions_delete() {
        assert_eq!(document_of(r#"{"key":"a","deleted":true}"#), None);
        assert_eq!(document_of(r#"{"key":"a","document": null ,"deleted":true}"#), None);
        assert_eq!(document_of(r#"{"key":"a","document":null}"#).unwrap(), "null");
        for text in [
            r#"{"key":"a"}"#,
            r#"{"table":"t","key":"a","documnet":1}"#,
            r#"{"key":"a","document":1,"deleted":true}"#,
            r#"{"key":"a","document_base64":"?"}"#,
            r#"{"key":"a","document_text":"1"}"#,
            r#"{"key":true,"document":1}"#,
            r#"{"collection":"c","key":"a"}"#,
            r#"{"collection":"c","key":"a","deleted":true}"#,
            r#"["t","a"]"#,
        ] {
            assert!(Line::parse(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn unrelated_row_fields_are_ignored() {
        let parse = |extra: &str| Line::parse(format!(r#"{{"key":"a","document":1,{extra}}}"#).as_bytes());
        for extra in [
            r#""shape":"round""#,
            r#""shape":[2,3]"#,
            r#""rules":7"#,
            r#""collection":"c""#,
        ] {
            assert_eq!(parse(extra).unwrap(), parse(r#""other":1"#).unwrap(), "{extra}");
        }
        for extra in [r#""shape":"2""#, r#""shape":2.0"#] {
            assert!(parse(extra).is_err(), "{extra}");
        }
    }

    #[test]
    fn edited_document_overrides_its_exact_text() {
        let line = |document: &str| format!(r#"{{"key":"a","document":{document},"document_text":"[1,\n2]"}}"#);
        assert_eq!(document_of(&line("[1, 2]")).unwrap(), "[1,\n2]");
        assert_eq!(document_of(&line("[1, 3]")).unwrap(), "[1, 3]");
    }
}
