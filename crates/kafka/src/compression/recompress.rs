//! Converts a producer's intact batch from a form that only some consumers read to one that all of them read.

use std::io::Write;

use bytes::Bytes;
use flate2::write::GzEncoder;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
use machine::kafka::{Code, KafkaError};

use super::{Budget, Error, Origin, corrupt, decompress, gunzip};
use crate::limits::DECOMPRESSED_BYTES_MAX;

/// Bytes that an encoder consumes between two checks of the time limit.
const CHUNK_BYTES: usize = 64 << 10;

/// The records of a batch.
pub(crate) struct Content {
    pub decompressed: Bytes,
    /// The bytes to store instead of the producer's, in the same codec.
    pub recompressed: Option<Vec<u8>>,
}

/// Decompresses records, and compresses them again if they are from a client and a consumer could not read them.
pub(crate) fn read_portable(codec: u8, compressed: Bytes, budget: Budget<'_>) -> Result<Content, KafkaError> {
    let rejection = match decompress(codec, compressed.clone(), budget) {
        Err(error) if error.code == Code::INVALID_RECORD && budget.origin == Origin::Client => error,
        result => {
            return result.map(|decompressed| Content {
                decompressed,
                recompressed: None,
            });
        }
    };
    let lenient = Budget::for_stored(budget.is_expired);
    let (recompressed, decompressed) = match codec {
        1 => {
            // The client's budget limits the number of members.
            let records = gunzip(&compressed, DECOMPRESSED_BYTES_MAX, budget)?;
            let encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
            (
                write(encoder, &records, budget)?.finish().map_err(corrupt)?,
                records.into(),
            )
        }
        2 => {
            let records = decompress(codec, compressed, lenient)?;
            (
                snap::raw::Encoder::new().compress_vec(&records).map_err(corrupt)?,
                records,
            )
        }
        3 => {
            let records = decompress(codec, compressed, lenient)?;
            // Large blocks retain most of the matches that crossed the boundaries of linked blocks.
            let size = if records.len() > 64 << 10 {
                BlockSize::Max1MB
            } else {
                BlockSize::Max64KB
            };
            let encoder = FrameEncoder::with_frame_info(FrameInfo::new().block_size(size), Vec::new());
            (write(encoder, &records, budget)?.finish().map_err(corrupt)?, records)
        }
        // A zstd frame is rejected only if it is damaged.
        _ => return Err(rejection),
    };
    Ok(Content {
        decompressed,
        recompressed: Some(recompressed),
    })
}

fn write<W: Write>(mut encoder: W, records: &[u8], budget: Budget<'_>) -> Result<W, Error> {
    for chunk in records.chunks(CHUNK_BYTES) {
        if (budget.is_expired)() {
            return Err(Error::Expired);
        }
        encoder.write_all(chunk).map_err(corrupt)?;
    }
    Ok(encoder)
}
