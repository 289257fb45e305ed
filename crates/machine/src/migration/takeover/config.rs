//! The part of an application's manifest that a takeover compares between the two clusters.

use serde_json::{Map, Value};

use crate::Catalog;

/// The relative difference up to which two floating-point numbers are considered equal. Parsing can change a number's
/// last digit, and a copied configuration has been parsed more often than the original.
const TOLERANCE: f64 = 1e-14;

/// The configuration of an application's active version.
#[derive(Debug)]
pub struct ActiveConfig(Map<String, Value>);

impl ActiveConfig {
    /// Returns a top-level member of the configuration's JSON object.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    /// Returns whether a member equals `other`, apart from rounding errors. `None` matches a missing member.
    #[must_use]
    pub fn matches(&self, name: &str, other: Option<&Value>) -> bool {
        match (self.get(name), other) {
            (Some(own), Some(other)) => is_equal(own, other),
            (own, other) => own == other,
        }
    }

    /// Returns whether a collection has the source's rules, except that it may add a schema or retain more versions.
    #[must_use]
    pub fn includes_rules(&self, collection: &str, source: Option<&Value>) -> bool {
        let Some(own) = self.get(collection) else {
            return source.is_none();
        };
        let mut expected = source.and_then(Value::as_object).cloned().unwrap_or_default();
        if let Some(schema) = own.get("schema") {
            expected.entry("schema").or_insert_with(|| schema.clone());
        }
        let limits = ["versions", "versions_for_ms"];
        let has_history = limits.iter().any(|limit| expected.contains_key(*limit));
        for limit in limits {
            // If the source has only the other limit, this one would delete versions that the source retains.
            let theirs = expected.get(limit).and_then(Value::as_u64);
            let retains_all = |ours: &u64| theirs.map_or(!has_history, |theirs| *ours >= theirs);
            if let Some(ours) = own.get(limit).and_then(Value::as_u64).filter(retains_all) {
                expected.insert(limit.to_owned(), ours.into());
            }
        }
        self.matches(collection, Some(&Value::Object(expected)))
    }
}

fn is_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_equal(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let is_in_other = |(name, one)| other.get::<String>(name).is_some_and(|other| is_equal(one, other));
            one.len() == other.len() && one.iter().all(is_in_other)
        }
        _ if one.is_f64() && other.is_f64() => {
            let numbers = one.as_f64().zip(other.as_f64());
            numbers.is_some_and(|(one, other)| (one - other).abs() <= one.abs() * TOLERANCE)
        }
        _ => one == other,
    }
}

impl Catalog {
    /// Returns the configuration of an application's active version. A missing or unreadable configuration is empty.
    #[must_use]
    pub fn active_config(&self, application: &str) -> ActiveConfig {
        let contract = self.active_contract(application);
        let config = contract.and_then(|contract| serde_json::from_str(&contract.config).ok());
        ActiveConfig(config.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_rounding_errors_are_ignored() {
        let own = json!({"enum": [0.3, 9_007_199_254_740_993_u64]});
        assert!(is_equal(&own, &json!({"enum": [0.1 + 0.2, 9_007_199_254_740_993_u64]})));
        for other in [
            json!({"enum": [0.300_001, 9_007_199_254_740_993_u64]}),
            json!({"enum": [0.3, 9_007_199_254_740_992_u64]}),
            json!({"enum": [0.3]}),
            json!({"enum": own["enum"], "type": "number"}),
        ] {
            assert!(!is_equal(&own, &other), "{other}");
        }
    }
}
