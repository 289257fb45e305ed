//! The binary encoding of log entries and of the state machine's system rows.
//!
//! Integers are little-endian varints (LEB128). Byte strings are prefixed with their length, and lists with their item
//! count. The encoding is not self-describing: the format number in the outermost frame determines the layout. Decoding
//! never panics, and its allocations are bounded by the length of the input.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::SharedMap;

/// A decoding error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The input ends in the middle of a value.
    #[error("unexpected end of input at byte {at}")]
    Short {
        /// Position in bytes.
        at: usize,
    },
    /// A value is not valid at this position.
    #[error("at byte {at}: {what}")]
    Invalid {
        /// Position in bytes.
        at: usize,
        /// A description of the problem.
        what: &'static str,
    },
    /// An enum discriminant is unknown to this binary.
    #[error("at byte {at}: {what} {number} is not supported by this binary")]
    Unknown {
        /// Position in bytes.
        at: usize,
        /// The name of the enum.
        what: &'static str,
        /// The unknown discriminant.
        number: u64,
    },
}

/// A cursor that decodes consecutive values from a byte slice.
#[derive(Debug, Clone)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The copy of the input to which [`Reader::shared_bytes`] refers.
    shared: Option<Bytes>,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Reader {
            bytes,
            at: 0,
            shared: None,
        }
    }

    /// Returns the current position in bytes.
    #[must_use]
    pub fn at(&self) -> usize {
        self.at
    }

    /// Returns the number of unread bytes.
    #[must_use]
    pub fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Reads the next `count` bytes.
    ///
    /// # Errors
    /// Returns [`Error::Short`] if fewer bytes remain.
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], Error> {
        if count > self.left() {
            return Err(Error::Short { at: self.at });
        }
        let bytes = &self.bytes[self.at..self.at + count];
        self.at += count;
        Ok(bytes)
    }

    /// Reads one byte.
    ///
    /// # Errors
    /// Returns [`Error::Short`] at the end of the input.
    pub fn byte(&mut self) -> Result<u8, Error> {
        let byte = *self.bytes.get(self.at).ok_or(Error::Short { at: self.at })?;
        self.at += 1;
        Ok(byte)
    }

    /// Reads an unsigned varint.
    ///
    /// # Errors
    /// Returns [`Error::Short`] if the input is truncated, or [`Error::Invalid`] if the value does not fit in 64 bits.
    pub fn varint(&mut self) -> Result<u64, Error> {
        // Fast path: most varints are one-byte lengths, versions and counts, for which the loop overhead would
        // dominate.
        match self.bytes.get(self.at) {
            Some(&byte) if byte < 0x80 => {
                self.at += 1;
                Ok(u64::from(byte))
            }
            Some(_) | None => self.multibyte_varint(),
        }
    }

    fn multibyte_varint(&mut self) -> Result<u64, Error> {
        let mut value = 0_u64;
        let mut shift = 0;
        while shift < 64 {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                break;
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
            shift += 7;
        }
        Err(self.invalid("an integer is longer than 64 bits"))
    }

    /// Reads a count or a length. Every item occupies at least one byte, so the value cannot exceed the remaining
    /// input.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the value exceeds the number of unread bytes.
    pub fn count(&mut self) -> Result<usize, Error> {
        let count = self.varint()?;
        match usize::try_from(count) {
            Ok(count) if count <= self.left() => Ok(count),
            _ => Err(self.invalid("a length exceeds the remaining input")),
        }
    }

    /// Reads a length-prefixed byte string.
    ///
    /// # Errors
    /// See [`Reader::count`].
    pub fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let count = self.count()?;
        self.take(count)
    }

    /// Like [`Reader::bytes`], for many short-lived values. They share, and retain, one copy of the whole input.
    pub(crate) fn shared_bytes(&mut self) -> Result<Bytes, Error> {
        let count = self.bytes()?.len();
        let shared = self.shared.get_or_insert_with(|| Bytes::copy_from_slice(self.bytes));
        Ok(shared.slice(self.at - count..self.at))
    }

    /// Reads a length-prefixed UTF-8 string.
    ///
    /// # Errors
    /// Fails like [`Reader::count`], and returns [`Error::Invalid`] if the string is not UTF-8.
    pub fn text(&mut self) -> Result<&'a str, Error> {
        self.text_like("")
    }

    /// Like [`Reader::text`], but skips the validation if the string equals `likely`.
    #[inline]
    pub(crate) fn text_like(&mut self, likely: &'a str) -> Result<&'a str, Error> {
        let at = self.at;
        let bytes = self.bytes()?;
        if bytes == likely.as_bytes() {
            return Ok(likely);
        }
        std::str::from_utf8(bytes).map_err(|_| Error::Invalid {
            at,
            what: "a string is not valid UTF-8",
        })
    }

    /// Checks that the whole input has been read.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if there are trailing bytes.
    pub fn end(&self) -> Result<(), Error> {
        match self.left() {
            0 => Ok(()),
            _ => Err(self.invalid("unexpected trailing bytes")),
        }
    }

    /// Returns an [`Error::Invalid`] for the current position.
    #[must_use]
    pub fn invalid(&self, what: &'static str) -> Error {
        Error::Invalid { at: self.at, what }
    }

    /// Returns an [`Error::Unknown`] for the current position.
    #[must_use]
    pub fn unknown(&self, what: &'static str, number: u64) -> Error {
        Error::Unknown {
            at: self.at,
            what,
            number,
        }
    }
}

