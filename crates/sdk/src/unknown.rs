//! Preservation of unknown fields: fields that another version wrote, and that the type reading the row does not have.
//! They are merged back when the same type writes the row, so after a revert the old version does not lose data that
//! the newer one wrote.
//!
//! A read records only which rows have such fields. Their values are fetched from the stored row on a write, which few
//! commands need. Only top-level fields are preserved, because a nested object may have been replaced by a different
//! one.

use std::any::type_name;
use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::{Host, json};

/// The names of a struct's fields, with their aliases.
type Names = &'static [&'static str];

/// The rows with unknown fields that the current call has read. Each is keyed by a hash of the row and the type that
/// read it, and maps to that type's field names.
#[derive(Debug, Default)]
pub(crate) struct UnknownFields {
    rows: BTreeMap<u64, Names>,
    /// Whether the call cannot write, so that nothing needs to be tracked.
    pub(crate) reads_only: bool,
}

impl UnknownFields {
    /// Deserializes a row, and records whether it has fields that `T` does not.
    pub(crate) fn read<T: DeserializeOwned>(
        &mut self,
        table: &str,
        key: &[u8],
        document: &[u8],
    ) -> Result<T, serde_json::Error> {
        let seen = Seen::default();
        let mut reader = serde_json::Deserializer::from_slice(document);
        let value = T::deserialize(Watched::<_, true>(&mut reader, &seen))?;
        reader.end()?;
        if seen.passed_by.get() && !self.reads_only {
            self.rows.insert(hash(table, key, type_name::<T>()), seen.names.get());
        }
        Ok(value)
    }

    /// Adds the stored row's unknown fields to `document`, if the row was read as a `T`.
    pub(crate) fn complete<T>(&self, host: &mut dyn Host, table: &str, key: &[u8], document: &mut Vec<u8>) {
        if !self.rows.is_empty()
            && let Some(known) = self.rows.get(&hash(table, key, type_name::<T>()))
        {
            add(host, (table, key), known, document);
        }
    }
}

fn add(host: &mut dyn Host, (table, key): (&str, &[u8]), known: Names, document: &mut Vec<u8>) {
    let mut lies = Vec::new();
    if !host.get(table, key, &mut lies) {
        return;
    }
    let Ok(Members(before)) = serde_json::from_slice(&lies) else {
        return;
    };
    let Ok(Members(written)) = serde_json::from_slice(document) else {
        return;
    };
    let mut is_first = written.is_empty();
    let is_left = |name: &str| !known.contains(&name) && written.iter().all(|(other, _)| *other != name);
    let mut more = Vec::new();
    for (name, value) in before.iter().filter(|(name, _)| is_left(name)) {
        let Ok(name) = json::to_json(&**name) else {
            return;
        };
        if !std::mem::take(&mut is_first) {
            more.push(b',');
        }
        more.extend(name);
        more.push(b':');
        more.extend(value.get().as_bytes());
    }
    // Insert before the closing brace. It is the last byte, because documents are compact JSON.
    document.truncate(document.len().saturating_sub(1));
    document.extend(more);
    document.push(b'}');
}

/// Computes an FNV-1a hash. A collision only causes one additional row to keep its unknown fields.
fn hash(table: &str, key: &[u8], document: &str) -> u64 {
    let parts = [table.as_bytes(), key, document.as_bytes()];
    let bytes = parts.into_iter().flat_map(|part| part.iter().copied().chain([0xff]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The observations made while deserializing a struct.
#[derive(Default)]
struct Seen {
    names: Cell<Names>,
    /// Whether the object had a field that the struct ignored.
    passed_by: Cell<bool>,
}

/// A deserializer wrapper for a whole document if `WHOLE` is true, and otherwise for the value of one of its fields.
struct Watched<'s, D, const WHOLE: bool>(D, &'s Seen);

/// A wrapper for a struct's visitor, its map accessor, or the seed of one field's value.
struct Fields<'s, V>(V, &'s Seen);

/// Forwards `deserialize_*` methods unchanged.
macro_rules! ask {
    ($($question:ident($($name:ident: $type:ty),*);)*) => {
        $(fn $question<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.0.$question($($name,)* visitor)
        })*
    };
}

impl<'de, D: Deserializer<'de>, const WHOLE: bool> Deserializer<'de> for Watched<'_, D, WHOLE> {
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
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        if !WHOLE {
            return self.0.deserialize_struct(name, fields, visitor);
        }
        self.1.names.set(fields);
        self.0.deserialize_struct(name, fields, Fields(visitor, self.1))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.1.passed_by.set(true);
        self.0.deserialize_ignored_any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Fields<'_, V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    fn visit_unit<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_unit()
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(items)
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(Fields(entries, self.1))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Fields<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.0.next_key_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(Fields(seed, self.1))
    }

    fn size_hint(&self) -> Option<usize> {
        self.0.size_hint()
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Fields<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(Watched::<_, false>(value, self.1))
    }
}

