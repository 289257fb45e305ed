//! Reads the configuration file into the same struct as the flags.
//!
//! Errors are raised while the offending key or value is deserialized, so that the TOML parser reports its position.

use std::fmt;

use serde::de::{DeserializeSeed, Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::kind::Kind;
use super::setting::Source;
use super::{Flags, LimitsFlags, ServeFlags};

/// The name of the only section. Its settings are also accepted at the top level, but the section takes precedence.
const LIMITS_SECTION: &str = "limits";

/// Parses the text of a configuration file that may contain only the settings of the embedding API.
pub(super) fn parse(text: &str) -> Result<Flags, toml::de::Error> {
    let Table { mut values, section } = toml::from_str::<Table<Flags, true>>(text)?;
    values.limits = section.or(&values.limits);
    Ok(values)
}

/// Parses the text of a configuration file of `serve`.
pub(super) fn parse_all(text: &str) -> Result<ServeFlags, toml::de::Error> {
    let Table { mut values, section } = toml::from_str::<Table<ServeFlags, true>>(text)?;
    values.base.limits = section.or(&values.base.limits);
    Ok(values)
}

/// A known key of the file.
#[derive(Clone, Copy)]
pub(super) struct Key {
    /// The field that receives the value.
    pub field: &'static str,
    /// Whether the key is the former name of a setting.
    is_former: bool,
}

impl Key {
    /// Reads the key's value into `field`. A former name does not override the current one.
    pub fn read<'de, K: Kind, A: MapAccess<'de>>(
        self,
        table: &mut A,
        field: &mut Option<K::Value>,
    ) -> Result<(), A::Error> {
        let Value::<K>(value) = table.next_value()?;
        if value.is_some() && (field.is_none() || !self.is_former) {
            *field = value;
        }
        Ok(())
    }
}

/// The keys that a table accepts, by name.
struct Keys(Vec<(&'static str, Key)>);

impl<'de> DeserializeSeed<'de> for &Keys {
    type Value = Key;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Key, D::Error> {
        let name = String::deserialize(deserializer)?;
        let found = self.0.iter().find(|(known, _)| *known == name);
        found.map(|(_, key)| *key).ok_or_else(|| {
            let current = self.0.iter().filter(|(_, key)| !key.is_former);
            let expected = current.map(|(known, _)| *known).collect::<Vec<_>>().join("`, `");
            D::Error::custom(format!("unknown field `{name}`, expected one of `{expected}`"))
        })
    }
}

struct Value<K: Kind>(Option<K::Value>);

impl<'de, K: Kind> Deserialize<'de> for Value<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        K::deserialize(deserializer).map(Value)
    }
}

/// A TOML table with the settings of `S`. Only the root table may contain the section.
#[derive(Default)]
struct Table<S, const IS_ROOT: bool> {
    values: S,
    section: LimitsFlags,
}

impl<'de, S: Source, const IS_ROOT: bool> Deserialize<'de> for Table<S, IS_ROOT> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de, S: Source, const IS_ROOT: bool> Visitor<'de> for Table<S, IS_ROOT> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a table of settings")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut table: A) -> Result<Self, A::Error> {
        let key = |field, is_former| Key { field, is_former };
        let mut keys = Keys(Vec::new());
        for setting in S::settings().iter().filter(|setting| !setting.is_flag_only) {
            keys.0.push((setting.key, key(setting.field, false)));
            keys.0
                .extend(setting.former_key.map(|name| (name, key(setting.field, true))));
        }
        if IS_ROOT {
            keys.0.push((LIMITS_SECTION, key(LIMITS_SECTION, false)));
        }
        while let Some(key) = table.next_key_seed(&keys)? {
            if key.field == LIMITS_SECTION {
                self.section = table.next_value::<Table<LimitsFlags, false>>()?.values;
            } else {
                self.values.read(key, &mut table)?;
            }
        }
        Ok(self)
    }
}
