//! Sample values of messages, for tests.

use bytes::Bytes;
use machine::kafka::Code;

use super::Uuid;

/// The lowest number in a sample. Lower numbers occur as default values.
pub(crate) const FIRST_NUMBER: u8 = 10;

/// The source of the numbers that tell the fields of a sample apart.
pub(crate) struct Numbers(pub u8);

impl Numbers {
    fn take(&mut self) -> u8 {
        self.0 += 1;
        self.0 - 1
    }
}

/// A type with a sample value, in which every field has its own number and every array has one element.
pub(crate) trait Sample {
    fn sample(numbers: &mut Numbers) -> Self;
}

macro_rules! samples {
    ($numbers:ident: $($type:ty => $value:expr,)*) => {$(
        impl Sample for $type {
            #[allow(unused_variables, reason = "some types cannot hold a number")]
            fn sample($numbers: &mut Numbers) -> Self {
                $value
            }
        }
    )*};
}

samples! {
    numbers:
    i8 => numbers.take() as i8,
    i16 => numbers.take().into(),
    i32 => numbers.take().into(),
    i64 => numbers.take().into(),
    u32 => numbers.take().into(),
    Code => Code(numbers.take().into()),
    String => numbers.take().to_string(),
    Bytes => String::sample(numbers).into(),
    bool => true,
    Uuid => Uuid([0xaa; 16]),
}

impl<T: Sample> Sample for Option<T> {
    fn sample(numbers: &mut Numbers) -> Self {
        Some(T::sample(numbers))
    }
}

impl<T: Sample> Sample for Vec<T> {
    fn sample(numbers: &mut Numbers) -> Self {
        vec![T::sample(numbers)]
    }
}

impl<A: Sample, B: Sample> Sample for (A, B) {
    fn sample(numbers: &mut Numbers) -> Self {
        (A::sample(numbers), B::sample(numbers))
    }
}

impl<T: Sample> Sample for super::Nested<T> {
    fn sample(numbers: &mut Numbers) -> Self {
        super::Nested(T::sample(numbers))
    }
}