/// Appends an unsigned varint.
pub fn put_varint(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push((value as u8 & 0x7f) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends a length-prefixed byte string.
pub fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// A type that has a binary encoding.
pub trait Codec: Sized {
    /// Appends the encoded value to `out`.
    fn encode(&self, out: &mut Vec<u8>);
    /// Reads one value.
    ///
    /// # Errors
    /// See [`Error`].
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error>;

    /// Encodes the value into a new buffer.
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Decodes a value that must occupy all of `bytes`.
    ///
    /// # Errors
    /// See [`Error`].
    fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let value = Self::decode(&mut reader)?;
        reader.end()?;
        Ok(value)
    }
}

macro_rules! unsigned {
    ($($type:ty),*) => {$(
        impl Codec for $type {
            fn encode(&self, out: &mut Vec<u8>) {
                put_varint(u64::from(*self), out);
            }
            fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
                <$type>::try_from(reader.varint()?).map_err(|_| reader.invalid("an integer is out of range"))
            }
        }
    )*};
}
unsigned!(u8, u16, u32, u64);

impl Codec for u128 {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_le_bytes());
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let mut bytes = [0; 16];
        bytes.copy_from_slice(reader.take(16)?);
        Ok(u128::from_le_bytes(bytes))
    }
}

impl Codec for bool {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        match reader.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(reader.invalid("a boolean is neither 0 nor 1")),
        }
    }
}

impl Codec for String {
    fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(self.as_bytes(), out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(reader.text()?.to_owned())
    }
}

impl Codec for Bytes {
    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(self, out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Bytes::copy_from_slice(reader.bytes()?))
    }
}

impl<T: Codec> Codec for Option<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.is_some().encode(out);
        if let Some(value) = self {
            value.encode(out);
        }
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(if bool::decode(reader)? {
            Some(T::decode(reader)?)
        } else {
            None
        })
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(self.len() as u64, out);
        self.iter().for_each(|item| item.encode(out));
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let count = reader.count()?;
        (0..count).map(|_| T::decode(reader)).collect()
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
        self.1.encode(out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok((A::decode(reader)?, B::decode(reader)?))
    }
}

impl<K: Codec + Ord, V: Codec> Codec for BTreeMap<K, V> {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(self.len() as u64, out);
        for (key, value) in self {
            key.encode(out);
            value.encode(out);
        }
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        // `collect` would compile a sort and a bulk loader for each of about 80 map types.
        let mut map = BTreeMap::new();
        for _ in 0..reader.count()? {
            map.insert(K::decode(reader)?, V::decode(reader)?);
        }
        Ok(map)
    }
}

impl<K: Codec + Ord, V: Codec> Codec for SharedMap<K, V> {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(self.size() as u64, out);
        for (key, value) in self.iter() {
            key.encode(out);
            value.encode(out);
        }
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        (0..reader.count()?).map(|_| <(K, V)>::decode(reader)).collect()
    }
}

impl<K: Codec + Ord> Codec for BTreeSet<K> {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(self.len() as u64, out);
        self.iter().for_each(|key| key.encode(out));
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let mut set = BTreeSet::new();
        for _ in 0..reader.count()? {
            set.insert(K::decode(reader)?);
        }
        Ok(set)
    }
}

/// Implements [`Codec`] for a struct by encoding its fields in the listed order. Adding a field requires a new number
/// for the enclosing format.
#[macro_export]
macro_rules! record {
    ($name:ident { $($field:ident),* $(,)? }) => {
        impl $crate::log::codec::Codec for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                $( $crate::log::codec::Codec::encode(&self.$field, out); )*
            }
            fn decode(reader: &mut $crate::log::codec::Reader<'_>) -> Result<Self, $crate::log::codec::Error> {
                $( let $field = $crate::log::codec::Codec::decode(reader)?; )*
                Ok($name { $($field),* })
            }
        }
    };
}

/// Implements [`Codec`] for an enum whose variants have named fields or no fields. Each variant is encoded as its
/// explicit number, followed by its fields in the listed order. The number of a removed variant must never be reused.
#[macro_export]
macro_rules! variants {
    ($name:ident { $($number:literal $variant:ident { $($field:ident),* }),* $(,)? }) => {
        impl $crate::log::codec::Codec for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                match self {
                    $( $name::$variant { $($field),* } => {
                        $crate::log::codec::put_varint($number, out);
                        $( $crate::log::codec::Codec::encode($field, out); )*
                    } )*
                }
            }
            fn decode(reader: &mut $crate::log::codec::Reader<'_>) -> Result<Self, $crate::log::codec::Error> {
                match reader.varint()? {
                    $( $number => Ok($name::$variant { $($field: $crate::log::codec::Codec::decode(reader)?),* }), )*
                    number => Err(reader.unknown(stringify!($name), number)),
                }
            }
        }
    };
}

/// Implements [`Codec`] for a fieldless enum, using explicit numbers. The number of a removed variant must never be
/// reused.
#[macro_export]
macro_rules! numbered {
    ($name:ident { $($variant:ident = $number:literal),* $(,)? }) => {
        impl $crate::log::codec::Codec for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                let number: u64 = match self { $( $name::$variant => $number, )* };
                $crate::log::codec::put_varint(number, out);
            }
            fn decode(reader: &mut $crate::log::codec::Reader<'_>) -> Result<Self, $crate::log::codec::Error> {
                match reader.varint()? {
                    $( $number => Ok($name::$variant), )*
                    number => Err(reader.unknown(stringify!($name), number)),
                }
            }
        }
    };
}
