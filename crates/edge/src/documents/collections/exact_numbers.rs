//! Preserves the numbers of a schema that a [`Value`] would round.
//!
//! Rules pass through `Value` in manifests, responses and migrations. The text of such a number is therefore stored as a
//! string in the schema itself, where the module finds it (`apps/documents/src/schema/mod.rs`).

use client::wire::CollectionRules;
use machine::FieldValue;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::tables::members;

/// The keyword that maps the JSON pointer of each rounded number to its text.
const KEYWORD: &str = "x-exact-numbers";
/// The maximum number of significant digits of a rounded number.
const ROUNDED_DIGITS_MAX: usize = 17;
/// The number of successive roundings that are recognized. Parsing is not exact, so each one can change the last digit.
const ROUNDINGS_MAX: usize = 64;

/// Returns `rules`, which were parsed from `body`, with the text of the rounded numbers in their schema.
pub(super) fn preserve(mut rules: CollectionRules, body: &[u8]) -> CollectionRules {
    #[derive(Deserialize)]
    struct Body<'a> {
        #[serde(borrow)]
        schema: &'a RawValue,
    }
    if let (Some(Value::Object(schema)), Ok(body)) = (&mut rules.schema, serde_json::from_slice::<Body<'_>>(body)) {
        let earlier = schema.remove(KEYWORD).unwrap_or_default();
        let mut exact = Map::new();
        visit_numbers(body.schema, "", &mut |pointer, number| {
            // A client that has read the rules sends the rounded number back, together with the keyword.
            let recorded = earlier[pointer].as_str().filter(|exact| is_rounding_of(exact, number));
            let is_needed = !survives_rounding(number) || looks_rounded(&reprint(number));
            if let Some(text) = recorded.or(is_needed.then_some(number)) {
                exact.insert(pointer.to_owned(), text.into());
            }
        });
        if !exact.is_empty() {
            schema.insert(KEYWORD.to_owned(), exact.into());
        }
    }
    rules
}

/// Calls `visit` with the pointer and the text of each number. Parsing the rules has already limited the depth.
fn visit_numbers(value: &RawValue, pointer: &str, visit: &mut dyn FnMut(&str, &str)) {
    let children = match value.get().as_bytes().first() {
        Some(b'-' | b'0'..=b'9') => return visit(pointer, value.get()),
        Some(b'{') => members::of(value).unwrap_or_default(),
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(value.get()).unwrap_or_default();
            (0..).map(|position: usize| position.to_string()).zip(items).collect()
        }
        Some(_) | None => return,
    };
    for (token, child) in children {
        let token = token.replace('~', "~0").replace('/', "~1");
        visit_numbers(child, &format!("{pointer}/{token}"), visit);
    }
}

/// Returns whether a number keeps its value, however often it is parsed and printed.
fn survives_rounding(number: &str) -> bool {
    let canonical = |text: &str| FieldValue::new(text.as_bytes()).canonical();
    let printed = reprint(number);
    canonical(&printed) == canonical(number) && reprint(&printed) == printed
}

fn reprint(number: &str) -> String {
    json::parse(number).unwrap_or_default().to_string()
}

fn significant_digits(number: &str) -> usize {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').len()
}

/// Returns whether the module would assume that release 0.2.0 has rounded this number, unless the schema has the keyword.
/// This must match `apps/documents/src/schema/rounded.rs`.
fn looks_rounded(printed: &str) -> bool {
    let is_large = printed.parse::<f64>().is_ok_and(|number| number.abs() >= 9e15);
    printed.contains(['.', 'e', 'E']) && (is_large || significant_digits(printed) >= 15)
}

/// Returns whether `number` is a result of parsing and printing `exact`, in any notation.
fn is_rounding_of(exact: &str, number: &str) -> bool {
    let value = number.parse::<f64>().ok();
    let roundings = std::iter::successors(Some(reprint(exact)), |rounded| Some(reprint(rounded)));
    let mut values = roundings.take(ROUNDINGS_MAX).map(|rounded| rounded.parse::<f64>().ok());
    significant_digits(number) <= ROUNDED_DIGITS_MAX && value.is_some() && values.any(|rounded| rounded == value)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn stored(schema: &str) -> Value {
        let body = format!(r#"{{"schema":{schema}}}"#);
        preserve(serde_json::from_str(&body).unwrap(), body.as_bytes())
            .schema
            .unwrap()
    }

    #[test]
    fn only_rounded_numbers_are_recorded() {
        let mut schema = stored(r#"{"minimum":0.10,"maximum":18446744073709551615,"a/b":[1e2,18446744073709551617]}"#);
        assert_eq!(schema[KEYWORD], json!({"/a~1b/1": "18446744073709551617"}));
        assert_eq!(stored(&schema.to_string())[KEYWORD], schema[KEYWORD]);
        schema["a/b"][1] = json!(5);
        assert_eq!(stored(&schema.to_string()).get(KEYWORD), None);
    }

    #[test]
    fn edited_number_replaces_recorded_text() {
        let exact = "100000000000000000001";
        let recorded = |number: &str| {
            let schema = format!(r#"{{"maximum":{number},"{KEYWORD}":{{"/maximum":"{exact}"}}}}"#);
            stored(&schema)[KEYWORD]["/maximum"].clone()
        };
        assert_eq!(recorded(&reprint(exact)), exact);
        assert_eq!(recorded("100000000000001000000"), "100000000000001000000");
    }

    #[test]
    fn number_that_looks_rounded_is_recorded() {
        assert_eq!(stored(r#"{"maximum":1e20}"#)[KEYWORD], json!({"/maximum": "1e20"}));
    }
}
