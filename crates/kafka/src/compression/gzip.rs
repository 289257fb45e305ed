//! The subset of gzip that every Kafka consumer reads. Both Java and librdkafka use zlib, which accepts less than
//! `flate2` does.

use std::io::Read;

use flate2::bufread::{DeflateDecoder, GzDecoder};

use super::{Error, Input, corrupt, read_bounded};
use crate::limits::DECOMPRESSED_BYTES_MAX;

const MAGIC: &[u8] = &[0x1f, 0x8b];
/// The greatest distance of a deflate match.
const WINDOW_BYTES: usize = 32 << 10;
/// The header of an uncompressed, non-final deflate block of [`WINDOW_BYTES`].
const FILLER_HEADER: &[u8] = &[0, 0x00, 0x80, 0xff, 0x7f];
static FILLER: [u8; WINDOW_BYTES] = [0xff; WINDOW_BYTES];

/// Decompresses one member into `out`, which must be empty. Rejects a second member, whose records librdkafka would
/// skip silently.
pub(super) fn single_member(input: &mut Input<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
    // The constructor consumes the member's header.
    let decoder = GzDecoder::new(&mut *input);
    let blocks = decoder.get_ref().rest;
    read_bounded(decoder, out, DECOMPRESSED_BYTES_MAX)?;
    if input.rest.starts_with(MAGIC) {
        return Err(corrupt(
            "librdkafka consumers read only the first gzip member; compress the batch as one member",
        ));
    }
    let rest = std::mem::replace(&mut input.rest, blocks);
    check_distances(input, out)?;
    input.rest = rest;
    Ok(())
}

/// Rejects a match that refers to bytes before the start of `content`. zlib fails on such a match, whereas `flate2`
/// copies zeros.
///
/// Only the first window of output can contain such a match. This function decodes that window again, preceded by
/// nonzero filler bytes. The output differs if and only if the window contains such a match.
fn check_distances(blocks: &mut Input<'_>, content: &[u8]) -> Result<(), Error> {
    let window = &content[..content.len().min(WINDOW_BYTES)];
    let mut again = vec![0; WINDOW_BYTES + window.len()];
    let mut decoder = DeflateDecoder::new(FILLER_HEADER.chain(&FILLER[..]).chain(blocks));
    decoder.read_exact(&mut again).map_err(corrupt)?;
    if !again.ends_with(window) {
        return Err(corrupt("a gzip match refers to bytes before the start of the batch"));
    }
    Ok(())
}
