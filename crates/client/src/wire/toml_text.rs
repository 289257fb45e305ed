//! Parses TOML whose values become JSON, which has no type for dates and times.

use toml::de::{DeTable, DeValue, Deserializer};

/// Deserializes a document in which each date or time is replaced by a string.
pub(super) fn parse<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, toml::de::Error> {
    let mut table = DeTable::parse(text)?;
    let mut values = Vec::from_iter(table.get_mut().iter_mut().map(|(_, value)| value.get_mut()));
    while let Some(value) = values.pop() {
        match value {
            DeValue::Datetime(datetime) => {
                // TOML allows a time without seconds, but RFC 3339 does not.
                if let Some(time) = &mut datetime.time {
                    time.second.get_or_insert(0);
                }
                *value = DeValue::String(datetime.to_string().into());
            }
            DeValue::Array(items) => values.extend(items.iter_mut().map(toml::Spanned::get_mut)),
            DeValue::Table(members) => values.extend(members.iter_mut().map(|(_, value)| value.get_mut())),
            _ => {}
        }
    }
    T::deserialize(Deserializer::from(table)).map_err(|mut error| {
        error.set_input(Some(text));
        error
    })
}
