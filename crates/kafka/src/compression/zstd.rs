//! Decompression of one Zstandard frame (RFC 8878), with the checks that libzstd makes and `ruzstd` leaves to its
//! caller.

use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::{Error, Input, Origin, check_size, corrupt};
use crate::limits::DECOMPRESSED_BYTES_MAX;

/// Bits of the frame header descriptor. A single-segment frame always declares its content size.
const CONTENT_SIZE: u8 = 0b1100_0000;
const SINGLE_SEGMENT: u8 = 0b0010_0000;
const RESERVED: u8 = 0b0000_1000;

/// Decompresses the frame at the start of `input` into `out`, which must be empty.
pub(super) fn decompress(input: &mut Input<'_>, out: &mut Vec<u8>, origin: Origin) -> Result<(), Error> {
    let [_, _, _, _, descriptor, window_descriptor, ..] = *input.rest else {
        return Err(corrupt("the zstd frame is truncated"));
    };
    let mut frame = FrameDecoder::new();
    frame.init(&mut *input).map_err(corrupt)?;
    let window_bytes = if descriptor & SINGLE_SEGMENT == 0 {
        (128 << (window_descriptor >> 3)) * (8 + u64::from(window_descriptor & 7))
    } else {
        frame.content_size()
    };
    // The decoder releases no output until its window is full, so a large window must be limited while it fills. Other
    // frames are drained after each block, so that a match beyond the window fails as it does in a streaming consumer.
    if window_bytes >= DECOMPRESSED_BYTES_MAX as u64 {
        let past_limit = BlockDecodingStrategy::UptoBytes(DECOMPRESSED_BYTES_MAX + 1);
        if !frame.decode_blocks(&mut *input, past_limit).map_err(corrupt)? {
            return Err(Error::TooLarge(DECOMPRESSED_BYTES_MAX));
        }
    }
    loop {
        frame.collect_to_writer(&mut *out).map_err(corrupt)?;
        check_size(out.len(), DECOMPRESSED_BYTES_MAX)?;
        if frame.is_finished() {
            break;
        }
        let one_block = BlockDecodingStrategy::UptoBlocks(1);
        frame.decode_blocks(&mut *input, one_block).map_err(corrupt)?;
    }
    match origin {
        Origin::Client => validate(&frame, descriptor, out.len()),
        Origin::Stored => Ok(()),
    }
}

/// Checks a fully decoded frame against its header and checksum.
fn validate(frame: &FrameDecoder, descriptor: u8, content_bytes: usize) -> Result<(), Error> {
    if descriptor & RESERVED != 0 {
        return Err(corrupt("the zstd frame header has a reserved bit set"));
    }
    if descriptor & (CONTENT_SIZE | SINGLE_SEGMENT) != 0 && frame.content_size() != content_bytes as u64 {
        return Err(corrupt("the zstd frame declares a wrong content size"));
    }
    let checksum = frame.get_checksum_from_data();
    if checksum.is_some() && checksum != frame.get_calculated_checksum() {
        return Err(corrupt("the zstd frame has a wrong content checksum"));
    }
    Ok(())
}