/// The members of an object, in order.
struct Members<'d>(Vec<(Cow<'d, str>, &'d RawValue)>);

impl<'de> serde::Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(object: D) -> Result<Self, D::Error> {
        struct All;
        impl<'de> Visitor<'de> for All {
            type Value = Members<'de>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Members<'de>, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = entries.next_entry()? {
                    members.push(member);
                }
                Ok(Members(members))
            }
        }
        object.deserialize_map(All)
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use crate::testing::MemoryHost;
    use crate::{Context, Host};

    #[derive(Serialize, Deserialize)]
    struct Account {
        owner: String,
        #[serde(alias = "sum")]
        balance: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
        address: Option<Address>,
        #[serde(default)]
        cards: Vec<Address>,
    }

    #[derive(Serialize, Deserialize)]
    struct Address {
        city: String,
    }

    #[derive(Serialize, Deserialize)]
    struct Owner {
        owner: String,
    }

    const NEWER: &str = r#"{"owner":"Ada","colour":"r\u0065d","sum":7,"note":"old","address":{"zip":[1, 2],"city":"London"},"cards":[{"city":"Rome","zip":3}],"a \"b":null}"#;

    fn after(change: impl FnOnce(&mut Context<'_>)) -> String {
        let mut host = MemoryHost::new(&["accounts"], &[]).with_index("accounts", "owner", &["owner"], false);
        host.put("accounts", b"1", NEWER.as_bytes());
        change(&mut Context::new(&mut host));
        host.rows("accounts")[0].1.clone()
    }

    #[test]
    fn update_preserves_unknown_fields() {
        let paid = r#"{"owner":"Ada","balance":8,"address":{"city":"London"},"cards":[{"city":"Rome"}],"colour":"r\u0065d","a \"b":null}"#;
        let pay = |account: &mut Account| {
            account.balance += 1;
            account.note = None;
        };
        let read = after(|context| {
            let mut accounts = context.table::<Account>("accounts");
            let mut account = accounts.get("1").expect("read").expect("there");
            pay(&mut account);
            // A second write also preserves the fields.
            accounts.put("1", &account).expect("written");
            accounts.put("1", &account).expect("written");
        });
        assert_eq!(read, paid);
        for indexed in [false, true] {
            let scanned = after(|context| {
                let mut accounts = context.table::<Account>("accounts");
                let rows = if indexed {
                    accounts.index("owner").equals("Ada").rows()
                } else {
                    accounts.scan().rows()
                };
                for mut row in rows.expect("read") {
                    pay(&mut row.document);
                    accounts.put(&row.key, &row.document).expect("written");
                }
            });
            assert_eq!(scanned, paid);
        }
    }

    #[test]
    fn replacing_a_document_drops_unknown_fields() {
        let blind = after(|context| {
            let owner = "Bo".to_owned();
            context.table("accounts").put("1", &Owner { owner }).expect("written");
        });
        assert_eq!(blind, r#"{"owner":"Bo"}"#);
        let deleted = after(|context| {
            let mut owners = context.table::<Owner>("accounts");
            let owner = owners.get("1").expect("read").expect("there");
            owners.delete("1");
            owners.put("1", &owner).expect("written");
        });
        assert_eq!(deleted, r#"{"owner":"Ada"}"#);
        // If a different type writes the row than the one that read it, no fields are carried over.
        let other = after(|context| {
            context.table::<Owner>("accounts").get("1").expect("read");
            let account = Account {
                owner: "Ada".to_owned(),
                balance: 1,
                note: None,
                address: None,
                cards: Vec::new(),
            };
            context.table("accounts").put("1", &account).expect("written");
        });
        assert_eq!(other, r#"{"owner":"Ada","balance":1,"address":null,"cards":[]}"#);
    }

    #[test]
    fn unknown_fields_come_from_latest_write() {
        let written = after(|context| {
            let mut owner = context
                .table::<Owner>("accounts")
                .get("1")
                .expect("read")
                .expect("there");
            context.table::<()>("accounts").contains("1");
            let mut account = context
                .table::<Account>("accounts")
                .get("1")
                .expect("read")
                .expect("there");
            account.balance = 99;
            account.address = None;
            context.table("accounts").put("1", &account).expect("written");
            owner.owner = "Bo".to_owned();
            context.table("accounts").put("1", &owner).expect("written");
        });
        let expected = r#"{"owner":"Bo","balance":99,"note":"old","address":null,"cards":[{"city":"Rome"}],"colour":"r\u0065d","a \"b":null}"#;
        assert_eq!(written, expected);
    }
}
