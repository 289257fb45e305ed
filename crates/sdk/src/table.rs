use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::unknown::UnknownFields;
use crate::{Host, IndexScan, Refusal, Scan, json};

/// One of the application's tables, with documents of type `T`. A key is any byte string of up to 1 KiB, although text
/// keys are the easiest for clients to look up. Rows are ordered by the bytes of their keys.
pub struct Table<'c, T> {
    pub(crate) host: &'c mut dyn Host,
    pub(crate) scratch: &'c mut Vec<u8>,
    pub(crate) unknown: &'c mut UnknownFields,
    pub(crate) name: &'c str,
    pub(crate) documents: PhantomData<fn() -> T>,
}

impl<T> Table<'_, T> {
    /// Deletes the document with `key`, if it exists.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.host.delete(self.name, key.as_ref());
    }

    /// Makes the document with `key` expire when log time reaches `at_ms`.
    pub fn expire(&mut self, key: impl AsRef<[u8]>, at_ms: u64) {
        self.host
            .put(&expiry_of(self.name), key.as_ref(), at_ms.to_string().as_bytes());
    }

    /// Removes the expiry time of the document with `key`, so that it is retained until it is deleted.
    pub fn keep(&mut self, key: impl AsRef<[u8]>) {
        self.host.delete(&expiry_of(self.name), key.as_ref());
    }

    /// Returns whether a document with `key` exists.
    pub fn contains(&mut self, key: impl AsRef<[u8]>) -> bool {
        self.host.get(self.name, key.as_ref(), self.scratch)
    }
}

impl<T> Table<'_, T> {
    /// Returns the expiry time of the document with `key`, in milliseconds since the Unix epoch, or `None` if it does
    /// not expire.
    pub fn expires_at(&mut self, key: impl AsRef<[u8]>) -> Option<u64> {
        let found = self.host.get(&expiry_of(self.name), key.as_ref(), self.scratch);
        let at = found.then(|| std::str::from_utf8(self.scratch).ok()).flatten();
        at.and_then(|at| at.parse().ok())
    }
}

impl<T: DeserializeOwned> Table<'_, T> {
    /// Returns the document with `key`, if it exists.
    ///
    /// # Errors
    /// Refuses if the document cannot be deserialized as a `T`.
    pub fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<T>, Refusal> {
        let key = key.as_ref();
        if !self.host.get(self.name, key, self.scratch) {
            return Ok(None);
        }
        decode_row(self.unknown, self.name, key, self.scratch).map(Some)
    }

    /// Starts a scan in the order of an index that the manifest declares for this table. By default, it covers all
    /// rows.
    pub fn index(&mut self, name: &str) -> IndexScan<'_, T> {
        IndexScan::new(&mut *self.host, self.unknown, self.name, name)
    }

    /// Starts a scan in key order. By default, it covers all rows.
    pub fn scan(&mut self) -> Scan<'_, T> {
        Scan::new(&mut *self.host, self.unknown, self.name)
    }
}

impl<T: Serialize> Table<'_, T> {
    /// Inserts or replaces the document with `key`. If this call has already read the row as a `T`, stored fields that
    /// `T` does not have are preserved, because another version wrote them. To discard those fields, delete the row
    /// first.
    ///
    /// # Errors
    /// Refuses if the document cannot be serialized as JSON.
    pub fn put(&mut self, key: impl AsRef<[u8]>, document: &T) -> Result<(), Refusal> {
        let key = key.as_ref();
        json::encode(document, self.scratch)?;
        self.unknown.complete::<T>(self.host, self.name, key, self.scratch);
        self.host.put(self.name, key, self.scratch);
        Ok(())
    }
}

impl<T: Serialize> Table<'_, T> {
    /// Writes the document with `key`, and makes it expire when log time reaches `at_ms` (milliseconds since the Unix
    /// epoch). A later [`Table::put`] removes the expiry.
    ///
    /// # Errors
    /// Refuses if the document cannot be serialized as JSON.
    pub fn put_until(&mut self, key: impl AsRef<[u8]>, document: &T, at_ms: u64) -> Result<(), Refusal> {
        let key = key.as_ref();
        self.put(key, document)?;
        self.expire(key, at_ms);
        Ok(())
    }
}

/// Returns the name of the virtual table that contains the expiry times of `table`'s rows.
pub(crate) fn expiry_of(table: &str) -> String {
    format!("/until/{table}")
}

pub(crate) fn decode_row<T: DeserializeOwned>(
    unknown: &mut UnknownFields,
    table: &str,
    key: &[u8],
    document: &[u8],
) -> Result<T, Refusal> {
    let what = || format!("the document under {} in table {table}", String::from_utf8_lossy(key));
    unknown
        .read(table, key, document)
        .map_err(|error| json::malformed(&error, what))
}
