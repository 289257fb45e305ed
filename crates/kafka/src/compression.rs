//! The four ways in which producers pack records.

use std::io::Read;

use bytes::Bytes;
use machine::kafka::{Code, Refusal};

use crate::limits::UNPACKED_BYTES_MAX;

/// How Java's snappy streams begin; two versions of four bytes follow, and then blocks behind their lengths.
const XERIAL: &[u8] = b"\x82SNAPPY\0";

/// Unpacks by the number in a batch's attributes.
pub(crate) fn unpack(codec: u8, packed: Bytes) -> Result<Bytes, Refusal> {
    let mut rest = &packed[..];
    let unpacked = match codec {
        0 => return Ok(packed),
        1 => bounded(flate2::bufread::MultiGzDecoder::new(&mut rest)),
        2 => snappy(std::mem::take(&mut rest)),
        3 => bounded(lz4_flex::frame::FrameDecoder::new(&mut rest)),
        4 => bounded(ruzstd::decoding::StreamingDecoder::new(&mut rest).map_err(corrupt)?),
        _ => Err(Code::UNSUPPORTED_COMPRESSION_TYPE.into()),
    }?;
    // A consumer would read on, and find what nobody has checked.
    match rest {
        [] => Ok(unpacked.into()),
        [..] => Err(corrupt("bytes follow the compressed frame")),
    }
}

fn bounded(decoder: impl Read) -> Result<Vec<u8>, Refusal> {
    let mut out = Vec::new();
    let bytes = decoder
        .take(UNPACKED_BYTES_MAX as u64 + 1)
        .read_to_end(&mut out)
        .map_err(corrupt)?;
    check_size(bytes).map(|()| out)
}

fn snappy(packed: &[u8]) -> Result<Vec<u8>, Refusal> {
    let mut out = Vec::new();
    let mut add = |block: &[u8]| {
        let at = out.len();
        let end = at.saturating_add(snap::raw::decompress_len(block).map_err(corrupt)?);
        check_size(end)?;
        out.resize(end, 0);
        snap::raw::Decoder::new()
            .decompress(block, &mut out[at..])
            .map_err(corrupt)
    };
    let Some(mut rest) = packed.strip_prefix(XERIAL).and_then(|rest| rest.get(8..)) else {
        return add(packed).map(|_| out);
    };
    while !rest.is_empty() {
        let block = rest
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_be_bytes(*length) as usize));
        let (block, behind) = block.ok_or_else(|| corrupt("a block is cut off"))?;
        add(block)?;
        rest = behind;
    }
    Ok(out)
}

fn check_size(bytes: usize) -> Result<(), Refusal> {
    match bytes <= UNPACKED_BYTES_MAX {
        true => Ok(()),
        false => Err(Code::MESSAGE_TOO_LARGE.because(format!(
            "unpacked, the batch has more than {UNPACKED_BYTES_MAX} bytes: send smaller ones"
        ))),
    }
}

fn corrupt(why: impl std::fmt::Display) -> Refusal {
    Code::INVALID_RECORD.because(format!("the batch cannot be unpacked: {why}"))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn packed(bytes: &[u8]) -> [(u8, Vec<u8>); 5] {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(bytes).unwrap();
        let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
        lz4.write_all(bytes).unwrap();
        let snappy = |bytes| snap::raw::Encoder::new().compress_vec(bytes).unwrap();
        let mut xerial = [XERIAL, &[0; 8]].concat();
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
    fn a_bomb_is_refused_in_each_packing() {
        for (bytes, expected) in [
            (UNPACKED_BYTES_MAX, Ok(UNPACKED_BYTES_MAX)),
            (UNPACKED_BYTES_MAX + 1, Err(Code::MESSAGE_TOO_LARGE)),
        ] {
            for (codec, packed) in packed(&vec![7; bytes]) {
                let unpacked = unpack(codec, packed.into());
                assert_eq!(
                    unpacked.map(|bytes| bytes.len()).map_err(|refusal| refusal.code),
                    expected,
                    "{codec}"
                );
            }
        }
    }

    #[test]
    fn nothing_hides_behind_what_is_packed() {
        for (codec, packed) in packed(b"records") {
            assert_eq!(unpack(codec, packed.clone().into()).unwrap(), "records");
            assert!(
                unpack(codec, [&packed[..], b"more"].concat().into()).is_err(),
                "{codec}"
            );
        }
    }
}
