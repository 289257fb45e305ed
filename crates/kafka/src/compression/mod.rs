//! Decompression with limits on memory and work, for the four codecs of record batches. HTTP bodies use [`gunzip`] too.
//!
//! A limit on the output does not bound the work: empty gzip members and empty deflate blocks cost time and produce
//! nothing.
//!
//! Consumers receive a batch as it is stored, so a new batch is compressed again unless both librdkafka and the Java
//! client read its form. Stored batches are exempt, because earlier releases stored other forms.

mod gzip;
mod lz4;
mod recompress;
mod zstd;

use std::io::{self, BufRead, Read};

use bytes::Bytes;
use machine::kafka::{Code, KafkaError};

pub(crate) use self::recompress::read_portable;
use crate::limits::{DECOMPRESSED_BYTES_MAX, GZIP_MEMBERS_MAX};

/// The magic of Java's (xerial) snappy streams. It is followed by two 4-byte versions, and then by length-prefixed
/// blocks.
const XERIAL: &[u8] = b"\x82SNAPPY\0";
/// Bytes of input that a decoder consumes between two checks of the time limit.
const CHECK_INTERVAL_BYTES: usize = 4 << 10;

/// The source of compressed bytes, which determines how strictly they are validated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Client,
    Stored,
}

/// Limits on the work of decompressing one input, and on the formats that it may use.
#[derive(Clone, Copy)]
pub struct Budget<'a> {
    origin: Origin,
    is_expired: &'a dyn Fn() -> bool,
}

