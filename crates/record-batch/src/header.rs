//! The batch header, whose fields are big-endian.

use crate::{Error, TRUNCATED};

/// The size of the batch header, which precedes the first record.
pub const HEADER_BYTES: usize = 61;

/// The position of the length field. The length counts the bytes after that field.
const LENGTH_AT: usize = 8;
const LENGTH_END: usize = 12;
/// The position of the format version, which is the same in every format.
const MAGIC_AT: usize = 16;
/// The position of the checksum. The checksum covers the bytes after that field.
const CHECKSUM_AT: usize = 17;
const CHECKSUM_END: usize = 21;

/// Defines [`Header`] and its encoding from one row per field: `position name: type`.
macro_rules! header {
    ($($(#[$doc:meta])* $at:literal $field:ident: $type:ty,)*) => {
        /// The fields of a batch header, as they are stored.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub struct Header {
            $($(#[$doc])* pub $field: $type,)*
        }

        impl Header {
            #[inline]
            fn read(bytes: &[u8; HEADER_BYTES]) -> Header {
                Header { $($field: <$type>::from_be_bytes(field(bytes, $at)),)* }
            }

            /// Encodes the header. Use [`seal`] to update its length and checksum.
            #[inline]
            #[must_use]
            pub fn to_bytes(&self) -> [u8; HEADER_BYTES] {
                let mut bytes = [0; HEADER_BYTES];
                $(bytes[$at..][..size_of::<$type>()].copy_from_slice(&self.$field.to_be_bytes());)*
                bytes
            }
        }
    };
}

header! {
    /// The offset to which the records' offset deltas are relative.
    0 base_offset: i64,
    8 length: i32,
    12 leader_epoch: i32,
    16 magic: u8,
    17 checksum: u32,
    /// See [`Header::COMPRESSION`], [`Header::APPEND_TIME`], [`Header::TRANSACTIONAL`] and [`Header::CONTROL`].
    21 attributes: u16,
    23 last_offset_delta: i32,
    /// The time to which the records' timestamp deltas are relative, in milliseconds since the Unix epoch.
    27 base_timestamp: i64,
    35 max_timestamp: i64,
    /// The id of an idempotent producer. Otherwise, this field and the next two are -1.
    43 producer_id: i64,
    51 producer_epoch: i16,
    53 base_sequence: i32,
    /// The number of records.
    57 count: i32,
}

impl Header {
    /// The format version that this crate implements.
    pub const MAGIC: u8 = 2;
    /// The attribute bits that contain the number of the compression codec.
    pub const COMPRESSION: u16 = 0b0111;
    /// The attribute bit that makes `max_timestamp` the timestamp of every record.
    pub const APPEND_TIME: u16 = 0b1000;
    /// The attribute bit of a batch that belongs to a transaction.
    pub const TRANSACTIONAL: u16 = 0b1_0000;
    /// The attribute bit of a batch that contains a [`crate::Marker`] instead of a producer's records.
    pub const CONTROL: u16 = 0b10_0000;

    /// The header of an uncompressed batch without records or a producer, before it is sealed.
    pub const EMPTY: Header = Header {
        base_offset: 0,
        length: 0,
        leader_epoch: 0,
        magic: Header::MAGIC,
        checksum: 0,
        attributes: 0,
        last_offset_delta: -1,
        base_timestamp: 0,
        max_timestamp: 0,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        count: 0,
    };

    /// Parses the header at the start of `bytes`.
    ///
    /// # Errors
    /// Fails if the header is truncated or belongs to another format version.
    #[inline]
    pub fn parse(bytes: &[u8]) -> Result<Header, Error> {
        let header = Header::read(bytes.first_chunk().ok_or(TRUNCATED)?);
        if header.magic != Header::MAGIC {
            return Err("batch is not in format v2");
        }
        Ok(header)
    }

    /// Returns the size of the whole batch, including the header.
    ///
    /// # Errors
    /// Fails if the length field is less than the size of a header.
    #[inline]
    pub fn total_size(&self) -> Result<usize, Error> {
        size_from_length(self.length, usize::MAX)
    }

    /// Returns whether the attributes contain a bit for which this type has no constant.
    #[inline]
    #[must_use]
    pub fn has_unknown_attributes(&self) -> bool {
        self.attributes & !(Header::COMPRESSION | Header::APPEND_TIME | Header::TRANSACTIONAL | Header::CONTROL) != 0
    }

    /// Verifies the checksum of `batch`, which must be exactly the batch that has this header.
    ///
    /// # Errors
    /// Fails if the checksum does not match.
    #[inline]
    pub fn verify_checksum(&self, batch: &[u8]) -> Result<(), Error> {
        if crc32c::crc32c(batch.get(CHECKSUM_END..).ok_or(TRUNCATED)?) != self.checksum {
            return Err("batch checksum mismatch");
        }
        Ok(())
    }
}

#[inline]
fn field<const N: usize>(bytes: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut field = [0; N];
    field.copy_from_slice(&bytes[at..at + N]);
    field
}

#[inline]
fn size_from_length(length: i32, size_max: usize) -> Result<usize, Error> {
    match usize::try_from(length).map(|length| length + LENGTH_END) {
        Ok(size) if (HEADER_BYTES..=size_max).contains(&size) => Ok(size),
        Ok(_) | Err(_) => Err("batch length is out of range"),
    }
}

/// Returns the size of the batch at the start of `bytes`, or `None` if `bytes` ends before the length field does. The
/// result is an error if the size is less than that of a header, or greater than `size_max`.
#[inline]
#[must_use]
pub fn total_size(bytes: &[u8], size_max: usize) -> Option<Result<usize, Error>> {
    let length = i32::from_be_bytes(*bytes.get(LENGTH_AT..)?.first_chunk()?);
    Some(size_from_length(length, size_max))
}

/// Returns the format version of the batch at the start of `bytes`. Batches of older formats can be shorter than a
/// [`Header`].
#[must_use]
pub fn magic(bytes: &[u8]) -> Option<u8> {
    bytes.get(MAGIC_AT).copied()
}

/// Fills in the length and the checksum of a complete batch. Does nothing if `batch` is shorter than a header.
#[inline]
pub fn seal(batch: &mut [u8]) {
    if batch.len() >= HEADER_BYTES {
        let length = (batch.len() - LENGTH_END) as i32;
        batch[LENGTH_AT..LENGTH_END].copy_from_slice(&length.to_be_bytes());
        let checksum = crc32c::crc32c(&batch[CHECKSUM_END..]);
        batch[CHECKSUM_AT..CHECKSUM_END].copy_from_slice(&checksum.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_cover_every_byte() {
        let mut bytes: [u8; HEADER_BYTES] = std::array::from_fn(|at| at as u8 + 1);
        assert!(Header::parse(&bytes).is_err());
        bytes[MAGIC_AT] = Header::MAGIC;
        assert_eq!(Header::parse(&bytes).unwrap().to_bytes(), bytes);
        assert_eq!(Header::parse(&bytes[..HEADER_BYTES - 1]), Err(TRUNCATED));
    }

    #[test]
    fn seal_sets_length_and_checksum() {
        let mut batch = [&Header::EMPTY.to_bytes()[..], b"records"].concat();
        assert!(Header::parse(&batch).unwrap().total_size().is_err());
        seal(&mut batch);
        let header = Header::parse(&batch).unwrap();
        assert_eq!(header.total_size(), Ok(batch.len()));
        assert_eq!(total_size(&batch[..LENGTH_END], batch.len()), Some(Ok(batch.len())));
        assert!(total_size(&batch, batch.len() - 1).unwrap().is_err());
        assert_eq!(total_size(&batch[..LENGTH_END - 1], usize::MAX), None);
        assert_eq!(header.verify_checksum(&batch), Ok(()));
        assert!(header.verify_checksum(&batch[..batch.len() - 1]).is_err());
    }
}
