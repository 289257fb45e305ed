use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::Unreadable;

/// Number of bytes read at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// The UTF-8 byte order mark.
const BOM: &[u8] = b"\xef\xbb\xbf";

/// A reader that validates UTF-8 and strips a byte order mark. It fails with an [`Unreadable`] at the first invalid or
/// zero byte.
pub(super) struct Text<R> {
    from: R,
    /// The read buffer.
    ///
    /// Invariant: `consumed <= valid <= buffer.len()`. The bytes before `valid` are valid text. The rest is an
    /// incomplete character or invalid data.
    buffer: Vec<u8>,
    consumed: usize,
    valid: usize,
    has_started: bool,
    /// Number of newlines in the validated text.
    lines: u64,
    bytes: Arc<AtomicU64>,
}

impl<R: Read> Text<R> {
    /// Creates a reader that adds the number of bytes read to `bytes`.
    pub(super) fn new(from: R, bytes: Arc<AtomicU64>) -> Text<R> {
        Text {
            from,
            buffer: Vec::new(),
            consumed: 0,
            valid: 0,
            has_started: false,
            lines: 0,
            bytes,
        }
    }

    /// Reads and validates the next chunk. At the end of the input, no valid bytes remain.
    fn fill(&mut self) -> std::io::Result<()> {
        self.buffer.drain(..self.valid);
        (self.consumed, self.valid) = (0, 0);
        loop {
            let before = self.buffer.len();
            self.buffer.resize(before + CHUNK_BYTES, 0);
            let read = self.from.read(&mut self.buffer[before..]);
            self.buffer.truncate(before + *read.as_ref().unwrap_or(&0));
            let is_end = match read {
                Ok(count) => count == 0,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            self.bytes
                .fetch_add((self.buffer.len() - before) as u64, Ordering::Relaxed);
            if !self.has_started {
                if !is_end && self.buffer.len() < BOM.len() && BOM.starts_with(&self.buffer) {
                    continue;
                }
                self.has_started = true;
                if self.buffer.starts_with(BOM) {
                    self.buffer.drain(..BOM.len());
                }
            }
            self.check(is_end)?;
            if self.valid > 0 || is_end {
                return Ok(());
            }
        }
    }

    /// Determines how much of the buffer is valid text.
    fn check(&mut self, is_end: bool) -> std::io::Result<()> {
        let (mut good, mut is_bad) = match std::str::from_utf8(&self.buffer) {
            Ok(_) => (self.buffer.len(), false),
            Err(error) => (error.valid_up_to(), error.error_len().is_some() || is_end),
        };
        if let Some(zero) = memchr::memchr(0, &self.buffer[..good]) {
            (good, is_bad) = (zero, true);
        }
        if is_bad && good == 0 {
            return Err(invalid_text(self.buffer[0], self.lines + 1).into());
        }
        self.lines += memchr::memchr_iter(b'\n', &self.buffer[..good]).count() as u64;
        self.valid = good;
        Ok(())
    }
}

impl<R: Read> Read for Text<R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        if self.consumed == self.valid {
            self.fill()?;
        }
        let count = out.len().min(self.valid - self.consumed);
        out[..count].copy_from_slice(&self.buffer[self.consumed..self.consumed + count]);
        self.consumed += count;
        Ok(count)
    }
}

fn invalid_text(byte: u8, line: u64) -> Unreadable {
    match byte {
        0 => Unreadable::on_line(
            line,
            "contains a zero byte: the file is binary, or text in UTF-16",
            "Save it as UTF-8, or: iconv -f UTF-16 -t UTF-8 FILE",
        ),
        byte => Unreadable::on_line(
            line,
            &format!("is not UTF-8 (byte {byte:#04x}): it may be in a Windows code page"),
            "Save it as UTF-8, or: iconv -f WINDOWS-1252 -t UTF-8 FILE",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that returns one byte at a time.
    struct Slow(Vec<u8>);

    impl Read for Slow {
        fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
            if self.0.is_empty() {
                return Ok(0);
            }
            out[0] = self.0.remove(0);
            Ok(1)
        }
    }

    fn read(bytes: &[u8]) -> (String, Option<String>) {
        let mut text = Text::new(Slow(bytes.to_vec()), Arc::default());
        let mut out = Vec::new();
        let error = text.read_to_end(&mut out).err().map(|error| error.to_string());
        (String::from_utf8(out).unwrap(), error)
    }

    #[test]
    fn split_characters_and_valid_prefix_are_returned() {
        assert_eq!(read("\u{feff}zwölf €\n".as_bytes()), ("zwölf €\n".into(), None));
        assert_eq!(read(b"\xef"), (String::new(), Some(invalid_text(0xef, 1).what)));
        assert_eq!(read(b"a\nb\xfcc"), ("a\nb".into(), Some(invalid_text(0xfc, 2).what)));
        assert_eq!(read(b"a\nb\0"), ("a\nb".into(), Some(invalid_text(0, 2).what)));
    }
}
