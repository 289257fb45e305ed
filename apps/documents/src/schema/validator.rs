//! The evaluation of a schema: its scopes and references, and the keywords that apply subschemas to the same value.
//!
//! The host charges call depth by the size of each function. `#[inline(never)]` keeps the functions that recurse small,
//! so that a recursive schema can validate the deepest documents.

use std::collections::BTreeMap;

use regress::Regex;

use super::resources::{Resources, Target};
use super::violation::{AMBIGUOUS, Checked, FORBIDDEN, Violation, require, violated};
use super::{EXACT_NUMBERS, assertions, pattern};
use crate::json::Json;

/// The longest chain of references that is followed for one value. This limit breaks the cycles that
/// [`super::check()`] has not rejected.
const REFERENCES_MAX: usize = 32;

/// Validates any number of documents against one schema.
pub struct Validator<'s> {
    resources: Resources<'s>,
    /// Whether the schema can contain numbers that release 0.2.0 has rounded.
    may_be_rounded: bool,
    /// The dynamic scope: the resources that evaluation has entered, outermost first.
    scope: Vec<usize>,
    /// The targets of `$ref`, by resource and address of the reference.
    targets: BTreeMap<(usize, usize), Option<Target<'s>>>,
    /// The compiled patterns, by address. An invalid one is `None`.
    patterns: BTreeMap<usize, Option<Regex>>,
}

/// A value under validation.
pub(super) struct Instance<'i, 'd> {
    pub value: &'i Json<'d>,
    /// For each member or item, whether a subschema has evaluated it. It is empty unless `unevaluatedProperties` or
    /// `unevaluatedItems` depends on it.
    evaluated: &'i mut [bool],
    /// The number of references that were followed for this value.
    references: usize,
}

impl<'i, 'd> Instance<'i, 'd> {
    pub fn new(value: &'i Json<'d>) -> Instance<'i, 'd> {
        Instance {
            value,
            evaluated: &mut [],
            references: 0,
        }
    }

    pub fn mark_evaluated(&mut self, position: usize) {
        if let Some(is_evaluated) = self.evaluated.get_mut(position) {
            *is_evaluated = true;
        }
    }

    fn tracking<'t>(&'t self, evaluated: &'t mut [bool]) -> Instance<'t, 'd> {
        Instance {
            value: self.value,
            evaluated,
            references: self.references,
        }
    }
}

