//! Classifies the storage engine's failures. [`Error::Damaged`] makes the node discard and rebuild its state, so it is reserved for
//! evidence that the stored bytes are wrong.

use std::any::Any;
use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use environment::is_device_error;
use lsm_tree::Error as LsmError;

use super::{Error, files};

/// Calls into lsm-tree and classifies its error or panic. `call` must not run the caller's code.
pub(super) fn guarded<T>(directory: &Path, call: impl FnOnce() -> lsm_tree::Result<T>) -> Result<T, Error> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(LsmError::Io(error))) => Err(of_io(directory, &error)),
        Ok(Err(error)) => Err(classified(directory, is_tree_damage(&error), describe(&error))),
        Err(panic) => Err(of_panic(directory, &*panic)),
    }
}

fn describe(error: &LsmError) -> String {
    match error {
        LsmError::ChecksumMismatch { .. } => "a block does not match its checksum".to_owned(),
        LsmError::Io(error) => error.to_string(),
        other => other.to_string(),
    }
}

/// Adds the file's name to an error that counts as damage.
pub(super) fn in_file(path: &Path, error: LsmError) -> LsmError {
    if matches!(&error, LsmError::Io(error) if is_device_error(error))
        && let Some(lost) = files::lost_block(path)
    {
        lost.into()
    } else if is_tree_damage(&error) {
        corrupt(format!("{}: {}", path.display(), describe(&error))).into()
    } else {
        error
    }
}

/// Classifies an I/O error. The engine does not say which file or operation has returned `EIO`, so all files are then read.
pub(super) fn of_io(directory: &Path, error: &io::Error) -> Error {
    let lost = is_device_error(error)
        .then(|| files::lost_block_in(directory))
        .flatten();
    let error = lost.as_ref().unwrap_or(error);
    classified(directory, is_damage(error.kind()), error.to_string())
}

/// Classifies a panic. The engine returns operating system errors as values, and panics only while it decodes bytes in memory or
/// finds a lock poisoned by such a panic.
pub(super) fn of_panic(directory: &Path, panic: &(dyn Any + Send)) -> Error {
    // A hook that cannot return an error unwinds with it instead.
    if let Some(error) = panic.downcast_ref::<io::Error>() {
        return of_io(directory, error);
    }
    let message = panic.downcast_ref::<String>().map(String::as_str);
    let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
    classified(
        directory,
        true,
        format!("the storage engine panicked: {}", message.unwrap_or("no message")),
    )
}

pub(super) fn classified(directory: &Path, is_damage: bool, detail: String) -> Error {
    let directory = directory.to_owned();
    if is_damage {
        Error::Damaged { directory, detail }
    } else {
        Error::Store { directory, detail }
    }
}

/// Returns an error that counts as damage.
pub(super) fn corrupt(detail: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, detail.into())
}

pub(super) fn is_tree_damage(error: &LsmError) -> bool {
    match error {
        LsmError::Io(io) => is_damage(io.kind()),
        LsmError::Decompress(_)
        | LsmError::InvalidVersion(_)
        | LsmError::Unrecoverable
        | LsmError::ChecksumMismatch { .. }
        | LsmError::InvalidTag(_)
        | LsmError::InvalidTrailer
        | LsmError::InvalidHeader(_)
        | LsmError::Utf8(_) => true,
        _ => false,
    }
}

/// Returns whether a file is missing, truncated or of the wrong type. Other I/O errors, such as a failing disk or a lack of
/// file descriptors, memory or space, say nothing about the stored bytes.
pub(crate) fn is_damage(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::UnexpectedEof
            | ErrorKind::InvalidData
            // A seek to before the start of a truncated file.
            | ErrorKind::InvalidInput
            | ErrorKind::NotFound
            | ErrorKind::AlreadyExists
            | ErrorKind::IsADirectory
            | ErrorKind::NotADirectory
    )
}
