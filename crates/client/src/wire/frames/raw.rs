use bytes::{Buf, Bytes, BytesMut};

use super::FrameError;
use crate::wire::limits;

/// The size of a frame's length field.
const LENGTH_BYTES: usize = 4;
/// The combined size of the kind and the correlation id.
pub(super) const HEADER_BYTES: usize = 9;

/// A frame whose body has not been decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawFrame {
    /// The frame's kind.
    pub kind: u8,
    /// The correlation id.
    pub correlation: u64,
    /// The body, which shares the memory of the read buffer.
    pub body: Bytes,
}

/// Removes the first frame from `buffer` and returns it, or returns `None` if it is incomplete. Never reserves more
/// memory than the maximum frame size.
///
/// # Errors
/// Returns [`FrameError::Length`] or [`FrameError::Http`] as soon as the length field has arrived.
pub fn decode(buffer: &mut BytesMut) -> Result<Option<RawFrame>, FrameError> {
    let Some(length) = buffer.first_chunk::<LENGTH_BYTES>() else {
        return Ok(None);
    };
    if length == b"HTTP" {
        return Err(FrameError::Http);
    }
    let declared = u32::from_le_bytes(*length);
    let length = match usize::try_from(declared) {
        Ok(length) if (HEADER_BYTES..=limits::FRAME_BYTES_MAX).contains(&length) => length,
        _ => return Err(FrameError::Length { bytes: declared.into() }),
    };
    let missing = (LENGTH_BYTES + length).saturating_sub(buffer.len());
    if missing > 0 {
        buffer.reserve(missing);
        return Ok(None);
    }
    buffer.advance(LENGTH_BYTES);
    let mut frame = buffer.split_to(length);
    let kind = frame.get_u8();
    let correlation = frame.get_u64_le();
    Ok(Some(RawFrame {
        kind,
        correlation,
        body: frame.freeze(),
    }))
}

/// Appends a frame to `out`. The closure `body` writes its body.
///
/// # Errors
/// Returns [`FrameError::Length`] if the frame is too large. `out` is then unchanged.
pub fn encode(
    kind: u8,
    correlation: u64,
    out: &mut Vec<u8>,
    body: impl FnOnce(&mut Vec<u8>),
) -> Result<(), FrameError> {
    let start = out.len();
    // The header is written at once. Its first four bytes are the length, which is known only after the body.
    let id = correlation.to_le_bytes();
    out.extend_from_slice(&[0, 0, 0, 0, kind, id[0], id[1], id[2], id[3], id[4], id[5], id[6], id[7]]);
    body(out);
    let bytes = out.len() - start - LENGTH_BYTES;
    match u32::try_from(bytes) {
        Ok(length) if bytes <= limits::FRAME_BYTES_MAX => {
            if let [first, second, third, fourth, ..] = &mut out[start..] {
                [*first, *second, *third, *fourth] = length.to_le_bytes();
            }
            Ok(())
        }
        _ => {
            out.truncate(start);
            Err(FrameError::Length { bytes: bytes as u64 })
        }
    }
}
