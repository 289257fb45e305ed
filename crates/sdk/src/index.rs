use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::unknown::UnknownFields;
use crate::{Host, Refusal, Row, Scan, json};

/// A scan of a table's rows in the order of an index that the manifest declares. Null and missing values sort first,
/// followed by false, true, numbers and strings. It costs more than a [`Scan`] of the table, because each row is looked
/// up separately.
#[must_use = "a scan reads nothing before `rows` or `each`"]
pub struct IndexScan<'c, T> {
    host: &'c mut dyn Host,
    unknown: &'c mut UnknownFields,
    name: String,
    equals: Vec<String>,
    /// The prefix, start and end bounds, each with the name that the host expects.
    others: Vec<(&'static str, String)>,
    refused: Option<Refusal>,
    limit: usize,
    reverse: bool,
    documents: PhantomData<fn() -> T>,
}

impl<'c, T: DeserializeOwned> IndexScan<'c, T> {
    pub(crate) fn new(host: &'c mut dyn Host, unknown: &'c mut UnknownFields, table: &str, index: &str) -> Self {
        IndexScan {
            host,
            unknown,
            name: format!("{table}/{index}"),
            equals: Vec::new(),
            others: Vec::new(),
            refused: None,
            limit: usize::MAX,
            reverse: false,
            documents: PhantomData,
        }
    }

    fn value(&mut self, value: &(impl Serialize + ?Sized)) -> String {
        let text = json::to_json(value).map(|text| String::from_utf8_lossy(&text).into_owned());
        text.unwrap_or_else(|refusal| {
            self.refused = Some(refusal);
            String::new()
        })
    }

    /// Selects rows with this value in the first indexed field. Further calls apply to the second field, and so on.
    pub fn equals<V: Serialize + ?Sized>(mut self, value: &V) -> Self {
        let value = self.value(value);
        self.equals.push(value);
        self
    }

    /// Selects rows in which the first field not fixed by `equals` is a string that starts with `prefix`.
    pub fn prefix(mut self, prefix: &str) -> Self {
        let prefix = self.value(prefix);
        self.others.push(("prefix", prefix));
        self
    }

    /// Sets the inclusive lower bound of the first field not fixed by `equals`.
    pub fn start<V: Serialize + ?Sized>(mut self, value: &V) -> Self {
        let value = self.value(value);
        self.others.push(("start", value));
        self
    }

    /// Sets the exclusive upper bound of the first field not fixed by `equals`.
    pub fn end<V: Serialize + ?Sized>(mut self, value: &V) -> Self {
        let value = self.value(value);
        self.others.push(("end", value));
        self
    }

    /// Limits the number of rows.
    pub fn limit(mut self, rows: usize) -> Self {
        self.limit = rows;
        self
    }

    /// Scans in reverse order.
    pub fn reverse(mut self) -> Self {
        self.reverse = true;
        self
    }

    /// Returns the matching rows.
    ///
    /// # Errors
    /// Refuses if a document cannot be deserialized as a `T`, or if a filter value cannot be serialized as JSON.
    pub fn rows(self) -> Result<Vec<Row<T>>, Refusal> {
        let mut rows = Vec::new();
        self.each(|key, document| {
            let key = key.to_vec();
            rows.push(Row { key, document });
            Ok(())
        })?;
        Ok(rows)
    }

    /// Calls `visit` for each row, holding at most one page of rows in memory. Returns the number of rows.
    ///
    /// # Errors
    /// Refuses in the same cases as [`IndexScan::rows`], or if `visit` refuses.
    pub fn each(self, visit: impl FnMut(&[u8], T) -> Result<(), Refusal>) -> Result<usize, Refusal> {
        if let Some(refusal) = self.refused {
            return Err(refusal);
        }
        let equals = ("equals", format!("[{}]", self.equals.join(",")));
        let members = std::iter::once(equals).chain(self.others);
        let members: Vec<String> = members.map(|(name, value)| format!("\"{name}\":{value}")).collect();
        let wanted = format!("{{{}}}", members.join(","));
        let mut scan = Scan::new(self.host, self.unknown, &self.name);
        scan = scan.start(&wanted).end(&wanted).limit(self.limit);
        if self.reverse {
            scan = scan.reverse();
        }
        scan.of_index().each(visit)
    }
}

/// Extracts the row's key from an index position returned by the host. The position consists of the length of the
/// indexed values (two bytes, big-endian), the values, and the key.
pub(crate) fn row_key(place: &[u8]) -> &[u8] {
    let behind = place.split_first_chunk().and_then(|(length, rest)| {
        let length = usize::from(u16::from_be_bytes(*length));
        rest.get(length..)
    });
    behind.unwrap_or_default()
}
