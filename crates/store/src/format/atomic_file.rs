//! Small files that are replaced atomically. Each consists of the magic and format number (12 bytes), one value in the
//! state machine's codec, and the CRC-32C of all preceding bytes.

use std::path::Path;

use environment::Disk;
use machine::log::codec::Codec;

use super::{Error, Format};

/// Reads the value in a file. Returns `None` if the file does not exist.
///
/// # Errors
/// See [`Error`]. A file larger than `bytes_max` is rejected without being read.
pub fn read<T: Codec>(
    format: &Format,
    disk: &(dyn Disk + 'static),
    path: &Path,
    bytes_max: usize,
) -> Result<Option<T>, Error> {
    let failed = |error: std::io::Error| format.io_error(path, &error);
    if !disk.exists(path).map_err(failed)? {
        return Ok(None);
    }
    let bytes = disk.read_whole(path, bytes_max).map_err(failed)?;
    format.check_header(&bytes, path)?;
    let content = bytes.len().checked_sub(4).map(|at| bytes.split_at(at));
    match content {
        Some((content, checksum)) if crc32c::crc32c(content).to_le_bytes() == *checksum => {
            let body = content.get(Format::PREFIX_BYTES..).unwrap_or_default();
            let value = T::from_bytes(body).map_err(|error| format.unreadable(path, error.to_string()))?;
            Ok(Some(value))
        }
        Some(_) | None => Err(format.unreadable(path, "its checksum does not match")),
    }
}

/// Atomically and durably replaces the file.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn write(format: &Format, disk: &(dyn Disk + 'static), path: &Path, value: &impl Codec) -> Result<(), Error> {
    let mut bytes = format.prefix().to_vec();
    value.encode(&mut bytes);
    bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
    disk.write_whole(path, &bytes)
        .map_err(|error| format.io_error(path, &error))
}

/// Asserts that the reader rejects the file if a bit in any byte is flipped, or if the file is truncated at any length.
#[cfg(test)]
pub(super) fn assert_corruption_is_detected(path: &Path, is_refused: impl Fn() -> bool) {
    let whole = std::fs::read(path).unwrap();
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        std::fs::write(path, &flipped).unwrap();
        assert!(is_refused(), "byte {at} flipped");
        std::fs::write(path, &whole[..at]).unwrap();
        assert!(is_refused(), "truncated to {at} bytes");
    }
}