impl<'s> Validator<'s> {
    pub fn new(schema: &'s Json<'s>) -> Validator<'s> {
        Validator {
            resources: Resources::of_stored(schema),
            may_be_rounded: schema.get(EXACT_NUMBERS).is_none(),
            scope: vec![0],
            targets: BTreeMap::new(),
            patterns: BTreeMap::new(),
        }
    }

    /// Validates the text of a document.
    ///
    /// # Errors
    /// Returns a human-readable description of the first violation.
    pub fn validate(&mut self, document: &str) -> Result<(), String> {
        let document = Json::parse(document).map_err(|why| format!("the document cannot be validated: {why}"))?;
        let checked = self.check(self.resources.root().schema, &mut Instance::new(&document));
        checked.map_err(|violation| violation.message())
    }

    pub(super) fn check(&mut self, schema: &'s Json<'s>, instance: &mut Instance<'_, '_>) -> Checked<'s> {
        match self.resources.rooted_at(schema) {
            Some(resource) => self.check_in(Target { schema, resource }, instance),
            None => self.check_schema(schema, instance),
        }
    }

    fn check_in(&mut self, target: Target<'s>, instance: &mut Instance<'_, '_>) -> Checked<'s> {
        self.scope.push(target.resource);
        let checked = self.check_schema(target.schema, instance);
        self.scope.pop();
        checked
    }

    fn check_schema(&mut self, schema: &'s Json<'s>, instance: &mut Instance<'_, '_>) -> Checked<'s> {
        require(!matches!(schema, Json::Bool(false)), FORBIDDEN, schema)?;
        let value = instance.value;
        if let Some(types) = schema.get("type") {
            require(assertions::has_type(types, value), "type", types)?;
        }
        let rest = match value {
            Json::Object(_) => schema.get("unevaluatedProperties"),
            Json::Array(_) => schema.get("unevaluatedItems"),
            Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => None,
        };
        match rest {
            Some(rest) => self.check_unevaluated(schema, rest, instance),
            None => self.check_keywords(schema, instance),
        }
    }

    /// Checks a schema that applies `rest` to the members or items that its other keywords have not evaluated.
    #[inline(never)]
    fn check_unevaluated(
        &mut self,
        schema: &'s Json<'s>,
        rest: &'s Json<'s>,
        instance: &mut Instance<'_, '_>,
    ) -> Checked<'s> {
        let count = instance.value.members().len() + instance.value.items().len();
        // `rest` depends on what this schema has evaluated, but not on what its siblings have.
        let mut evaluated = vec![false; count];
        self.check_keywords(schema, &mut instance.tracking(&mut evaluated))?;
        for position in (0..count).filter(|position| !evaluated[*position]) {
            self.check_child(rest, instance, position)?;
        }
        instance.evaluated.fill(true);
        Ok(())
    }

    fn check_keywords(&mut self, schema: &'s Json<'s>, instance: &mut Instance<'_, '_>) -> Checked<'s> {
        let value = instance.value;
        for (keyword, argument) in schema.members() {
            match (&**keyword, value) {
                ("type" | "title" | "description", _) => {}
                ("$ref" | "$dynamicRef", _) => self.check_reference(keyword, argument, instance)?,
                ("allOf", _) => argument
                    .items()
                    .iter()
                    .try_for_each(|part| self.check(part, instance))?,
                ("anyOf" | "oneOf", _) => self.check_alternatives(keyword, argument, instance)?,
                ("not", _) => {
                    let is_match = self.check(argument, &mut instance.tracking(&mut [])).is_ok();
                    require(!is_match, keyword, argument)?;
                }
                ("if", _) => {
                    let is_match = self.attempt(argument, instance).is_ok();
                    if let Some(branch) = schema.get(if is_match { "then" } else { "else" }) {
                        self.check(branch, instance)?;
                    }
                }
                ("dependentSchemas" | "dependentRequired" | "dependencies", _) => {
                    for (_, dependent) in argument.members().iter().filter(|(name, _)| value.get(name).is_some()) {
                        assertions::check_required(dependent, value)?;
                        self.check(dependent, instance)?;
                    }
                }
                ("pattern", Json::String(text)) => {
                    let is_match = argument.as_str().is_none_or(|pattern| self.is_match(pattern, text));
                    require(is_match, keyword, argument)?;
                }
                ("properties" | "patternProperties" | "additionalProperties" | "propertyNames", Json::Object(_))
                | ("prefixItems" | "items" | "contains", Json::Array(_)) => {
                    self.check_children(schema, (keyword, argument), instance)?;
                }
                _ => assertions::check(keyword, argument, value, self.may_be_rounded)?,
            }
        }
        Ok(())
    }

    /// Applies a subschema that is allowed to fail, in which case it has evaluated nothing.
    fn attempt(&mut self, schema: &'s Json<'s>, instance: &mut Instance<'_, '_>) -> Checked<'s> {
        let mut evaluated = instance.evaluated.to_vec();
        self.check(schema, &mut instance.tracking(&mut evaluated))?;
        instance.evaluated.copy_from_slice(&evaluated);
        Ok(())
    }

    #[inline(never)]
    fn check_reference(
        &mut self,
        keyword: &'s str,
        argument: &'s Json<'s>,
        instance: &mut Instance<'_, '_>,
    ) -> Checked<'s> {
        let target = if keyword == "$ref" {
            self.resolve(argument)
        } else {
            let reference = argument.as_str();
            reference.and_then(|reference| self.resources.resolve_dynamic(&self.scope, reference))
        };
        let target = target.filter(|_| instance.references < REFERENCES_MAX);
        let target = target.ok_or_else(|| violated(keyword, argument))?;
        instance.references += 1;
        let checked = self.check_in(target, instance);
        instance.references -= 1;
        checked
    }

    #[inline(never)]
    fn resolve(&mut self, reference: &'s Json<'s>) -> Option<Target<'s>> {
        let (from, reference) = (*self.scope.last()?, reference.as_str()?);
        let cached = self.targets.entry((from, reference.as_ptr().addr()));
        *cached.or_insert_with(|| self.resources.resolve(from, reference))
    }

    #[inline(never)]
    fn check_alternatives(
        &mut self,
        keyword: &'s str,
        argument: &'s Json<'s>,
        instance: &mut Instance<'_, '_>,
    ) -> Checked<'s> {
        let (mut is_match, mut failures) = (false, Vec::new());
        for alternative in argument.items() {
            match self.attempt(alternative, instance) {
                Ok(()) if keyword == "anyOf" && instance.evaluated.is_empty() => return Ok(()),
                Ok(()) if keyword == "oneOf" && is_match => return Err(violated(AMBIGUOUS, argument)),
                Ok(()) => is_match = true,
                Err(violation) => failures.push((alternative, violation)),
            }
        }
        if is_match {
            return Ok(());
        }
        Err(self
            .most_relevant(failures, instance.value)
            .unwrap_or_else(|| violated(keyword, argument)))
    }

    /// Returns the violation of the only alternative that has the value's type and tag.
    #[inline(never)]
    fn most_relevant(
        &mut self,
        mut failures: Vec<(&'s Json<'s>, Box<Violation<'s>>)>,
        value: &Json<'_>,
    ) -> Option<Box<Violation<'s>>> {
        failures.retain(|(alternative, _)| self.is_intended(alternative, value));
        failures
            .pop()
            .filter(|_| failures.is_empty())
            .map(|(_, violation)| violation)
    }

    fn is_intended(&mut self, alternative: &'s Json<'s>, value: &Json<'_>) -> bool {
        let target = alternative.get("$ref").and_then(|reference| self.resolve(reference));
        let schema = target.map_or(alternative, |target| target.schema);
        let mut properties = schema.get("properties").map_or(&[][..], Json::members).iter();
        let has_tag = properties.all(|(name, property)| {
            let tags = property.get("const").zip(value.get(name));
            tags.is_none_or(|(expected, actual)| expected.compare(actual).is_eq())
        });
        has_tag
            && schema
                .get("type")
                .is_none_or(|types| assertions::has_type(types, value))
    }

    #[inline(never)]
    pub(super) fn is_match(&mut self, pattern: &'s str, text: &str) -> bool {
        let compiled = self.patterns.entry(pattern.as_ptr().addr());
        let compiled = compiled.or_insert_with(|| pattern::compile(pattern).ok());
        compiled.as_ref().is_some_and(|regex| regex.find(text).is_some())
    }
}
