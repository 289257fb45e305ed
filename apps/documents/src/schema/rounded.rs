//! The numbers that release 0.2.0 rounded when it stored a schema.
//!
//! Their original text is lost, so an exact comparison would reject the very value that the author wrote. In a schema
//! without `x-exact-numbers`, such a number therefore matches every number that rounds to it.

use crate::json::Json;

/// Returns whether `value` satisfies an assertion because it equals a rounded number in the argument.
#[inline(never)]
pub fn satisfies(keyword: &str, argument: &Json<'_>, value: &Json<'_>) -> bool {
    match keyword {
        "const" | "minimum" | "maximum" => is_same(argument, value),
        "enum" => argument.items().iter().any(|choice| is_same(choice, value)),
        _ => false,
    }
}

fn is_same(stored: &Json<'_>, value: &Json<'_>) -> bool {
    match (stored, value) {
        (Json::Number(stored), Json::Number(value)) if looks_rounded(stored) => round(stored) == round(value),
        (Json::Array(stored), Json::Array(items)) => {
            stored.len() == items.len() && stored.iter().zip(items).all(|(stored, item)| is_same(stored, item))
        }
        (Json::Object(stored), Json::Object(members)) => {
            let mut pairs = stored.iter().zip(members);
            stored.len() == members.len() && pairs.all(|(one, other)| one.0 == other.0 && is_same(&one.1, &other.1))
        }
        _ => stored.compare(value).is_eq(),
    }
}

/// Parses a number as release 0.2.0 did.
fn round(number: &str) -> Option<f64> {
    serde_json::from_str(number).ok()
}

/// Returns whether a number is a floating-point value at the limit of its precision. A new schema with such a number
/// always has `x-exact-numbers` (`crates/edge/src/documents/collections/exact_numbers.rs`).
fn looks_rounded(number: &str) -> bool {
    if !number.contains(['.', 'e', 'E']) {
        return false;
    }
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    let digits = mantissa
        .trim_matches(['-', '.', '0'])
        .bytes()
        .filter(u8::is_ascii_digit);
    let is_long = digits.count() >= 15;
    round(number).is_some_and(|number| is_long || number.abs() >= 9e15)
}
