//! The `filter` of a list or a count: conditions on the fields of a document.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use bytes::Bytes;
use machine::FieldValue;
use serde_json::value::RawValue;

use super::members;
use crate::codes::ApiError;
use crate::limits::FILTER_CONDITIONS_MAX;

const OPERATORS: &str = "$eq, $ne, $in, $nin, $gt, $gte, $lt, $lte, $prefix and $exists";

pub(crate) struct Filter {
    root: Condition,
    /// The JSON pointers of the fields that the filter names.
    pub fields: BTreeSet<String>,
}

enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Exists(String),
    /// One of the values at the pointer passes all of the tests. A missing field counts as `null`, as in an index.
    Field(String, Vec<Test>),
}

enum Test {
    /// The value's canonical form is one of these.
    In(BTreeSet<Vec<u8>>),
    Number(Vec<u8>, fn(Ordering) -> bool),
    Text(Vec<u8>, fn(Ordering) -> bool),
    Prefix(Vec<u8>),
}

impl Filter {
    pub fn parse(text: &[u8]) -> Result<Filter, ApiError> {
        let mut parser = Parser::default();
        let filter = serde_json::from_slice(text).map_err(|error| format!("it is not JSON: {error}"));
        match filter.and_then(|filter| parser.filter(filter)) {
            Ok(root) => Ok(Filter {
                root,
                fields: parser.fields,
            }),
            Err(why) => Err(ApiError::malformed(format!("invalid filter: {why}"))),
        }
    }

    pub fn matches(&self, document: &RawValue) -> bool {
        self.root.holds(value_of(document))
    }
}

fn value_of(json: &RawValue) -> FieldValue<'_> {
    FieldValue::new(json.get().as_bytes())
}

impl Condition {
    fn holds(&self, document: FieldValue<'_>) -> bool {
        match self {
            Condition::All(conditions) => conditions.iter().all(|condition| condition.holds(document)),
            Condition::Any(conditions) => conditions.iter().any(|condition| condition.holds(document)),
            Condition::Not(condition) => !condition.holds(document),
            Condition::Exists(pointer) => !document.select(pointer).is_empty(),
            Condition::Field(pointer, tests) => {
                let values = document.select(pointer);
                let missing = values.is_empty().then(|| FieldValue::new(b"null"));
                let mut values = values.into_iter().chain(missing);
                values.any(|value| tests.iter().all(|test| test.passes(value)))
            }
        }
    }

    fn negated(self) -> Condition {
        Condition::Not(Box::new(self))
    }
}

impl Test {
    fn passes(&self, value: FieldValue<'_>) -> bool {
        match self {
            Test::In(choices) => choices.contains(&value.canonical()),
            Test::Number(bound, is_met) => value.number_key().is_some_and(|key| is_met(key.cmp(bound))),
            Test::Text(bound, is_met) => value.as_string().is_some_and(|text| is_met(text[..].cmp(bound))),
            Test::Prefix(prefix) => value.as_string().is_some_and(|text| text.starts_with(prefix)),
        }
    }

    fn parse(operator: &str, argument: &RawValue) -> Result<Test, String> {
        let requires = |what: &str| format!("{operator} requires {what}");
        let (value, text) = (value_of(argument), value_of(argument).as_string());
        let is_met: fn(Ordering) -> bool = match operator {
            "$eq" | "$ne" => return Ok(Test::In([value.canonical()].into())),
            "$in" | "$nin" => {
                let choices = items(argument).ok_or_else(|| requires("an array"))?;
                return Ok(Test::In(
                    choices.iter().map(|choice| value_of(choice).canonical()).collect(),
                ));
            }
            "$prefix" => {
                return text
                    .map(|text| Test::Prefix(text.into()))
                    .ok_or_else(|| requires("a string"));
            }
            "$gt" => Ordering::is_gt,
            "$gte" => Ordering::is_ge,
            "$lt" => Ordering::is_lt,
            "$lte" => Ordering::is_le,
            _ => return Err(format!("{operator:?} is not an operator: a field accepts {OPERATORS}")),
        };
        let number = value.number_key().map(|key| Test::Number(key, is_met));
        let test = number.or_else(|| text.map(|text| Test::Text(text.into(), is_met)));
        test.ok_or_else(|| requires("a number or a string"))
    }
}

fn items(array: &RawValue) -> Option<Vec<&RawValue>> {
    serde_json::from_str(array.get()).ok()
}

#[derive(Default)]
struct Parser {
    conditions: usize,
    fields: BTreeSet<String>,
}

impl Parser {
    /// Counts a condition. The limit bounds the work for each document, and the depth of the recursion.
    fn count(&mut self) -> Result<(), String> {
        self.conditions += 1;
        if self.conditions > FILTER_CONDITIONS_MAX {
            return Err(format!(
                "it has more than {FILTER_CONDITIONS_MAX} conditions: use $in for a list of values"
            ));
        }
        Ok(())
    }