impl<'a> Budget<'a> {
    /// Returns the limits for input from a client. Decompression stops soon after `is_expired` returns true.
    pub fn for_client(is_expired: &'a dyn Fn() -> bool) -> Budget<'a> {
        Budget {
            origin: Origin::Client,
            is_expired,
        }
    }

    /// Returns the limits for a stored batch. It may have any number of gzip members, or a frame that consumers reject.
    pub fn for_stored(is_expired: &'a dyn Fn() -> bool) -> Budget<'a> {
        Budget {
            origin: Origin::Stored,
            is_expired,
        }
    }
}

/// The reason that decompression stopped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The output exceeds this many bytes.
    #[error("it has more than {0} bytes after decompression")]
    TooLarge(usize),
    /// The input has more than [`GZIP_MEMBERS_MAX`] members.
    #[error("it has more than {GZIP_MEMBERS_MAX} gzip members")]
    TooManyMembers,
    /// The budget's time limit has passed.
    #[error("the request has reached its time limit for decompression")]
    Expired,
    /// The input is not valid for its codec.
    #[error("{0}")]
    Corrupt(String),
}

impl From<Error> for KafkaError {
    fn from(error: Error) -> KafkaError {
        let (code, advice) = match error {
            Error::TooLarge(_) => (Code::MESSAGE_TOO_LARGE, "; send smaller batches"),
            Error::Expired => (Code::REQUEST_TIMED_OUT, "; retry with fewer or smaller batches"),
            Error::TooManyMembers | Error::Corrupt(_) => (Code::INVALID_RECORD, ""),
        };
        code.with_reason(format!("the batch cannot be decompressed: {error}{advice}"))
    }
}

/// Decompresses by the codec number in a batch's attributes.
fn decompress(codec: u8, compressed: Bytes, budget: Budget<'_>) -> Result<Bytes, KafkaError> {
    let is_new = budget.origin == Origin::Client;
    let decompressed = match codec {
        0 => return Ok(compressed),
        1..=4 if (budget.is_expired)() => Err(Error::Expired),
        1 if is_new => decode(&compressed, budget, gzip::single_member),
        1 => gunzip(&compressed, DECOMPRESSED_BYTES_MAX, budget),
        2 => snappy(&compressed, budget.origin),
        3 => decode(&compressed, budget, |input, out| {
            if is_new {
                lz4::validate(input.rest)?;
            }
            read_bounded(lz4_flex::frame::FrameDecoder::new(input), out, DECOMPRESSED_BYTES_MAX)
        }),
        4 => decode(&compressed, budget, |input, out| {
            zstd::decompress(input, out, budget.origin)
        }),
        _ => return Err(Code::UNSUPPORTED_COMPRESSION_TYPE.into()),
    };
    Ok(decompressed?.into())
}

/// Decompresses a sequence of gzip members into at most `bytes_max` bytes.
///
/// # Errors
/// See [`Error`].
pub fn gunzip(compressed: &[u8], bytes_max: usize, budget: Budget<'_>) -> Result<Vec<u8>, Error> {
    let members_max = match budget.origin {
        Origin::Client => GZIP_MEMBERS_MAX,
        Origin::Stored => usize::MAX,
    };
    decode(compressed, budget, |input, out| {
        for _ in 0..members_max {
            read_bounded(flate2::bufread::GzDecoder::new(&mut *input), out, bytes_max)?;
            if input.rest.is_empty() {
                return Ok(());
            }
        }
        Err(Error::TooManyMembers)
    })
}

/// Runs a streaming decoder, which must consume all of `compressed`.
fn decode(
    compressed: &[u8],
    budget: Budget<'_>,
    decoder: impl FnOnce(&mut Input<'_>, &mut Vec<u8>) -> Result<(), Error>,
) -> Result<Vec<u8>, Error> {
    let mut input = Input {
        rest: compressed,
        until_check: CHECK_INTERVAL_BYTES,
        is_expired: budget.is_expired,
        was_interrupted: false,
    };
    let mut out = Vec::new();
    let decoded = decoder(&mut input, &mut out);
    if input.was_interrupted {
        return Err(Error::Expired);
    }
    decoded?;
    // A consumer would decode the trailing bytes, which have not been validated.
    match input.rest {
        [] => Ok(out),
        [..] => Err(corrupt("bytes follow the compressed frame")),
    }
}

fn read_bounded(decoder: impl Read, out: &mut Vec<u8>, bytes_max: usize) -> Result<(), Error> {
    let left = bytes_max.saturating_sub(out.len()) as u64;
    decoder.take(left + 1).read_to_end(out).map_err(corrupt)?;
    check_size(out.len(), bytes_max)
}

/// A reader of compressed bytes that fails once the time limit has passed. This stops a decoder even while it produces
/// no output.
struct Input<'a> {
    rest: &'a [u8],
    until_check: usize,
    is_expired: &'a dyn Fn() -> bool,
    was_interrupted: bool,
}

impl BufRead for Input<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.until_check == 0 {
            if (self.is_expired)() {
                self.was_interrupted = true;
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.until_check = CHECK_INTERVAL_BYTES;
        }
        Ok(&self.rest[..self.rest.len().min(self.until_check)])
    }

    fn consume(&mut self, bytes: usize) {
        self.rest = self.rest.get(bytes..).unwrap_or_default();
        self.until_check = self.until_check.saturating_sub(bytes);
    }
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.fill_buf()?.read(buffer)?;
        self.consume(bytes);
        Ok(bytes)
    }
}

/// Decompresses raw or xerial-framed snappy. It needs no time limit, because its work is linear in the sizes of the
/// input and output.
fn snappy(compressed: &[u8], origin: Origin) -> Result<Vec<u8>, Error> {
    let mut out = Vec::new();
    let mut add = |block: &[u8]| {
        let at = out.len();
        let end = at.saturating_add(snap::raw::decompress_len(block).map_err(corrupt)?);
        check_size(end, DECOMPRESSED_BYTES_MAX)?;
        out.resize(end, 0);
        snap::raw::Decoder::new()
            .decompress(block, &mut out[at..])
            .map_err(corrupt)
    };
    let Some((versions, mut rest)) = compressed.strip_prefix(XERIAL).and_then(<[u8]>::split_first_chunk) else {
        return add(compressed).map(|_| out);
    };
    // Java reads the first version as a signed integer, and ignores the second.
    let version = i64::from_be_bytes(*versions) >> 32;
    if origin == Origin::Client && version < 1 {
        return Err(corrupt(format!(
            "Java consumers cannot read a snappy stream of version {version}; use version 1"
        )));
    }
    while !rest.is_empty() {
        let block = rest
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_be_bytes(*length) as usize));
        let (block, tail) = block.ok_or_else(|| corrupt("a block is truncated"))?;
        add(block)?;
        rest = tail;
    }
    Ok(out)
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<(), Error> {
    if bytes > bytes_max {
        return Err(Error::TooLarge(bytes_max));
    }
    Ok(())
}

