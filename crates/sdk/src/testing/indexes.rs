//! Indexes for in-memory tables. Every lookup scans all rows, which is slow but simple.

use std::cmp::Ordering;

use serde::Deserialize;
use serde_json::Value;

use super::Rows;
use crate::Refusal;

/// An index that a test has declared.
#[derive(Debug, Clone)]
pub(super) struct Index {
    /// `TABLE/INDEX`.
    pub(super) name: String,
    /// The indexed fields, as JSON pointers.
    pub(super) fields: Vec<String>,
    pub(super) unique: bool,
}

/// The filter of an index scan.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Wanted {
    #[serde(default = "none")]
    equals: Value,
    prefix: Option<String>,
    start: Option<Value>,
    end: Option<Value>,
}

/// Returns the default for `equals`, which constrains no field.
fn none() -> Value {
    Value::Array(Vec::new())
}

/// A row with its indexed values.
pub(super) struct Listed<'r> {
    values: Vec<Value>,
    key: &'r [u8],
    pub(super) document: &'r [u8],
}

impl Index {
    pub(super) fn table(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }

    /// Returns all rows in index order.
    pub(super) fn list<'r>(&self, rows: &'r Rows) -> Vec<Listed<'r>> {
        let listed = |(key, document): (&'r Vec<u8>, &'r Vec<u8>)| {
            let fields: Value = serde_json::from_slice(document).unwrap_or_default();
            let value = |field: &String| fields.pointer(field).cloned().unwrap_or_default();
            Listed {
                values: self.fields.iter().map(value).collect(),
                key,
                document,
            }
        };
        let mut all: Vec<Listed<'r>> = rows.iter().map(listed).collect();
        all.sort_by(|one, other| one.compare(&other.values, other.key));
        all
    }

    /// Refuses if the index is unique and two rows have the same non-null values.
    pub(super) fn check(&self, rows: &Rows) -> Result<(), Refusal> {
        let is_told = |listed: &Listed<'_>| !listed.values.iter().any(Value::is_null);
        let told: Vec<Listed<'_>> = self.list(rows).into_iter().filter(is_told).collect();
        // Arrays and objects have no order, so equal ones need not be adjacent.
        let mut groups = told.chunk_by(|one, other| order(&one.values, &other.values).is_eq());
        let has_duplicate = |group: &&[Listed<'_>]| {
            let repeats = |at: usize| group[..at].iter().any(|it| are_equal(&it.values, &group[at].values));
            self.unique && (1..group.len()).any(repeats)
        };
        match groups.find(has_duplicate) {
            Some(_) => {
                let reason = format!("two rows would have the same values in the unique index {}", self.name);
                Err(Refusal::coded("duplicate", reason))
            }
            None => Ok(()),
        }
    }
}

impl Listed<'_> {
    fn compare(&self, values: &[Value], key: &[u8]) -> Ordering {
        order(&self.values, values).then_with(|| self.key.cmp(key))
    }

    /// Returns the row's index position, for [`is_within`]. It has the same structure as on a node, but encodes the
    /// values differently.
    pub(super) fn place(&self) -> Vec<u8> {
        let values = serde_json::to_vec(&self.values).expect("they were read as JSON");
        let length = u16::try_from(values.len()).expect("the values of an index are few and short");
        [&length.to_be_bytes(), &values[..], self.key].concat()
    }

    fn is_wanted(&self, wanted: &Wanted) -> bool {
        let equals = match &wanted.equals {
            Value::Array(values) => values.as_slice(),
            value => std::slice::from_ref(value),
        };
        let (given, behind) = self.values.split_at(equals.len());
        let next = behind.first().unwrap_or(&Value::Null);
        let alike = |value: &Value| std::mem::discriminant(value) == std::mem::discriminant(next);
        order(given, equals) == Ordering::Equal
            && wanted
                .prefix
                .as_ref()
                .is_none_or(|prefix| next.as_str().is_some_and(|text| text.starts_with(prefix)))
            && wanted
                .start
                .as_ref()
                .is_none_or(|start| alike(start) && compare(next, start) != Ordering::Less)
            && wanted
                .end
                .as_ref()
                .is_none_or(|end| alike(end) && compare(next, end) == Ordering::Less)
    }
}

/// Returns whether a row satisfies a bound, which is either a filter or an index position. A position is an exclusive
/// upper bound if `before` is true, and an inclusive lower bound otherwise.
pub(super) fn is_within(row: &Listed<'_>, bound: &[u8], before: bool) -> bool {
    if bound.is_empty() {
        return true;
    }
    if bound.first() == Some(&b'{') {
        let wanted: Wanted = serde_json::from_slice(bound).expect("what is wanted of an index is a JSON object");
        return row.is_wanted(&wanted);
    }
    let (length, rest) = bound.split_first_chunk().expect("a place begins with a length");
    let (values, key) = rest.split_at(usize::from(u16::from_be_bytes(*length)));
    let values: Vec<Value> = serde_json::from_slice(values).expect("the place was given by this host");
    match row.compare(&values, key) {
        Ordering::Less => before,
        Ordering::Equal | Ordering::Greater => !before,
    }
}

fn order(one: &[Value], other: &[Value]) -> Ordering {
    let pairs = one.iter().zip(other).map(|(one, other)| compare(one, other));
    pairs.into_iter().find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

fn compare(one: &Value, other: &Value) -> Ordering {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => match (one.as_i128(), other.as_i128()) {
            (Some(one), Some(other)) => one.cmp(&other),
            _ => one.as_f64().partial_cmp(&other.as_f64()).unwrap_or(Ordering::Equal),
        },
        (Value::String(one), Value::String(other)) => one.cmp(other),
        _ => rank(one).cmp(&rank(other)),
    }
}

fn are_equal(one: &[Value], other: &[Value]) -> bool {
    one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_equal(one, other))
}

fn is_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) => are_equal(one, other),
        (Value::Object(one), Value::Object(other)) => {
            let has = |(name, value): (&String, &Value)| other.get(name).is_some_and(|it| is_equal(value, it));
            one.len() == other.len() && one.iter().all(has)
        }
        _ => std::mem::discriminant(one) == std::mem::discriminant(other) && compare(one, other).is_eq(),
    }
}

/// Returns the sort order of a value's type.
fn rank(value: &Value) -> u8 {
    match value {
        Value::Null => 0,
        Value::Bool(false) => 1,
        Value::Bool(true) => 2,
        Value::Number(_) => 3,
        Value::String(_) => 4,
        Value::Array(_) | Value::Object(_) => 5,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unique_index_compares_arrays_and_objects() {
        let index = Index {
            name: "links/url".into(),
            fields: vec!["/url".into()],
            unique: true,
        };
        let accepts = |urls: &[&str]| {
            let row = |(key, url): (u8, &&str)| (vec![key], format!(r#"{{"url":{url}}}"#).into_bytes());
            index.check(&(0..).zip(urls).map(row).collect()).is_ok()
        };
        assert!(accepts(&["[1]", "[2]", "[]", "{}", r#"{"a":1}"#, "null", "null"]));
        assert!(!accepts(&["[1]", "[2]", "[1.0]"]));
        assert!(!accepts(&[r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#]));
    }
}
