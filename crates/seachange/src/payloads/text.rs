use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::Unreadable;

/// Number of bytes read at a time.
const PIECE: usize = 64 << 10;
/// The UTF-8 byte order mark.
const MARK: &[u8] = b"\xef\xbb\xbf";

/// A reader that validates UTF-8 and strips a byte order mark. It fails with an [`Unreadable`] at the first invalid or
/// zero byte.
pub(super) struct Text<R> {
    from: R,
    /// The read buffer.
    ///
    /// Invariant: `given <= good <= piece.len()`. The bytes before `good` are valid text. The rest is an incomplete
    /// character or invalid data.
    piece: Vec<u8>,
    given: usize,
    good: usize,
    has_begun: bool,
    /// Number of newlines in the validated text.
    lines: u64,
    bytes: Arc<AtomicU64>,
}

impl<R: Read> Text<R> {
    /// Creates a reader that adds the number of bytes read to `bytes`.
    pub(super) fn new(from: R, bytes: Arc<AtomicU64>) -> Text<R> {
        Text {
            from,
            piece: Vec::new(),
            given: 0,
            good: 0,
            has_begun: false,
            lines: 0,
            bytes,
        }
    }

    /// Reads and validates the next chunk. At the end of the input, no valid bytes remain.
    fn fill(&mut self) -> std::io::Result<()> {
        self.piece.drain(..self.good);
        (self.given, self.good) = (0, 0);
        loop {
            let before = self.piece.len();
            self.piece.resize(before + PIECE, 0);
            let read = self.from.read(&mut self.piece[before..]);
            self.piece.truncate(before + *read.as_ref().unwrap_or(&0));
            let is_end = match read {
                Ok(count) => count == 0,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            self.bytes
                .fetch_add((self.piece.len() - before) as u64, Ordering::Relaxed);
            if !self.has_begun {
                if !is_end && self.piece.len() < MARK.len() && MARK.starts_with(&self.piece) {
                    continue;
                }
                self.has_begun = true;
                if self.piece.starts_with(MARK) {
                    self.piece.drain(..MARK.len());
                }
            }
            self.check(is_end)?;
            if self.good > 0 || is_end {
                return Ok(());
            }
        }
    }

    /// Determines how much of the buffer is valid text.
    fn check(&mut self, is_end: bool) -> std::io::Result<()> {
        let (mut good, mut is_bad) = match std::str::from_utf8(&self.piece) {
            Ok(_) => (self.piece.len(), false),
            Err(error) => (error.valid_up_to(), error.error_len().is_some() || is_end),
        };
        if let Some(nought) = memchr::memchr(0, &self.piece[..good]) {
            (good, is_bad) = (nought, true);
        }
        if is_bad && good == 0 {
            return Err(no_text(self.piece[0], self.lines + 1).into());
        }
        self.lines += memchr::memchr_iter(b'\n', &self.piece[..good]).count() as u64;
        self.good = good;
        Ok(())
    }
}

impl<R: Read> Read for Text<R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        if self.given == self.good {
            self.fill()?;
        }
        let count = out.len().min(self.good - self.given);
        out[..count].copy_from_slice(&self.piece[self.given..self.given + count]);
        self.given += count;
        Ok(count)
    }
}

fn no_text(byte: u8, line: u64) -> Unreadable {
    match byte {
        0 => Unreadable::new(
            format!("line {line} contains a zero byte: the file is binary, or text in UTF-16"),
            "Save it as UTF-8, or: iconv -f UTF-16 -t UTF-8 FILE",
        ),
        byte => Unreadable::new(
            format!("line {line} is not UTF-8 (byte {byte:#04x}): it may be in a Windows code page"),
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
        assert_eq!(read(b"\xef"), (String::new(), Some(no_text(0xef, 1).what)));
        assert_eq!(read(b"a\nb\xfcc"), ("a\nb".into(), Some(no_text(0xfc, 2).what)));
        assert_eq!(read(b"a\nb\0"), ("a\nb".into(), Some(no_text(0, 2).what)));
    }
}