fn corrupt(reason: impl std::fmt::Display) -> Error {
    Error::Corrupt(reason.to_string())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io::Write;

    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

    use super::*;

    fn unpack(codec: u8, compressed: Bytes) -> Result<Bytes, KafkaError> {
        super::decompress(codec, compressed, Budget::for_client(&|| false))
    }

    fn compress_with_all_codecs(bytes: &[u8]) -> [(u8, Vec<u8>); 5] {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(bytes).unwrap();
        let mut lz4 = FrameEncoder::new(Vec::new());
        lz4.write_all(bytes).unwrap();
        let snappy = |bytes| snap::raw::Encoder::new().compress_vec(bytes).unwrap();
        let mut xerial = [XERIAL, &[0, 0, 0, 1, 0, 0, 0, 1]].concat();
        for block in bytes.chunks(32 << 10).map(snappy) {
            xerial.extend((block.len() as u32).to_be_bytes().into_iter().chain(block));
        }
        let zstd = ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest);
        [
            (1, gzip.finish().unwrap()),
            (2, snappy(bytes)),
            (2, xerial),
            (3, lz4.finish().unwrap()),
            (4, zstd),
        ]
    }

    #[test]
    fn decompression_bomb_is_rejected_by_every_codec() {
        for (bytes, expected) in [
            (DECOMPRESSED_BYTES_MAX, Ok(DECOMPRESSED_BYTES_MAX)),
            (DECOMPRESSED_BYTES_MAX + 1, Err(Code::MESSAGE_TOO_LARGE)),
        ] {
            for (codec, compressed) in compress_with_all_codecs(&vec![7; bytes]) {
                let decompressed = unpack(codec, compressed.into());
                assert_eq!(
                    decompressed.map(|bytes| bytes.len()).map_err(|refusal| refusal.code),
                    expected,
                    "{codec}"
                );
            }
        }
    }

    /// Asserts that a producer's `input` is never stored as it is, and that it yields `content` if it is already stored.
    #[track_caller]
    fn assert_only_stored(codec: u8, input: &[u8], content: &[u8]) {
        let input = Bytes::copy_from_slice(input);
        assert_eq!(Code::of(&unpack(codec, input.clone())), Code::INVALID_RECORD);
        let sent = read_portable(codec, input.clone(), Budget::for_client(&|| false));
        if codec == 4 {
            assert_eq!(Code::of(&sent), Code::INVALID_RECORD);
        } else {
            assert_eq!(
                unpack(codec, sent.unwrap().recompressed.unwrap().into()).unwrap(),
                content
            );
        }
        let stored = super::decompress(codec, input, Budget::for_stored(&|| false));
        assert_eq!(stored.unwrap(), content);
    }

    #[test]
    fn new_batch_has_one_gzip_member() {
        let ([(_, member), ..], [(_, empty), ..]) = (compress_with_all_codecs(b"x"), compress_with_all_codecs(b""));
        assert_only_stored(1, &member.repeat(2), b"xx");
        assert_only_stored(1, &[empty, member].concat(), b"x");
    }

    #[test]
    fn gzip_match_cannot_precede_the_content() {
        // zlib compressed 20 zeros with a preset dictionary of zeros.
        let (header, blocks) = ([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0], [0xc3, 0x06, 0x00]);
        let trailer = [0x8d, 0x9b, 0xd5, 0x0f, 0x14, 0x00, 0x00, 0x00];
        assert_only_stored(1, &[&header[..], &blocks, &trailer].concat(), &[0; 20]);
    }

    #[test]
    fn snappy_version_must_be_positive() {
        let [_, _, (_, mut xerial), ..] = compress_with_all_codecs(b"x");
        for version in [0, i32::MIN] {
            xerial[8..12].copy_from_slice(&version.to_be_bytes());
            assert_only_stored(2, &xerial, b"x");
        }
    }

    fn lz4_frame(info: FrameInfo, content: &[u8]) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(info.block_size(BlockSize::Max64KB), Vec::new());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn optional_lz4_fields_are_accepted() {
        // The last block is too short to be compressed.
        let content = vec![7; (128 << 10) + 3];
        for options in 0..8 {
            let info = FrameInfo::new()
                .block_checksums(options & 1 != 0)
                .content_checksum(options & 2 != 0)
                .content_size((options & 4 != 0).then_some(content.len() as u64));
            let frame = Bytes::from(lz4_frame(info, &content));
            assert_eq!(unpack(3, frame.clone()).unwrap(), content, "{options}");
            for end in 0..frame.len() {
                assert_eq!(Code::of(&unpack(3, frame.slice(..end))), Code::INVALID_RECORD, "{end}");
            }
        }
    }

    #[test]
    fn unportable_lz4_frames_are_recompressed() {
        let large = vec![7; (1 << 20) + 9];
        assert_only_stored(
            3,
            &lz4_frame(FrameInfo::new().block_mode(BlockMode::Linked), &large),
            &large,
        );
        let linked = lz4_frame(FrameInfo::new().block_mode(BlockMode::Linked), b"x");
        assert_only_stored(3, &linked, b"x");
        let legacy = [0x02, 0x21, 0x4c, 0x18, 2, 0, 0, 0, 0x10, b'x'];
        assert_only_stored(3, &legacy, b"x");
        let frame = lz4_frame(FrameInfo::new(), b"x");
        assert_only_stored(3, &frame[..frame.len() - 4], b"x");
    }

    #[test]
    fn lz4_block_end_is_validated() {
        // Returns a frame of one block: a literal, a long match, a match of 4 bytes at `start`, and the last literals.
        let frame = |start: usize, literals: u8| {
            let extra = start - 1 - 4 - 15;
            let block = [
                &[0x1f, 7, 1, 0][..],
                &vec![0xff; extra / 255],
                &[(extra % 255) as u8, 0, 1, 0, literals << 4],
                &vec![7; literals.into()],
            ]
            .concat();
            let header = &lz4_frame(FrameInfo::new(), b"x")[..7];
            let frame = [header, &(block.len() as u32).to_le_bytes(), &block, &[0; 4]].concat();
            (frame, vec![7; start + 4 + usize::from(literals)])
        };
        for (input, content) in [frame(100, 5), frame((64 << 10) - 12, 8)] {
            assert_eq!(unpack(3, input.into()).unwrap(), content);
        }
        for (input, content) in [frame(100, 4), frame((64 << 10) - 11, 7)] {
            assert_only_stored(3, &input, &content);
        }
    }

    const ZSTD_MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

    #[test]
    fn zstd_header_and_checksum_are_verified() {
        let frame = |header: &[u8], checksum: &[u8]| [ZSTD_MAGIC, header, &[9, 0, 0, b'x'], checksum].concat();
        // The last header declares a window of 128 MiB, as streaming compressors do at level 22.
        let checksum = [0x23, 0x11, 0x04, 0x83];
        for header in [&[0x04, 0][..], &[0x24, 1], &[0x84, 0, 1, 0, 0, 0], &[0x04, 0x88]] {
            assert_eq!(unpack(4, frame(header, &checksum).into()).unwrap(), "x");
            assert_only_stored(4, &frame(header, &[0; 4]), b"x");
        }
        for header in [&[0x20, 2][..], &[0x80, 0, 0, 0, 0, 0], &[0x08, 0]] {
            assert_only_stored(4, &frame(header, &[]), b"x");
        }
    }

    #[test]
    fn zstd_limit_applies_within_the_window() {
        // Each block repeats one byte 128 KiB times.
        let blocks = |count| [2, 0, 0x10, 7].repeat(count);
        let blocks_max = DECOMPRESSED_BYTES_MAX >> 17;
        for header in [&[0, 0x88][..], &[0xa0, 0, 0, 0, 8]] {
            // The frame is truncated, which only a decoder that continues past the limit can notice.
            let input = [ZSTD_MAGIC, header, &blocks(blocks_max + 1)].concat();
            assert_eq!(Code::of(&unpack(4, input.into())), Code::MESSAGE_TOO_LARGE);
        }
        let largest = [ZSTD_MAGIC, &[0, 0x88], &blocks(blocks_max), &[1, 0, 0]].concat();
        assert_eq!(unpack(4, largest.into()).unwrap().len(), DECOMPRESSED_BYTES_MAX);
    }

    #[test]
    fn gzip_members_are_limited_unless_stored() {
        let [(_, member), ..] = compress_with_all_codecs(b"x");
        let length = |members, budget| gunzip(&member.repeat(members), 1 << 20, budget).map(|out| out.len());
        let (client, stored) = (Budget::for_client(&|| false), Budget::for_stored(&|| false));
        assert_eq!(length(GZIP_MEMBERS_MAX, client), Ok(GZIP_MEMBERS_MAX));
        assert_eq!(length(GZIP_MEMBERS_MAX + 1, client), Err(Error::TooManyMembers));
        assert_eq!(length(GZIP_MEMBERS_MAX + 1, stored), Ok(GZIP_MEMBERS_MAX + 1));
        assert_eq!(gunzip(&member.repeat(3), 2, client), Err(Error::TooLarge(2)));
    }

    #[test]
    fn time_limit_interrupts_empty_blocks() {
        let blocks = CHECK_INTERVAL_BYTES;
        let gzip = [
            &[0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0][..],
            &[0, 0, 0, 0xff, 0xff].repeat(blocks),
            &[1, 0, 0, 0xff, 0xff],
            &[0; 8],
        ];
        let zstd = [&[0x28, 0xb5, 0x2f, 0xfd, 0, 0][..], &[0; 3].repeat(blocks), &[1, 0, 0]];
        for (codec, input) in [(1, Bytes::from(gzip.concat())), (4, zstd.concat().into())] {
            assert_eq!(unpack(codec, input.clone()), Ok(Bytes::new()), "{codec}");
            let has_started = Cell::new(false);
            let stopped = super::decompress(codec, input, Budget::for_client(&|| has_started.replace(true)));
            assert_eq!(Code::of(&stopped), Code::REQUEST_TIMED_OUT, "{codec}");
        }
    }

    #[test]
    fn expired_budget_stops_every_codec() {
        for (codec, input) in compress_with_all_codecs(b"records") {
            let stopped = super::decompress(codec, input.into(), Budget::for_client(&|| true));
            assert_eq!(Code::of(&stopped), Code::REQUEST_TIMED_OUT, "{codec}");
        }
    }

    #[test]
    fn trailing_bytes_are_rejected() {
        for (codec, compressed) in compress_with_all_codecs(b"records") {
            assert_eq!(unpack(codec, compressed.clone().into()).unwrap(), "records");
            assert!(
                read_portable(
                    codec,
                    [&compressed[..], b"more"].concat().into(),
                    Budget::for_client(&|| false)
                )
                .is_err(),
                "{codec}"
            );
        }
    }
}
