use std::io::{BufRead, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::Unreadable;

type Bytes = Box<dyn Read + Send>;

const GZIP: &[u8] = b"\x1f\x8b";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";

/// Unsupported file types, each as its magic bytes, a description and a remedy.
const UNSUPPORTED: [(&[u8], &str, &str); 8] = [
    (
        b"PK\x03\x04",
        "a spreadsheet (such as .xlsx) or another zip archive",
        "Save the sheet as CSV in UTF-8, or extract the archive.",
    ),
    (
        b"\xd0\xcf\x11\xe0",
        "a spreadsheet or another Microsoft Office document",
        "Save the sheet as CSV in UTF-8.",
    ),
    (
        b"\xff\xfe",
        "text in UTF-16",
        "Save it as UTF-8, or: iconv -f UTF-16 -t UTF-8 FILE",
    ),
    (
        b"\xfe\xff",
        "text in UTF-16",
        "Save it as UTF-8, or: iconv -f UTF-16 -t UTF-8 FILE",
    ),
    (b"PAR1", "a Parquet file", "Save it as CSV or NDJSON."),
    (b"SQLite format 3", "an SQLite database", "Export a table as CSV."),
    (
        b"\xfd7zXZ",
        "compressed with xz",
        "Decompress it: xzcat FILE | seachange send … --file -",
    ),
    (
        b"BZh91AY",
        "compressed with bzip2",
        "Decompress it: bzcat FILE | seachange send … --file -",
    ),
];

/// Returns a reader of the decompressed file, and a description of the compression to append to the format's name.
pub(super) fn decompress(file: Bytes) -> Result<(Bytes, &'static str), Unreadable> {
    let (head, file) = peek_magic(file)?;
    let (decompressed, compression): (Bytes, _) = if head.starts_with(GZIP) {
        let gzip = MultiGzDecoder::new(BufReader::new(file));
        (Box::new(NamedDecoder(gzip, "gzip")), ", gzipped")
    } else if head.starts_with(ZSTD) {
        let frames = Frames {
            file: BufReader::new(file),
            decoder: FrameDecoder::new(),
            is_open: false,
        };
        (Box::new(NamedDecoder(frames, "zstd")), ", compressed with zstd")
    } else {
        reject_unsupported(&head)?;
        return Ok((file, ""));
    };
    let (head, decompressed) = peek_magic(decompressed)?;
    reject_unsupported(&head)?;
    Ok((decompressed, compression))
}

fn reject_unsupported(head: &[u8]) -> Result<(), Unreadable> {
    match UNSUPPORTED.iter().find(|(begin, ..)| head.starts_with(begin)) {
        Some((_, what, remedy)) => Err(Unreadable::new(format!("it is {what}"), *remedy)),
        None => Ok(()),
    }
}

/// Reads just enough bytes to identify the file type, because standard input may block. Returns those bytes, and a
/// reader of the whole file.
fn peek_magic(mut file: Bytes) -> Result<(Vec<u8>, Bytes), Unreadable> {
    let mut head = Vec::new();
    let magics = || UNSUPPORTED.iter().map(|(begin, ..)| *begin).chain([GZIP, ZSTD]);
    while magics().any(|begin| begin.len() > head.len() && begin.starts_with(&head)) {
        if file.by_ref().take(1).read_to_end(&mut head)? == 0 {
            break;
        }
    }
    let file = Cursor::new(head.clone()).chain(file);
    Ok((head, Box::new(file)))
}

/// A decompressor whose errors name the compression format.
struct NamedDecoder<R>(R, &'static str);

impl<R: Read> Read for NamedDecoder<R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        self.0.read(out).map_err(|error| match error.kind() {
            std::io::ErrorKind::Interrupted => error,
            _ => {
                let what = format!(
                    "it is corrupt or truncated: cannot decompress its {} data: {error}",
                    self.1
                );
                Unreadable::new(what, "").into()
            }
        })
    }
}

/// A reader over all frames of a zstd file.
struct Frames<R> {
    file: BufReader<R>,
    decoder: FrameDecoder,
    /// Whether a frame has been started but not completely returned.
    is_open: bool,
}

impl<R: Read> Read for Frames<R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        loop {
            if self.is_open {
                while self.decoder.can_collect() == 0 && !self.decoder.is_finished() {
                    let decoded = self
                        .decoder
                        .decode_blocks(&mut self.file, BlockDecodingStrategy::UptoBlocks(1));
                    decoded.map_err(std::io::Error::other)?;
                }
                let count = self.decoder.read(out)?;
                if count > 0 || out.is_empty() {
                    return Ok(count);
                }
                self.is_open = false;
            }
            if self.file.fill_buf()?.is_empty() {
                return Ok(0);
            }
            match self.decoder.init(&mut self.file) {
                Ok(()) => self.is_open = true,
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame { length, .. })) => {
                    std::io::copy(&mut self.file.by_ref().take(length.into()), &mut std::io::sink())?;
                }
                Err(error) => return Err(std::io::Error::other(error)),
            }
        }
    }
}
