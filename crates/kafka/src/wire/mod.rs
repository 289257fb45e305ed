//! The encoding of the protocol's types (<https://kafka.apache.org/protocol#protocol_types>).
//!
//! In a *flexible* version (KIP-482), lengths are variable-length integers, and tagged fields follow every struct.

mod declare;
mod primitives;
#[cfg(all(test, feature = "cross-check"))]
pub(crate) mod sample;

use bytes::{Buf, Bytes};
use machine::kafka::Code;

pub(crate) use self::declare::messages;
pub use self::primitives::Uuid;
use crate::limits::ELEMENTS_MAX;

/// An error in decoding a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The message is truncated.
    #[error("it is truncated or contains an invalid length")]
    Short,
    /// A string is not UTF-8.
    #[error("it contains a string that is not UTF-8")]
    Text,
    /// The message has more than [`ELEMENTS_MAX`] array elements and tagged fields.
    #[error("its arrays have more than {ELEMENTS_MAX} elements")]
    Elements,
    /// The API key and version are not supported.
    #[error("this API or version is not supported: ApiVersions lists the supported versions")]
    Unsupported(i16, i16),
}

/// The version of a message, which determines its fields and their encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version {
    pub number: i16,
    pub is_flexible: bool,
}

impl Version {
    /// The encoding of headers, and of the subscriptions and assignments of consumers.
    pub const FIXED: Version = Version {
        number: 0,
        is_flexible: false,
    };
}

/// A cursor over the unread part of a message.
#[derive(Debug)]
pub struct Reader {
    bytes: Bytes,
    elements_left: usize,
}

impl Reader {
    /// Creates a reader at the start of `bytes`.
    #[must_use]
    pub fn new(bytes: Bytes) -> Reader {
        Reader {
            bytes,
            elements_left: ELEMENTS_MAX,
        }
    }

    /// Creates a reader for a response, which can list every replica of a large cluster.
    pub(crate) fn of_response(bytes: Bytes) -> Reader {
        Reader {
            bytes,
            elements_left: 20 * ELEMENTS_MAX,
        }
    }

    /// Returns whether all bytes have been read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    fn take(&mut self, length: usize) -> Result<Bytes, Error> {
        (length <= self.bytes.len())
            .then(|| self.bytes.split_to(length))
            .ok_or(Error::Short)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let array = *self.bytes.first_chunk().ok_or(Error::Short)?;
        self.bytes.advance(N);
        Ok(array)
    }

    /// Reads an unsigned variable-length integer of at most five bytes.
    fn varint(&mut self) -> Result<usize, Error> {
        let mut number = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return number.try_into().map_err(|_| Error::Short);
            }
        }
        Err(Error::Short)
    }

    /// Reads a length, or `None` for null. `T` is its type in the versions that are not flexible.
    fn length<T: Wire + TryInto<usize>>(&mut self, version: Version) -> Result<Option<usize>, Error> {
        if version.is_flexible {
            Ok(self.varint()?.checked_sub(1))
        } else {
            Ok(T::read(self, version)?.try_into().ok())
        }
    }

    fn count_elements(&mut self, count: usize) -> Result<(), Error> {
        self.elements_left = self.elements_left.checked_sub(count).ok_or(Error::Elements)?;
        Ok(())
    }

    /// Reads a list of tagged fields, and calls `visit` with the tag and the bytes of each.
    pub(crate) fn tagged_fields(
        &mut self,
        mut visit: impl FnMut(usize, &mut Reader) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let count = self.varint()?;
        self.count_elements(count)?;
        for _ in 0..count {
            let (tag, length) = (self.varint()?, self.varint()?);
            let mut field = Reader {
                bytes: self.take(length)?,
                elements_left: self.elements_left,
            };
            visit(tag, &mut field)?;
            self.elements_left = field.elements_left;
        }
        Ok(())
    }
}

fn put_varint(number: usize, out: &mut Vec<u8>) {
    machine::log::codec::put_varint(number as u64, out);
}

/// Appends a list of tagged fields, each given as its tag and its encoded value.
pub(crate) fn put_tagged_fields(fields: &[(usize, Vec<u8>)], out: &mut Vec<u8>) {
    put_varint(fields.len(), out);
    for (tag, value) in fields {
        put_varint(*tag, out);
        put_varint(value.len(), out);
        out.extend_from_slice(value);
    }
}

/// A type that has a version-dependent encoding in Kafka messages.
///
/// A struct is followed by tagged fields only if it is a message or an element of an array. A struct that is a field of
/// another one merely groups some of that struct's fields.
pub trait Wire: Sized {
    /// Decodes a value, without its tagged fields.
    ///
    /// # Errors
    /// See [`Error`].
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error>;