    fn filter(&mut self, filter: &RawValue) -> Result<Condition, String> {
        let members = members::of(filter).ok_or(r#"expected an object, such as {"year":{"$gte":1960}}"#)?;
        if members.is_empty() {
            self.count()?;
        }
        let conditions = members.into_iter().map(|(name, argument)| self.member(&name, argument));
        conditions.collect::<Result<_, _>>().map(Condition::All)
    }

    fn member(&mut self, name: &str, argument: &RawValue) -> Result<Condition, String> {
        if !name.starts_with('$') {
            return self.field(format!("/{}", name.strip_prefix('/').unwrap_or(name)), argument);
        }
        self.count()?;
        let combine = match name {
            "$not" => return self.filter(argument).map(Condition::negated),
            "$and" => Condition::All,
            "$or" => Condition::Any,
            _ => {
                return Err(format!(
                    "{name:?} is not $and, $or or $not: write \"/{name}\" for a field with that name"
                ));
            }
        };
        let filters = items(argument).ok_or_else(|| format!("{name} requires an array of filters"))?;
        let conditions = filters.into_iter().map(|filter| self.filter(filter));
        conditions.collect::<Result<_, _>>().map(combine)
    }

    fn field(&mut self, pointer: String, argument: &RawValue) -> Result<Condition, String> {
        let operators = members::of(argument).filter(|members| members.iter().any(|(name, _)| name.starts_with('$')));
        let (mut conditions, mut tests) = (Vec::new(), Vec::new());
        // Each wildcard can scan the whole document.
        let scans = pointer.split('/').filter(|token| *token == "*").count().max(1);
        for (operator, argument) in operators.unwrap_or_else(|| vec![("$eq".to_owned(), argument)]) {
            (0..scans).try_for_each(|_| self.count())?;
            match (operator.as_str(), argument.get()) {
                ("$exists", "true") => conditions.push(Condition::Exists(pointer.clone())),
                ("$exists", "false") => conditions.push(Condition::Exists(pointer.clone()).negated()),
                ("$exists", _) => return Err("$exists requires true or false".to_owned()),
                ("$ne" | "$nin", _) => {
                    let equal = Condition::Field(pointer.clone(), vec![Test::parse(&operator, argument)?]);
                    conditions.push(equal.negated());
                }
                _ => tests.push(Test::parse(&operator, argument)?),
            }
        }
        if !tests.is_empty() {
            conditions.push(Condition::Field(pointer.clone(), tests));
        }
        self.fields.insert(pointer);
        Ok(Condition::All(conditions))
    }
}

/// Returns a warning if none of the rows has `field` below the pointer `root`. Without rows, only a name with a dot is suspicious.
pub(crate) fn warn_if_unmatched(subject: &str, root: &str, field: &str, rows: &[(Bytes, Bytes)]) -> Option<String> {
    let name = field.strip_prefix('/').unwrap_or(field);
    let pointer = format!("{root}/{name}");
    if rows
        .iter()
        .any(|(_, row)| !FieldValue::new(row).select(&pointer).is_empty())
    {
        return None;
    }
    let nested = name
        .contains('.')
        .then(|| format!("a nested field is written with slashes: {:?}", name.replace('.', "/")));
    let finding = match rows.len() {
        0 => format!("whose dot is part of the name: {}", nested?),
        count => format!(
            "which matches no document ({count} searched): {}",
            nested.as_deref().unwrap_or("check its spelling")
        ),
    };
    Some(format!("{subject} names the field {name:?}, {finding}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_select_documents() {
        let document = r#"{"n":9007199254740993,"s":"D\u00fcne","tags":[1,9,"a"],"at":{"x":1,"y":null},"$or":1}"#;
        let document: &RawValue = serde_json::from_str(document).unwrap();
        for (filter, expected) in [
            ("{}", true),
            (r#"{"n":9007199254740993.0,"s":"Düne"}"#, true),
            (r#"{"n":9007199254740992}"#, false),
            (r#"{"n":{"$gt":9007199254740992,"$lt":1e16}}"#, true),
            (r#"{"n":{"$gt":"0"}}"#, false),
            (r#"{"s":{"$prefix":"Dü","$gte":"D","$lte":"E"}}"#, true),
            (r#"{"at":{"y":null,"x":1},"at/x":{"$in":[0,1]}}"#, true),
            (r#"{"tags":"a"}"#, false),
            (r#"{"tags/*":"a"}"#, true),
            (r#"{"tags/*":{"$gt":1,"$lt":9}}"#, false),
            (r#"{"tags/*":{"$nin":[9]}}"#, false),
            (r#"{"tags/*":1,"tags/*":2}"#, false),
            (
                r#"{"none":null,"at/y":{"$exists":true},"at/z":{"$exists":false,"$ne":1}}"#,
                true,
            ),
            (r#"{"$or":[{"n":0},{"$not":{"/$or":2}}]}"#, true),
            (r#"{"$and":[{"n":0},{}]}"#, false),
        ] {
            let parsed = Filter::parse(filter.as_bytes()).unwrap();
            assert_eq!(parsed.matches(document), expected, "{filter}");
        }
    }

    #[test]
    fn malformed_or_large_filters_are_rejected() {
        let nested = |depth: usize| format!(r#"{}{{"a":1}}{}"#, r#"{"$not":"#.repeat(depth), "}".repeat(depth));
        assert!(Filter::parse(nested(FILTER_CONDITIONS_MAX - 1).as_bytes()).is_ok());
        for filter in [
            "",
            "[]",
            r#"{"$nor":[]}"#,
            r#"{"$or":{}}"#,
            r#"{"a":{"$regex":"x"}}"#,
            r#"{"a":{"$gt":1,"b":2}}"#,
            r#"{"a":{"$gt":null}}"#,
            r#"{"a":{"$exists":1}}"#,
            &nested(FILTER_CONDITIONS_MAX),
            &nested(5000),
        ] {
            assert!(Filter::parse(filter.as_bytes()).is_err(), "{filter}");
        }
    }

    #[test]
    fn each_wildcard_counts_as_condition() {
        let parse = |wildcards: usize| Filter::parse(format!(r#"{{"a{}":1}}"#, "/*".repeat(wildcards)).as_bytes());
        assert!(parse(FILTER_CONDITIONS_MAX).is_ok());
        assert!(parse(FILTER_CONDITIONS_MAX + 1).is_err());
    }
}
