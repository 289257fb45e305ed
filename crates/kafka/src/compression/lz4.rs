//! The subset of the LZ4 frame format that every Kafka consumer reads. `lz4_flex` accepts more than Java and librdkafka
//! do.

use super::{Error, corrupt};

const MAGIC: &[u8] = &[0x04, 0x22, 0x4d, 0x18];
/// Bits of the frame descriptor's `FLG` byte.
const INDEPENDENT_BLOCKS: u8 = 1 << 5;
const BLOCK_CHECKSUMS: u8 = 1 << 4;
const CONTENT_SIZE: u8 = 1 << 3;
const DICTIONARY: u8 = 1;
/// The bit of a block's size field that marks the block as uncompressed.
const UNCOMPRESSED: u32 = 1 << 31;
/// A block with a match ends with at least this many literals.
const LAST_LITERALS_MIN: usize = 5;
/// A match starts at least this many bytes before the maximum block size.
const MATCH_MARGIN_BYTES: usize = 12;

/// Validates the structure of a frame, in time linear in its size. The decoder verifies checksums, sizes and match
/// offsets.
pub(super) fn validate(frame: &[u8]) -> Result<(), Error> {
    let Some([flags, block_descriptor, rest @ ..]) = frame.strip_prefix(MAGIC) else {
        return Err(corrupt("it is not a standard LZ4 frame; use the LZ4 frame format"));
    };
    if flags & INDEPENDENT_BLOCKS == 0 || flags & DICTIONARY != 0 {
        return Err(corrupt(
            "Java consumers cannot read linked LZ4 blocks or a dictionary; use independent blocks",
        ));
    }
    let block_bytes_max = 1 << (8 + 2 * ((block_descriptor >> 4) & 7));
    let optional = |flag: u8, bytes: usize| if flags & flag == 0 { 0 } else { bytes };
    let truncated = || corrupt("the LZ4 frame is truncated");
    // The descriptor ends with a checksum of one byte.
    let mut rest = rest.get(optional(CONTENT_SIZE, 8) + 1..).ok_or_else(truncated)?;
    loop {
        let (size, blocks) = rest.split_first_chunk().ok_or_else(truncated)?;
        let size = u32::from_le_bytes(*size);
        if size == 0 {
            return Ok(());
        }
        let block = blocks.get(..(size & !UNCOMPRESSED) as usize).ok_or_else(truncated)?;
        if size & UNCOMPRESSED == 0 && check_block_end(block, block_bytes_max).is_none() {
            return Err(corrupt("an LZ4 block violates the format's end-of-block conditions"));
        }
        let next = block.len() + optional(BLOCK_CHECKSUMS, 4);
        rest = blocks.get(next..).ok_or_else(truncated)?;
    }
}

/// Returns `None` if a compressed block is truncated, or if it has a match so close to its end that liblz4 rejects it.
/// The Java client and librdkafka both use liblz4.
fn check_block_end(mut block: &[u8], block_bytes_max: usize) -> Option<()> {
    let mut position = 0;
    loop {
        let token = *block.split_off_first()?;
        let literals = read_length(token >> 4, &mut block)?;
        block = block.get(literals..)?;
        if block.is_empty() {
            return (position == 0 || literals >= LAST_LITERALS_MIN).then_some(());
        }
        position += literals;
        if position + MATCH_MARGIN_BYTES > block_bytes_max {
            return None;
        }
        // A match has a two-byte offset. Its stored length is 4 less than its actual length.
        block = block.get(2..)?;
        position += read_length(token & 0xf, &mut block)? + 4;
    }
}

/// Reads a length whose initial value, `start`, is one of the two 4-bit halves of a sequence's token byte.
fn read_length(start: u8, block: &mut &[u8]) -> Option<usize> {
    let (mut length, mut continues) = (usize::from(start), start == 0xf);
    while continues {
        let byte = *block.split_off_first()?;
        length += usize::from(byte);
        continues = byte == 0xff;
    }
    Some(length)
}
