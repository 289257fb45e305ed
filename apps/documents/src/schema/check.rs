//! Checks a new schema, and finds the parts of it that are not enforced.

use std::collections::BTreeSet;

use sdk::Refusal;

use super::keywords::{self, Form, Place};
use super::resources::{Resources, Target};
use super::{cycles, pattern};
use crate::json::{Json, pointer, quoted};

const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];
/// The maximum number of places that one warning lists.
const LISTED_MAX: usize = 10;

/// Returns the warnings about a schema. Refuses a schema that is invalid, or that refers to another document.
pub fn check(schema: &Json<'_>) -> Result<Vec<String>, Refusal> {
    let resources = Resources::of(schema);
    let mut checker = Checker {
        pending: vec![(resources.root(), String::new())],
        resources,
        referenced: Vec::new(),
        findings: Findings::default(),
    };
    let mut visited = BTreeSet::new();
    // A reference can point into an unknown keyword. Targets come last, so other subschemas are reported at their location.
    while let Some((target, location)) = checker.pending.pop().or_else(|| checker.referenced.pop()) {
        if visited.insert(std::ptr::from_ref(target.schema).addr()) {
            checker.check_schema(target, &location).map_err(|why| {
                let at = if location.is_empty() {
                    String::new()
                } else {
                    format!(" at {}", quoted(&location))
                };
                Refusal::coded("invalid_schema", format!("the schema is invalid{at}: {why}"))
            })?;
        }
    }
    if let Some(reference) = cycles::find(&checker.resources) {
        let why = format!(
            "the schema is invalid: the reference {} is part of a cycle that never descends into the document: \
             remove it, or move it under a keyword such as properties or items",
            quoted(reference)
        );
        return Err(Refusal::coded("invalid_schema", why));
    }
    Ok(checker.findings.into_warnings())
}

