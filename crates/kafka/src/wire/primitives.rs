//! The encoding of numbers, strings, bytes and arrays.

use bytes::Bytes;
use machine::kafka::Code;

use super::{Error, Reader, Version, Wire, put_tagged_fields, put_varint};

/// The maximum length of a string in any version.
const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// The id of a topic. The default value, all zeros, represents a missing id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Uuid(pub [u8; 16]);

impl Wire for Uuid {
    fn read(reader: &mut Reader, _: Version) -> Result<Self, Error> {
        reader.array().map(Uuid)
    }
    fn write(&self, out: &mut Vec<u8>, _: Version) {
        out.extend_from_slice(&self.0);
    }
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Wire for $type {
            fn read(reader: &mut Reader, _: Version) -> Result<Self, Error> {
                reader.array().map(Self::from_be_bytes)
            }
            fn write(&self, out: &mut Vec<u8>, _: Version) {
                out.extend_from_slice(&self.to_be_bytes());
            }
        }
    )*};
}
integers!(i8, i16, i32, i64, u16, u32);

impl Wire for bool {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        Ok(i8::read(reader, version)? != 0)
    }
    fn write(&self, out: &mut Vec<u8>, _: Version) {
        out.push(u8::from(*self));
    }
}

impl Wire for Code {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        Wire::read(reader, version).map(Code)
    }
    fn write(&self, out: &mut Vec<u8>, version: Version) {
        self.0.write(out, version);
    }
    fn visit_codes(&self, visit: &mut dyn FnMut(Code)) {
        visit(*self);
    }
}

/// Appends a length, where -1 means null.
fn put_length<T: Wire + Into<i64>>(length: T, out: &mut Vec<u8>, version: Version) {
    if version.is_flexible {
        put_varint((length.into() + 1) as usize, out);
    } else {
        length.write(out, version);
    }
}

impl Wire for Option<String> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        match reader.length::<i16>(version)? {
            None => Ok(None),
            Some(length) if length > STRING_BYTES_MAX => Err(Error::Short),
            Some(length) => {
                String::from_utf8(reader.take(length)?.to_vec()).map_or(Err(Error::Text), |it| Ok(Some(it)))
            }
        }
    }
    fn write(&self, out: &mut Vec<u8>, version: Version) {
        match self {
            Some(text) => text.write(out, version),
            None => put_length(-1_i16, out, version),
        }
    }
}

/// Null is decoded as empty, because some clients send it for fields that are not nullable. The same applies to bytes
/// and arrays.
impl Wire for String {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        Option::read(reader, version).map(Option::unwrap_or_default)
    }
    fn write(&self, out: &mut Vec<u8>, version: Version) {
        // An error message that quotes a client's input may exceed the maximum string length.
        let text = &self[..self.floor_char_boundary(STRING_BYTES_MAX)];
        put_length(text.len() as i16, out, version);
        out.extend_from_slice(text.as_bytes());
    }
}

impl Wire for Bytes {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        let length = reader.length::<i32>(version)?;
        reader.take(length.unwrap_or(0))
    }
    fn write(&self, out: &mut Vec<u8>, version: Version) {
        put_length(self.len() as i32, out, version);
        out.extend_from_slice(self);
    }
}

impl<T: Wire> Wire for Option<Vec<T>> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        let Some(count) = reader.length::<i32>(version)? else {
            return Ok(None);
        };
        reader.count_elements(count)?;
        (0..count).map(|_| T::read_whole(reader, version).map(Some)).collect()
    }
    fn write(&self, out: &mut Vec<u8>, version: Version) {
        match self {
            Some(elements) => elements.write(out, version),
            None => put_length(-1_i32, out, version),
        }
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        Option::read(reader, version).map(Option::unwrap_or_default)
    }
    fn write(&self, out: &mut Vec<u8>, version: Version) {
        put_length(self.len() as i32, out, version);
        self.iter().for_each(|element| element.write_whole(out, version));
    }
    fn visit_codes(&self, visit: &mut dyn FnMut(Code)) {
        self.iter().for_each(|element| element.visit_codes(visit));
    }
}

/// A pair is a struct with two fields.
impl<A: Wire, B: Wire> Wire for (A, B) {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, Error> {
        Ok((A::read(reader, version)?, B::read(reader, version)?))
    }
    fn write(&self, out: &mut Vec<u8>, version: Version) {
        self.0.write(out, version);
        self.1.write(out, version);
    }
    fn read_tagged(&mut self, reader: &mut Reader, _: Version) -> Result<(), Error> {
        reader.tagged_fields(|_, _| Ok(()))
    }
    fn write_tagged(&self, out: &mut Vec<u8>, _: Version) {
        put_tagged_fields(&[], out);
    }
    fn visit_codes(&self, visit: &mut dyn FnMut(Code)) {
        self.0.visit_codes(visit);
        self.1.visit_codes(visit);
    }
}
