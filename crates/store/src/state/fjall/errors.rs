//! Classifies fjall's failures.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use super::recover::VERSION_FILE;
use crate::state::writeback::keyspaces;
use crate::state::{Error, damage, files};

/// The highest store version that this release of fjall can read.
const FJALL_VERSION: u8 = 3;

/// Calls into fjall and classifies its error or panic. `call` must not run the caller's code, whose panics say nothing about the store.
pub(super) fn catch_panics<T>(directory: &Path, call: impl FnOnce() -> fjall::Result<T>) -> Result<T, Error> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(result) => result.map_err(|error| classify(directory, &error)),
        Err(panic) => Err(damage::of_panic(directory, &*panic)),
    }
}

fn classify(directory: &Path, error: &fjall::Error) -> Error {
    if let fjall::Error::Io(io) | fjall::Error::Storage(fjall::LsmError::Io(io)) = error
        && environment::is_device_error(io)
        && let Some(lost) = keyspaces(directory).find_map(|tree| files::lost_block_in(&tree))
    {
        return damage::of_io(directory, &lost);
    }
    let is_damage = match error {
        fjall::Error::Io(io) => damage::is_damage(io.kind()),
        fjall::Error::Storage(error) => damage::is_tree_damage(error),
        fjall::Error::InvalidVersion(_) => !is_newer(directory),
        fjall::Error::JournalRecovery(_)
        | fjall::Error::Decompress(_)
        | fjall::Error::InvalidTrailer
        | fjall::Error::InvalidTag(_)
        | fjall::Error::Unrecoverable => true,
        // `Locked`, `Poisoned`, `KeyspaceDeleted`, and any variant that a later fjall adds.
        _ => false,
    };
    damage::classified(directory, is_damage, error.to_string())
}

/// Returns whether a later fjall created the store. fjall returns the same error for a newer store as for a corrupt
/// format marker.
pub(super) fn is_newer(directory: &Path) -> bool {
    let version = std::fs::read(directory.join(VERSION_FILE)).unwrap_or_default();
    matches!(version[..], [b'F', b'J', b'L', number] if number > FJALL_VERSION)
}

#[cfg(test)]
mod tests {
    use std::io;

    use fjall::LsmError;

    use super::*;

    fn is_damaged(call: impl FnOnce() -> fjall::Result<()>) -> bool {
        matches!(catch_panics(Path::new("nowhere"), call), Err(Error::Damaged { .. }))
    }

    #[test]
    fn resource_exhaustion_is_not_damage() {
        let check = |code| {
            let io = || io::Error::from_raw_os_error(code);
            [fjall::Error::Io(io()), LsmError::Io(io()).into()].map(|error| is_damaged(|| Err(error)))
        };
        // ENOSPC, EDQUOT, EMFILE, ENFILE, ENOMEM, EINTR, EAGAIN, EIO on Linux.
        for code in [28, 122, 24, 23, 12, 4, 11, 5] {
            assert_eq!(check(code), [false; 2], "{code}");
        }
        // ENOENT, EEXIST, ENOTDIR, EISDIR, EINVAL.
        for code in [2, 17, 20, 21, 22] {
            assert_eq!(check(code), [true; 2], "{code}");
        }
    }

    #[test]
    fn only_decoding_errors_are_damage() {
        use fjall::Error::{InvalidTrailer, KeyspaceDeleted, Locked, Poisoned};
        for error in [Locked, Poisoned, KeyspaceDeleted] {
            assert!(!is_damaged(|| Err(error)));
        }
        for error in [InvalidTrailer, LsmError::InvalidHeader("Block").into()] {
            assert!(is_damaged(|| Err(error)));
        }
    }

    #[test]
    fn panic_message_is_not_parsed() {
        assert!(is_damaged(|| panic!("{:?}", io::Error::from_raw_os_error(28))));
    }
}
