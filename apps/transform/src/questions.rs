//! Builtins that inspect a value, such as `length`, `has`, `contains` and `indices`, with the same results and errors as in jq.

use jaq_core::{Error, ValR, ValT};
use jaq_json::Val;
use jaq_std::ValT as _;

use crate::value::{Value, place};

fn count(count: usize) -> Value {
    Value::from(count)
}

fn refused(what: std::fmt::Arguments<'_>) -> Error<Value> {
    Error::str(what)
}

/// Returns the number of characters, elements or fields, or the absolute value of a number.
pub(crate) fn length(value: Value) -> ValR<Value> {
    match &value.0 {
        Val::Null => Ok(count(0)),
        Val::Num(_) if value < Value::from(0_isize) => -value,
        Val::Num(_) => Ok(value),
        Val::TStr(text) => Ok(count(String::from_utf8_lossy(text).chars().count())),
        Val::Arr(elements) => Ok(count(elements.len())),
        Val::Obj(fields) => Ok(count(fields.len())),
        Val::Bool(_) | Val::BStr(_) => Err(refused(format_args!("{value} has no length"))),
    }
}

/// Parses a string that contains exactly one JSON document.
pub(crate) fn from_json(value: &Value) -> ValR<Value> {
    let text = value.try_as_utf8_bytes()?;
    jaq_json::read::parse_single(text)
        .map(Value)
        .map_err(|error| refused(format_args!("cannot parse {value} as JSON: {error}")))
}

/// Returns whether an object has the field `key`, or an array has the index `key`.
pub(crate) fn has(value: Value, key: Value) -> ValR<Value> {
    match (&value.0, &key.0) {
        (Val::Obj(fields), name @ Val::TStr(_)) => Ok(Value::from(fields.contains_key(name))),
        (Val::Arr(elements), number @ Val::Num(_)) => {
            // Negative indexes do not count from the end in `has`.
            let at = place(number, 0);
            Ok(Value::from(at.is_some_and(|at| at < elements.len())))
        }
        _ => Err(refused(format_args!("cannot check whether {value} has {key} as a key"))),
    }
}

/// Returns whether `value` recursively contains `part`, which must have the same type.
pub(crate) fn contains(value: Value, part: Value) -> ValR<Value> {
    let same_kind = match (&value.0, &part.0) {
        (Val::Bool(one), Val::Bool(other)) => one == other,
        (one, other) => std::mem::discriminant(one) == std::mem::discriminant(other),
    };
    if !same_kind {
        return Err(refused(format_args!(
            "{value} and {part} cannot have their containment checked"
        )));
    }
    Ok(Value::from(holds(&value.0, &part.0)))
}

fn holds(value: &Val, part: &Val) -> bool {
    match (value, part) {
        (Val::Obj(fields), Val::Obj(parts)) => {
            let holds_part = |(name, part): (&Val, &Val)| fields.get(name).is_some_and(|value| holds(value, part));
            parts.iter().all(holds_part)
        }
        (Val::Arr(elements), Val::Arr(parts)) => parts
            .iter()
            .all(|part| elements.iter().any(|element| holds(element, part))),
        (Val::TStr(text), Val::TStr(part)) => {
            part.is_empty() || text.windows(part.len()).any(|within| within == &part[..])
        }
        (value, part) => value == part,
    }
}

/// Returns the positions of a substring in a string, or of a subarray or element in an array. Positions are counted in characters or elements.
pub(crate) fn indices(value: Value, wanted: Value) -> ValR<Value> {
    match (&value.0, &wanted.0) {
        (Val::TStr(text), Val::TStr(part)) => {
            let text = String::from_utf8_lossy(text);
            let part = String::from_utf8_lossy(part);
            let found = text
                .char_indices()
                .enumerate()
                .filter(|(_, (at, _))| !part.is_empty() && text[*at..].starts_with(&*part));
            Ok(found.map(|(number, _)| count(number)).collect())
        }
        (Val::Arr(elements), Val::Arr(part)) => {
            let found = elements.windows(part.len().max(1)).enumerate();
            let found = found.filter(|(_, within)| !part.is_empty() && *within == &part[..]);
            Ok(found.map(|(number, _)| count(number)).collect())
        }
        (Val::Arr(elements), _) => {
            let found = elements.iter().enumerate().filter(|(_, element)| **element == wanted.0);
            Ok(found.map(|(number, _)| count(number)).collect())
        }
        _ => value.index(&wanted),
    }
}

/// Returns the index of an element in a sorted array. If it is absent, returns -1 minus its insertion point.
pub(crate) fn bsearch(value: &Value, wanted: &Value) -> ValR<Value> {
    let Val::Arr(elements) = &value.0 else {
        return Err(refused(format_args!("{value} cannot be searched from")));
    };
    let at = match elements.binary_search(&wanted.0) {
        Ok(at) => isize::try_from(at).unwrap_or(isize::MAX),
        Err(at) => -1 - isize::try_from(at).unwrap_or(isize::MAX - 1),
    };
    Ok(Value::from(at))
}