    /// Appends the encoded value, without its tagged fields.
    fn write(&self, out: &mut Vec<u8>, version: Version);

    /// Decodes the tagged fields of a struct. Unknown tags are skipped.
    ///
    /// # Errors
    /// See [`Error`].
    fn read_tagged(&mut self, _reader: &mut Reader, _version: Version) -> Result<(), Error> {
        Ok(())
    }

    /// Appends the tagged fields of a struct.
    fn write_tagged(&self, _out: &mut Vec<u8>, _version: Version) {}

    /// Calls `visit` with every error code in the value.
    fn visit_codes(&self, _visit: &mut dyn FnMut(Code)) {}

    /// Decodes a message or an element of an array.
    ///
    /// # Errors
    /// See [`Error`].
    fn read_whole(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        let mut value = Self::read(reader, version)?;
        if version.is_flexible {
            value.read_tagged(reader, version)?;
        }
        Ok(value)
    }

    /// Appends a message or an element of an array.
    fn write_whole(&self, out: &mut Vec<u8>, version: Version) {
        self.write(out, version);
        if version.is_flexible {
            self.write_tagged(out, version);
        }
    }
}

/// A struct that is a field of another one, and has its own tagged fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Nested<T>(pub T);

impl<T: Wire> Wire for Nested<T> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        T::read_whole(reader, version).map(Nested)
    }

    fn write(&self, out: &mut Vec<u8>, version: Version) {
        self.0.write_whole(out, version);
    }
}

/// A nullable struct starts with a byte that is negative for null.
impl<T: Wire> Wire for Option<Nested<T>> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        let is_present = i8::read(reader, version)? >= 0;
        is_present.then(|| Nested::read(reader, version)).transpose()
    }

    fn write(&self, out: &mut Vec<u8>, version: Version) {
        self.as_ref().map_or(-1_i8, |_| 1).write(out, version);
        if let Some(value) = self {
            value.write(out, version);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLEXIBLE: Version = Version {
        number: 0,
        is_flexible: true,
    };

    fn read<T: Wire>(bytes: &[u8], version: Version) -> Result<T, Error> {
        T::read_whole(&mut Reader::new(Bytes::copy_from_slice(bytes)), version)
    }

    #[test]
    fn element_limit_applies_across_all_arrays() {
        for version in [Version::FIXED, FLEXIBLE] {
            let halves = |second: usize| {
                let mut out = Vec::new();
                vec![vec![0_i8; ELEMENTS_MAX / 2], vec![0; second]].write(&mut out, version);
                read::<Vec<Vec<i8>>>(&out, version).map(drop)
            };
            assert_eq!(halves(ELEMENTS_MAX / 2 - 2), Ok(()));
            assert_eq!(halves(ELEMENTS_MAX / 2 - 1), Err(Error::Elements));
        }
    }

    #[test]
    fn declared_lengths_allocate_nothing() {
        let huge = [0xff, 0xff, 0xff, 0xff, 0x07];
        let fixed = |count: i32| read::<Vec<i8>>(&count.to_be_bytes(), Version::FIXED);
        assert_eq!(fixed(i32::MAX), Err(Error::Elements));
        assert_eq!(fixed(9), Err(Error::Short));
        assert_eq!(read::<Vec<i8>>(&huge, FLEXIBLE), Err(Error::Elements));
        assert_eq!(read::<Bytes>(&huge, FLEXIBLE), Err(Error::Short));
        assert_eq!(read::<String>(&[0x80; 6], FLEXIBLE), Err(Error::Short));
        let with_tags = [&[1, 2][..], &huge].concat();
        assert_eq!(read::<(i8, i8)>(&with_tags, FLEXIBLE), Err(Error::Elements));
    }

    #[test]
    fn flexible_string_has_the_same_limit() {
        let with_length = |length: usize| {
            let mut out = Vec::new();
            Bytes::from(vec![b'x'; length]).write(&mut out, FLEXIBLE);
            read::<String>(&out, FLEXIBLE).map(|text| text.len())
        };
        assert_eq!(with_length(32_767), Ok(32_767));
        assert_eq!(with_length(32_768), Err(Error::Short));
    }

    #[test]
    fn unknown_tagged_fields_are_skipped() {
        let elements = [3, 1, 2, 1, 9, 2, 7, 7, 3, 4, 0];
        assert_eq!(read(&elements, FLEXIBLE), Ok(vec![(1_i8, 2_i8), (3, 4)]));
    }
}
