//! The protocol's primitive types (<https://kafka.apache.org/protocol#protocol_types>).

use bytes::{Buf, Bytes};
use machine::kafka::Code;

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
    /// The message has more than [`ELEMENTS_MAX`] array elements.
    #[error("its arrays have more than {ELEMENTS_MAX} elements")]
    Elements,
    /// The API key and version are not supported.
    #[error("version {1} of API {0} is not supported: ApiVersions lists the supported versions")]
    Unsupported(i16, i16),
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

    /// Reads `length` bytes. Returns `None` for a negative length, which encodes null.
    fn take(&mut self, length: i32) -> Result<Option<Bytes>, Error> {
        match usize::try_from(length) {
            Ok(length) if length > self.bytes.len() => Err(Error::Short),
            length => Ok(length.ok().map(|length| self.bytes.split_to(length))),
        }
    }
}

/// A type that has a version-dependent encoding in Kafka messages.
pub trait Wire: Sized {
    /// Decodes a value.
    ///
    /// # Errors
    /// See [`Error`].
    fn read(reader: &mut Reader, version: i16) -> Result<Self, Error>;
    /// Appends the encoded value to `out`.
    fn write(&self, out: &mut Vec<u8>, version: i16);
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Wire for $type {
            fn read(reader: &mut Reader, _: i16) -> Result<Self, Error> {
                let number = Self::from_be_bytes(*reader.bytes.first_chunk().ok_or(Error::Short)?);
                reader.bytes.advance(size_of::<Self>());
                Ok(number)
            }
            fn write(&self, out: &mut Vec<u8>, _: i16) {
                out.extend_from_slice(&self.to_be_bytes());
            }
        }
    )*};
}
integers!(i8, i16, i32, i64, u16, u32);

impl Wire for bool {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, Error> {
        Ok(i8::read(reader, version)? != 0)
    }
    fn write(&self, out: &mut Vec<u8>, _: i16) {
        out.push(u8::from(*self));
    }
}

impl Wire for Code {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, Error> {
        Wire::read(reader, version).map(Code)
    }
    fn write(&self, out: &mut Vec<u8>, version: i16) {
        self.0.write(out, version);
    }
}

impl Wire for Option<String> {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, Error> {
        let length = i16::read(reader, version)?;
        let bytes = reader.take(length.into())?;
        bytes
            .map(|bytes| String::from_utf8(bytes.to_vec()).map_err(|_| Error::Text))
            .transpose()
    }
    fn write(&self, out: &mut Vec<u8>, version: i16) {
        match self {
            Some(text) => text.write(out, version),
            None => (-1_i16).write(out, version),
        }
    }
}

/// Null is decoded as empty, because some clients send it for fields that are not nullable. The same applies to bytes
/// and arrays.
impl Wire for String {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, Error> {
        Option::read(reader, version).map(Option::unwrap_or_default)
    }
    fn write(&self, out: &mut Vec<u8>, version: i16) {
        // An error message that quotes a client's input may exceed the maximum string length.
        let text = &self[..self.floor_char_boundary(i16::MAX as usize)];
        (text.len() as i16).write(out, version);
        out.extend_from_slice(text.as_bytes());
    }
}

impl Wire for Bytes {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, Error> {
        let length = Wire::read(reader, version)?;
        reader.take(length).map(Option::unwrap_or_default)
    }
    fn write(&self, out: &mut Vec<u8>, version: i16) {
        (self.len() as i32).write(out, version);
        out.extend_from_slice(self);
    }
}

impl<T: Wire> Wire for Option<Vec<T>> {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, Error> {
        let Ok(count) = usize::try_from(i32::read(reader, version)?) else {
            return Ok(None);
        };
        reader.elements_left = reader.elements_left.checked_sub(count).ok_or(Error::Elements)?;
        (0..count).map(|_| T::read(reader, version).map(Some)).collect()
    }
    fn write(&self, out: &mut Vec<u8>, version: i16) {
        match self {
            Some(elements) => elements.write(out, version),
            None => (-1_i32).write(out, version),
        }
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, Error> {
        Option::read(reader, version).map(Option::unwrap_or_default)
    }
    fn write(&self, out: &mut Vec<u8>, version: i16) {
        (self.len() as i32).write(out, version);
        self.iter().for_each(|element| element.write(out, version));
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, Error> {
        Ok((A::read(reader, version)?, B::read(reader, version)?))
    }
    fn write(&self, out: &mut Vec<u8>, version: i16) {
        self.0.write(out, version);
        self.1.write(out, version);
    }
}

/// Defines message structs, with their fields in wire order. A field may specify the versions in which it is present,
/// and its default value.
macro_rules! messages {
    ($($name:ident { $($field:ident: $type:ty $([$versions:pat])? $(= $default:expr)?),* $(,)? })*) => {$(
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $name {
            $(pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                $name { $($field: messages!(@or $($default)?),)* }
            }
        }

        #[allow(unused_variables, reason = "some requests have no field")]
        impl Wire for $name {
            fn read(reader: &mut Reader, version: i16) -> Result<Self, Error> {
                Ok($name { $($field: if messages!(@in version $($versions)?) {
Wire::read(reader, version)?
} else {
messages!(@or $($default)?)
},)* })
            }
            fn write(&self, out: &mut Vec<u8>, version: i16) {
                $(if messages!(@in version $($versions)?) {
                    self.$field.write(out, version);
                })*
            }
        }
    )*};
    (@or) => { Default::default() };
    (@or $default:expr) => { $default };
    (@in $version:ident) => { true };
    (@in $version:ident $versions:pat) => { matches!($version, $versions) };
}
pub(crate) use messages;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn element_limit_applies_across_all_arrays() {
        let read = |bytes: Vec<u8>| Vec::<Vec<i8>>::read(&mut Reader::new(bytes.into()), 0).map(drop);
        let halves = |second: usize| {
            let mut out = Vec::new();
            vec![vec![0_i8; ELEMENTS_MAX / 2], vec![0; second]].write(&mut out, 0);
            out
        };
        assert_eq!(read(halves(ELEMENTS_MAX / 2 - 2)), Ok(()));
        assert_eq!(read(halves(ELEMENTS_MAX / 2 - 1)), Err(Error::Elements));
        assert_eq!(read(i32::MAX.to_be_bytes().into()), Err(Error::Elements));
        assert_eq!(read(9_i32.to_be_bytes().into()), Err(Error::Short));
    }
}
