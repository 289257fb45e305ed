//! Rereading of the credentials file and the key file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use crate::Error;

/// The size above which a file is assumed to have been named by mistake.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A value that is rebuilt when its input changes. Contents are compared, because modification times miss quick edits.
pub(crate) struct Cached<Input, Value>(Mutex<Option<(Input, Value)>>);

impl<Input: PartialEq, Value: Clone> Cached<Input, Value> {
    pub fn new() -> Self {
        Cached(Mutex::new(None))
    }

    pub fn get(&self, input: Input, build: impl FnOnce(&Input) -> Result<Value, Error>) -> Result<Value, Error> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, value)) = cached.as_ref().filter(|(previous, _)| *previous == input) {
            return Ok(value.clone());
        }
        let value = build(&input)?;
        *cached = Some((input, value.clone()));
        Ok(value)
    }
}

/// Reads a small UTF-8 file, without its byte order mark.
pub(crate) fn read_text(path: &Path) -> Result<String, Error> {
    let read = || {
        let mut text = String::new();
        File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_string(&mut text)?;
        if text.len() as u64 > FILE_BYTES_MAX {
            return Err(io::Error::other("the file is larger than 1 MiB"));
        }
        Ok(text.trim_start_matches('\u{feff}').to_owned())
    };
    read().map_err(|cause| Error::Unreadable {
        path: path.to_owned(),
        cause,
    })
}
