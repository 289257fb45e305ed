//! Deserialization that requires structs to have named fields. By default, serde accepts a JSON array for a struct and
//! fills the fields by position, so swapped values go unnoticed.
//!
//! These wrappers forward every call, at every depth, except that they reject a sequence for a struct. They cannot
//! affect data that serde buffers internally, as it does for `untagged` and internally tagged enums.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor};

/// A wrapper for a deserializer, visitor or accessor that requires structs to have named fields.
pub(crate) struct Named<T>(pub(crate) T);

/// A wrapper for a struct's visitor that accepts only maps.
struct Fields<V>(V);

/// Forwards `deserialize_*` methods, wrapping the visitor in [`Named`].
macro_rules! ask {
    ($($question:ident($($name:ident: $type:ty),*);)*) => {
        $(fn $question<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.0.$question($($name,)* Named(visitor))
        })*
    };
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Named<D> {
    type Error = D::Error;

    ask! {
        deserialize_any();
        deserialize_bool();
        deserialize_i8();
        deserialize_i16();
        deserialize_i32();
        deserialize_i64();
        deserialize_i128();
        deserialize_u8();
        deserialize_u16();
        deserialize_u32();
        deserialize_u64();
        deserialize_u128();
        deserialize_f32();
        deserialize_f64();
        deserialize_char();
        deserialize_str();
        deserialize_string();
        deserialize_bytes();
        deserialize_byte_buf();
        deserialize_option();
        deserialize_unit();
        deserialize_unit_struct(name: &'static str);
        deserialize_newtype_struct(name: &'static str);
        deserialize_seq();
        deserialize_tuple(length: usize);
        deserialize_tuple_struct(name: &'static str, length: usize);
        deserialize_map();
        deserialize_enum(name: &'static str, variants: &'static [&'static str]);
        deserialize_identifier();
        deserialize_ignored_any();
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_struct(name, fields, Fields(visitor))
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

/// Forwards `visit_*` methods for scalar values.
macro_rules! plain {
    ($($visit:ident($type:ty);)*) => {
        $(fn $visit<E: Error>(self, value: $type) -> Result<V::Value, E> {
            self.0.$visit(value)
        })*
    };
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Named<V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    plain! {
        visit_bool(bool);
        visit_i8(i8);
        visit_i16(i16);
        visit_i32(i32);
        visit_i64(i64);
        visit_i128(i128);
        visit_u8(u8);
        visit_u16(u16);
        visit_u32(u32);
        visit_u64(u64);
        visit_u128(u128);
        visit_f32(f32);
        visit_f64(f64);
        visit_char(char);
        visit_str(&str);
        visit_borrowed_str(&'de str);
        visit_string(String);
        visit_bytes(&[u8]);
        visit_borrowed_bytes(&'de [u8]);
        visit_byte_buf(Vec<u8>);
    }

    fn visit_none<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_none()
    }

    fn visit_unit<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_unit()
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        self.0.visit_some(Named(value))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        self.0.visit_newtype_struct(Named(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(Named(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(Named(entries))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, value: A) -> Result<V::Value, A::Error> {
        self.0.visit_enum(Named(value))
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Fields<V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)?;
        formatter.write_str(" as an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(Named(entries))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Named<S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(Named(value))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Named<A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.0.next_element_seed(Named(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.0.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Named<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.0.next_key_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(Named(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.0.size_hint()
    }
}

impl<'de, A: EnumAccess<'de>> EnumAccess<'de> for Named<A> {
    type Error = A::Error;
    type Variant = Named<A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error> {
        let (variant, value) = self.0.variant_seed(seed)?;
        Ok((variant, Named(value)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Named<A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.0.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.0.newtype_variant_seed(Named(seed))
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, A::Error> {
        self.0.tuple_variant(length, Named(visitor))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        self.0.struct_variant(fields, Fields(visitor))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use crate::json;

    #[derive(Debug, PartialEq, Deserialize)]
    struct Flight<'a> {
        from: &'a str,
        to: String,
        #[serde(default)]
        legs: Vec<Leg>,
        cabin: Option<Cabin>,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct Leg {
        miles: u32,
        at: (u8, u8),
    }

    #[derive(Debug, PartialEq, Deserialize)]
    enum Cabin {
        Coach,
        First { seat: u8 },
        Pair(u8, u8),
    }

    fn read<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, String> {
        json::decode_payload(text.as_bytes(), || "it".to_owned()).map_err(|refusal| refusal.to_string())
    }

    fn refused(text: &str) {
        let refusal = read::<Flight<'_>>(text).expect_err(text);
        assert!(
            refusal.contains("invalid type: sequence") && refusal.contains("as an object"),
            "{refusal}"
        );
    }

    #[test]
    fn structs_require_named_fields_at_every_depth() {
        let whole =
            r#"{"from":"LAS","to":"DTW","legs":[{"miles":7,"at":[1,2]}],"cabin":{"First":{"seat":3}},"more":[1]}"#;
        let flight: Flight<'_> = read(whole).expect("read");
        assert_eq!(
            (flight.from, flight.legs[0].at, flight.cabin),
            ("LAS", (1, 2), Some(Cabin::First { seat: 3 }))
        );
        refused(r#"["LAS","DTW",[],null]"#);
        refused(r#"{"from":"LAS","to":"DTW","legs":[[7,[1,2]]]}"#);
        refused(r#"{"from":"LAS","to":"DTW","cabin":{"First":[3]}}"#);
        // Tuples and sequences are still accepted as arrays.
        assert_eq!(read(r#"{"Pair":[1,2]}"#), Ok(Cabin::Pair(1, 2)));
        assert_eq!(read(r#""Coach""#), Ok(Cabin::Coach));
        assert_eq!(read(r#"[1,"a",null]"#), Ok((1_u8, "a", None::<u8>)));
        assert_eq!(read(r#"{"7":[true]}"#), Ok(BTreeMap::from([(7_u8, vec![true])])));
        assert!(read::<serde_json::Value>("[1] 2").is_err_and(|why| why.contains("trailing")));
    }
}
