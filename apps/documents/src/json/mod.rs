//! A JSON tree that borrows from its text, for schema validation and comparisons.
//!
//! A document is stored as it was sent, so the validator must see exactly what every other reader will see.
//! [`serde_json::Value`] does not guarantee that: it rounds numbers, drops duplicate keys, and gives a special meaning
//! to one reserved key.

mod decimal;
mod parser;
pub mod pointer;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::{self, Display, Formatter};

pub use decimal::Decimal;

/// An object's member.
pub type Member<'a> = (Cow<'a, str>, Json<'a>);

#[derive(Debug)]
pub enum Json<'a> {
    Null,
    Bool(bool),
    /// The number as it was written.
    Number(&'a str),
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    /// Invariant: the names are sorted and distinct.
    Object(Vec<Member<'a>>),
}

impl<'a> Json<'a> {
    /// Parses text that is known to be valid JSON.
    ///
    /// # Errors
    /// The text has a duplicate key or an unpaired surrogate, or is nested too deeply.
    pub fn parse(text: &'a str) -> Result<Json<'a>, &'static str> {
        parser::parse(text)
    }

    /// Returns the members of an object, and nothing for any other value.
    pub fn members(&self) -> &[Member<'a>] {
        if let Json::Object(members) = self { members } else { &[] }
    }

    /// Returns the items of an array, and nothing for any other value.
    pub fn items(&self) -> &[Json<'a>] {
        if let Json::Array(items) = self { items } else { &[] }
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self {
            Some(text)
        } else {
            None
        }
    }

    pub fn as_number(&self) -> Option<Decimal<'a>> {
        if let Json::Number(text) = self {
            Some(Decimal::parse(text))
        } else {
            None
        }
    }

    /// Returns the position of a member in [`Json::members`].
    pub fn position(&self, name: &str) -> Option<usize> {
        self.members().binary_search_by(|(key, _)| order(key, name)).ok()
    }

    pub fn get(&self, name: &str) -> Option<&Json<'a>> {
        self.position(name).map(|position| &self.members()[position].1)
    }

    /// Returns the member or item that an unescaped reference token names.
    pub fn child(&self, token: &str) -> Option<&Json<'a>> {
        self.get(token).or_else(|| self.items().get(pointer::index(token)?))
    }

    pub fn child_mut(&mut self, token: &str) -> Option<&mut Json<'a>> {
        let position = self.position(token);
        match self {
            Json::Object(members) => Some(&mut members[position?].1),
            Json::Array(items) => items.get_mut(pointer::index(token)?),
            Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => None,
        }
    }

    /// Returns the name of the value's type in JSON Schema.
    pub fn type_name(&self) -> &'static str {
        match self {
            Json::Null => "null",
            Json::Bool(_) => "boolean",
            Json::Number(_) => "number",
            Json::String(_) => "string",
            Json::Array(_) => "array",
            Json::Object(_) => "object",
        }
    }

    /// Compares in a total order in which numbers are equal regardless of their notation.
    pub fn compare(&self, other: &Json<'_>) -> Ordering {
        match (self, other) {
            (Json::Bool(one), Json::Bool(other)) => one.cmp(other),
            (Json::Number(one), Json::Number(other)) => Decimal::parse(one).compare(&Decimal::parse(other)),
            (Json::String(one), Json::String(other)) => order(one, other),
            (Json::Array(one), Json::Array(other)) => compare_lists(one, other, |one, other| one.compare(other)),
            (Json::Object(one), Json::Object(other)) => compare_lists(one, other, |one, other| {
                order(&one.0, &other.0).then_with(|| one.1.compare(&other.1))
            }),
            _ => self.type_name().cmp(other.type_name()),
        }
    }
}

/// Orders strings by length first, so that most comparisons do not read them.
fn order(one: &str, other: &str) -> Ordering {
    one.len().cmp(&other.len()).then_with(|| one.cmp(other))
}

fn compare_lists<A, B>(one: &[A], other: &[B], compare: impl Fn(&A, &B) -> Ordering) -> Ordering {
    one.len().cmp(&other.len()).then_with(|| {
        let mut orderings = one.iter().zip(other).map(|(one, other)| compare(one, other));
        orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
    })
}

/// Returns a string as JSON.
pub fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

impl Display for Json<'_> {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let comma = |position: usize| if position == 0 { "" } else { "," };
        match self {
            Json::Null => formatter.write_str("null"),
            Json::Bool(value) => value.fmt(formatter),
            Json::Number(text) => formatter.write_str(text),
            Json::String(text) => formatter.write_str(&quoted(text)),
            Json::Array(items) => {
                formatter.write_str("[")?;
                for (position, item) in items.iter().enumerate() {
                    write!(formatter, "{}{item}", comma(position))?;
                }
                formatter.write_str("]")
            }
            Json::Object(members) => {
                formatter.write_str("{")?;
                for (position, (name, value)) in members.iter().enumerate() {
                    write!(formatter, "{}{}:{value}", comma(position), quoted(name))?;
                }
                formatter.write_str("}")
            }
        }
    }
}