struct Checker<'s> {
    resources: Resources<'s>,
    /// The subschemas that remain to be checked, each with its location.
    pending: Vec<(Target<'s>, String)>,
    referenced: Vec<(Target<'s>, String)>,
    findings: Findings,
}

/// The locations of keywords that have no effect, or not the effect that the author may expect.
#[derive(Default)]
struct Findings {
    formats: Vec<String>,
    contents: Vec<String>,
    unknown: Vec<String>,
    drafts: Vec<String>,
}

impl<'s> Checker<'s> {
    fn check_schema(&mut self, Target { schema, resource }: Target<'s>, location: &str) -> Result<(), String> {
        if !matches!(schema, Json::Bool(_) | Json::Object(_)) {
            return Err("a schema must be an object or a boolean".into());
        }
        let resource = self.resources.rooted_at(schema).unwrap_or(resource);
        for (keyword, value) in schema.members() {
            let within = pointer::join(location, keyword);
            self.findings.note(keyword, value, &within)?;
            let Some(form) = keywords::form(keyword) else { continue };
            if keyword == "items" && matches!(value, Json::Array(_)) {
                return Err("items must be a schema: since draft 2020-12, prefixItems describes a tuple".into());
            }
            if let Some(expected) = mismatch(form, value) {
                return Err(format!("{keyword} must be {expected}"));
            }
            let text = value.as_str().unwrap_or_default();
            if form == Form::Pattern {
                check_pattern(text)?;
            } else if keyword == "patternProperties" {
                value
                    .members()
                    .iter()
                    .try_for_each(|(pattern, _)| check_pattern(pattern))?;
            } else if form == Form::Reference {
                self.check_reference(resource, text)?;
            }
            keywords::visit_subschemas(form, value, &mut |place, schema| {
                let location = match place {
                    Place::Whole => within.clone(),
                    Place::Item(position) => pointer::join(&within, &position.to_string()),
                    Place::Member(name) => pointer::join(&within, name),
                };
                self.pending.push((Target { schema, resource }, location));
            });
        }
        Ok(())
    }

    fn check_reference(&mut self, resource: usize, reference: &str) -> Result<(), String> {
        let Some(target) = self.resources.resolve(resource, reference) else {
            return Err(format!(
                "the reference {} does not resolve within the schema, and remote references are never fetched: \
                 include its target under $defs",
                quoted(reference)
            ));
        };
        if !self.resources.is_metaschema(target.resource) {
            self.referenced.push((target, reference.to_owned()));
        }
        Ok(())
    }
}

fn check_pattern(text: &str) -> Result<(), String> {
    let invalid = |why| format!("{} is not an ECMA-262 regular expression: {why}", quoted(text));
    pattern::compile(text).map(drop).map_err(invalid)
}

/// Describes the expected form if `value` does not have it.
fn mismatch(form: Form, value: &Json<'_>) -> Option<&'static str> {
    let (is_array, is_object) = (matches!(value, Json::Array(_)), matches!(value, Json::Object(_)));
    let are_strings = |value: &Json<'_>| value.items().iter().all(|name| name.as_str().is_some());
    let are_names = |value: &Json<'_>| matches!(value, Json::Array(_)) && are_strings(value);
    let is_type = |value: &Json<'_>| value.as_str().is_some_and(|name| TYPES.contains(&name));
    let (number, mut members) = (value.as_number(), value.members().iter());
    let (is_valid, expected) = match form {
        Form::Schema | Form::Any => return None,
        Form::SchemaArray => (!value.items().is_empty(), "a non-empty array of schemas"),
        Form::SchemaObject => (is_object, "an object whose values are schemas"),
        Form::Dependencies => (
            is_object && members.all(|(_, member)| are_strings(member)),
            "an object whose values are schemas or arrays of strings",
        ),
        Form::Names => (are_names(value), "an array of strings"),
        Form::NamesObject => (
            is_object && members.all(|(_, member)| are_names(member)),
            "an object whose values are arrays of strings",
        ),
        Form::Types => (
            is_type(value) || (is_array && value.items().iter().all(is_type)),
            "null, boolean, integer, number, string, array or object, or an array of these names",
        ),
        Form::Count => (
            number.is_some_and(|number| number.is_integer() && number.sign().is_ge()),
            "a non-negative integer",
        ),
        Form::Number => (number.is_some(), "a number"),
        Form::PositiveNumber => (number.is_some_and(|number| number.sign().is_gt()), "a positive number"),
        Form::Boolean => (matches!(value, Json::Bool(_)), "a boolean"),
        Form::Array => (is_array, "an array"),
        Form::Pattern | Form::Reference => (value.as_str().is_some(), "a string"),
    };
    (!is_valid).then_some(expected)
}

impl Findings {
    /// Records a keyword that needs a warning. Fails for a custom metaschema, which could change the meaning of any keyword.
    fn note(&mut self, keyword: &str, value: &Json<'_>, location: &str) -> Result<(), String> {
        let text = value.as_str().unwrap_or_default();
        let list = match keyword {
            "format" => &mut self.formats,
            "contentEncoding" | "contentMediaType" | "contentSchema" => &mut self.contents,
            "$schema" if !text.contains("://json-schema.org/") => {
                return Err(format!(
                    "$schema names the metaschema {value}, but remote references are never fetched: remove $schema"
                ));
            }
            "$schema" if !text.contains("/2020-12/") => &mut self.drafts,
            _ if keywords::form(keyword).is_none() && !keyword.starts_with("x-") => &mut self.unknown,
            _ => return Ok(()),
        };
        list.push(location.to_owned());
        Ok(())
    }

    fn into_warnings(self) -> Vec<String> {
        let all = [
            (
                "format is an annotation, so values are not checked against it",
                self.formats,
            ),
            (
                "the content keywords are annotations, so strings are not decoded or checked",
                self.contents,
            ),
            ("unknown keywords are ignored", self.unknown),
            (
                "the schema names another draft, but is evaluated as draft 2020-12",
                self.drafts,
            ),
        ];
        let found = all.into_iter().filter(|(_, locations)| !locations.is_empty());
        let describe = |(warning, mut locations): (&str, Vec<String>)| {
            if locations.len() > LISTED_MAX {
                locations.truncate(LISTED_MAX);
                locations.push("…".into());
            }
            format!("{warning} ({})", locations.join(", "))
        };
        found.map(describe).collect()
    }
}
