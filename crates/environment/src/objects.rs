//! The interface to object storage. `crates/objects` implements it for production, and the simulator has a faulty one.

use std::fmt;

use crate::BoxFuture;

/// The future of an operation on object storage.
pub type Operation<'a, T> = BoxFuture<'a, Result<T, ObjectError>>;

/// A bucket, or a prefix in one. Keys are relative to it, and consist of non-empty components separated by `/`.
///
/// An object appears atomically. A write that fails or is cancelled may still take effect.
pub trait ObjectStore: Send + Sync {
    /// Stores a small object, and replaces any object with the same key.
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Operation<'a, ()>;

    /// Starts to store an object of about `size_hint` bytes. Dropping the upload abandons it.
    fn upload<'a>(&'a self, key: &'a str, size_hint: u64) -> Operation<'a, Box<dyn Upload>>;

    /// Starts to read an object.
    fn download<'a>(&'a self, key: &'a str) -> Operation<'a, Box<dyn Download>>;

    /// Returns whether an object is encrypted with the key that new objects get. It is `false` after a key rotation, and
    /// for an object from before encryption was enabled.
    fn has_current_key<'a>(&'a self, _key: &'a str) -> Operation<'a, bool> {
        Box::pin(async { Ok(true) })
    }

    /// Returns the keys of all objects below `directory`, at any depth, in ascending order. With `after`, returns only
    /// greater keys. `directory` has no trailing `/`, and is empty for the root. A missing directory has no objects.
    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Operation<'a, Vec<String>>;

    /// Like [`ObjectStore::list`], but also returns the stored size of each object, which includes its encryption.
    fn sizes<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<(String, u64)>>;

    /// Returns the names of the immediate subdirectories of `directory`, in ascending order. They may be empty.
    fn directories<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<String>>;

    /// Deletes an object. Succeeds if the object does not exist.
    fn delete<'a>(&'a self, key: &'a str) -> Operation<'a, ()>;
}

/// An object that is being written.
pub trait Upload: Send {
    /// Appends a chunk. Waits if too much data is buffered.
    fn write(&mut self, chunk: Vec<u8>) -> Operation<'_, ()>;

    /// Completes the object, and makes it visible.
    fn finish(self: Box<Self>) -> Operation<'static, ()>;
}

/// An object that is being read.
pub trait Download: Send {
    /// Returns the next chunk, or `None` at the end of the object.
    fn read(&mut self) -> Operation<'_, Option<Vec<u8>>>;
}

/// A failed operation on object storage. The messages contain no secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObjectError {
    /// The object does not exist.
    NotFound,
    /// The object is encrypted, and none of the configured keys decrypts it.
    NoMatchingKey,
    /// The object is truncated or altered.
    Damaged(String),
    /// The storage is unreachable, or rejected the request.
    Unavailable(String),
}

impl ObjectError {
    /// Returns whether the object's contents are gone. An unreachable or undecryptable object may be intact.
    #[must_use]
    pub fn is_loss(&self) -> bool {
        matches!(self, ObjectError::NotFound | ObjectError::Damaged(_))
    }
}

impl fmt::Display for ObjectError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ObjectError::NotFound => formatter.write_str("the object does not exist"),
            ObjectError::NoMatchingKey => {
                formatter.write_str("the object is encrypted, and --backup-key-file has no key for it")
            }
            ObjectError::Damaged(reason) => write!(formatter, "the object is damaged: {reason}"),
            ObjectError::Unavailable(reason) => formatter.write_str(reason),
        }
    }
}

impl std::error::Error for ObjectError {}
