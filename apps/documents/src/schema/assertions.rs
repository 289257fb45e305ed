//! The keywords that apply no subschema.

use std::cmp::Ordering;

use super::rounded;
use super::violation::{Checked, require, violated};
use crate::json::{Decimal, Json};

/// Checks `keyword` if it is an assertion that applies to the value's type.
#[inline(never)]
pub fn check<'s>(keyword: &'s str, argument: &'s Json<'s>, value: &Json<'_>, may_be_rounded: bool) -> Checked<'s> {
    let bounded = |is_met: fn(Ordering) -> bool| {
        let numbers = value.as_number().zip(argument.as_number());
        numbers.is_none_or(|(number, bound)| is_met(number.compare(&bound)))
    };
    let is_valid = match (keyword, value) {
        ("const", _) => value.compare(argument).is_eq(),
        ("enum", _) => argument.items().iter().any(|choice| value.compare(choice).is_eq()),
        ("minimum", _) => bounded(Ordering::is_ge),
        ("maximum", _) => bounded(Ordering::is_le),
        ("exclusiveMinimum", _) => bounded(Ordering::is_gt),
        ("exclusiveMaximum", _) => bounded(Ordering::is_lt),
        ("multipleOf", Json::Number(number)) => {
            let divisor = argument.as_number();
            divisor.is_none_or(|divisor| Decimal::parse(number).is_multiple_of(&divisor))
        }
        ("minLength", Json::String(text)) => compare_count(text.chars().count(), argument).is_ge(),
        ("maxLength", Json::String(text)) => compare_count(text.chars().count(), argument).is_le(),
        ("minItems", Json::Array(items)) => compare_count(items.len(), argument).is_ge(),
        ("maxItems", Json::Array(items)) => compare_count(items.len(), argument).is_le(),
        ("uniqueItems", Json::Array(items)) => !matches!(argument, Json::Bool(true)) || are_distinct(items),
        ("minProperties", Json::Object(members)) => compare_count(members.len(), argument).is_ge(),
        ("maxProperties", Json::Object(members)) => compare_count(members.len(), argument).is_le(),
        ("required", Json::Object(_)) => return check_required(argument, value),
        _ => true,
    };
    let is_valid = is_valid || (may_be_rounded && rounded::satisfies(keyword, argument, value));
    require(is_valid, keyword, argument)
}

/// Checks that an object has every property in the array `names`.
#[inline(never)]
pub fn check_required<'s>(names: &'s Json<'s>, object: &Json<'_>) -> Checked<'s> {
    let mut required = names.items().iter().filter_map(Json::as_str);
    match required.find(|name| object.get(name).is_none()) {
        Some(missing) => Err(violated("required", names).within(missing)),
        None => Ok(()),
    }
}

/// Returns whether a value has the type, or one of the types, in a `type` keyword.
#[inline(never)]
pub fn has_type(types: &Json<'_>, value: &Json<'_>) -> bool {
    match types {
        // 1.0 also counts as an integer.
        Json::String(name) if name == "integer" => value.as_number().is_some_and(|number| number.is_integer()),
        Json::String(name) => name == value.type_name(),
        types => types.items().iter().any(|name| has_type(name, value)),
    }
}

/// Compares a count with a bound, which can have any notation. A bound that is not a number is always met.
pub fn compare_count(count: usize, bound: &Json<'_>) -> Ordering {
    let Json::Number(bound) = bound else {
        return Ordering::Equal;
    };
    match bound.parse::<usize>() {
        Ok(bound) => count.cmp(&bound),
        Err(_) => Decimal::parse(&count.to_string()).compare(&Decimal::parse(bound)),
    }
}

fn are_distinct(items: &[Json<'_>]) -> bool {
    let mut sorted: Vec<&Json<'_>> = items.iter().collect();
    sorted.sort_unstable_by(|one, other| one.compare(other));
    sorted.windows(2).all(|pair| pair[0].compare(pair[1]).is_ne())
}
