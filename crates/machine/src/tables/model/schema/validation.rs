//! Validation that reports only definite violations.

use super::numbers::Number;
use super::{ANY, Alternative, Budget, DOCUMENT_STEPS_MAX, Kind, NodeId, Schema, Violation, pointer_to, reason};
use crate::tables::model::json;
use crate::tables::model::remainders::equality::{DEPTH_MAX, Members, elements, members, name};

impl Schema {
    /// Returns a definite violation. `None` does not prove that the document is valid.
    pub(crate) fn violation(&self, document: &[u8]) -> Option<Violation> {
        // A schema cannot state whether an empty document is allowed.
        let document = Some(document.trim_ascii()).filter(|document| !document.is_empty())?;
        self.check(self.root?, document, 0, &mut Budget(DOCUMENT_STEPS_MAX))
    }

    pub(super) fn check(&self, id: NodeId, value: &[u8], depth: usize, budget: &mut Budget) -> Option<Violation> {
        let node = &self.nodes[id];
        if node.is_free_form || depth >= DEPTH_MAX {
            return None;
        }
        budget.spend(node.alternatives.len())?;
        budget.scan(value)?;
        let Some(kind) = Kind::of(value).filter(|kind| node.of_kind(*kind).next().is_some()) else {
            return Some(Violation::new(node.mismatch(Kind::of(value))));
        };
        let object = if kind == Kind::Object {
            members(value)?
        } else {
            Members::new()
        };
        let is_union = node.of_kind(kind).nth(1).is_some();
        let mut closest = None;
        for alternative in node.of_kind(kind) {
            let tag = is_union
                .then(|| self.check_tags(alternative, &object, depth, budget))
                .flatten();
            let has_tags = tag.is_none();
            let violation = tag.or_else(|| match kind {
                Kind::Object => self.check_object(alternative, &object, depth, budget),
                Kind::Array => self.check_array(alternative, value, depth, budget),
                _ => budget
                    .scan(value)
                    .and_then(|()| alternative.check_scalar(value))
                    .map(Violation::new),
            })?;
            budget.scan(&violation.pointer)?;
            let rank = (
                has_tags,
                violation.pointer.matches('/').count(),
                violation.reason != reason::MISSING,
            );
            if closest.as_ref().is_none_or(|(best, _)| rank > *best) {
                closest = Some((rank, violation));
            }
        }
        closest.map(|(_, violation)| violation)
    }

    /// Checks the constant fields that identify an alternative, so that the others are not scanned for each one.
    pub(super) fn check_tags(
        &self,
        object: &Alternative,
        members: &Members<'_>,
        depth: usize,
        budget: &mut Budget,
    ) -> Option<Violation> {
        for name in &object.required {
            budget.scan(name)?;
            let id = object.member(name);
            if self.nodes[id].constant().is_some()
                && let Some(value) = members.get(name.as_str())
                && let Some(violation) = self.check(id, value, depth + 1, budget)
            {
                return Some(violation.inside(name));
            }
        }
        None
    }

    pub(super) fn check_object(
        &self,
        object: &Alternative,
        members: &Members<'_>,
        depth: usize,
        budget: &mut Budget,
    ) -> Option<Violation> {
        for name in &object.required {
            budget.scan(name)?;
            if !members.contains_key(name.as_str()) {
                return Some(Violation::new(reason::MISSING).inside(name));
            }
        }
        for (name, value) in members {
            budget.scan(name.as_bytes())?;
            if object.names != ANY
                && self
                    .check(object.names, json::quoted(name).as_bytes(), 0, budget)
                    .is_some()
            {
                return Some(Violation::new(reason::FORBIDDEN).inside(name));
            }
            if let Some(violation) = self.check(object.member(name), value, depth + 1, budget) {
                return Some(violation.inside(name));
            }
        }
        None
    }

    fn check_array(&self, array: &Alternative, value: &[u8], depth: usize, budget: &mut Budget) -> Option<Violation> {
        budget.scan(value)?;
        let elements = elements(value)?;
        if !array.range.contains_length(|| elements.len()) {
            return Some(Violation::new(reason::LENGTH));
        }
        elements.iter().enumerate().find_map(|(position, element)| {
            let violation = self.check(array.element(position), element, depth + 1, budget)?;
            Some(violation.inside(&position.to_string()))
        })
    }
}

impl Alternative {
    /// Returns the reason for rejecting a scalar of this alternative's kind.
    pub(super) fn check_scalar(&self, value: &[u8]) -> Option<&'static str> {
        if let Some(values) = &self.values
            && !values.contains(&canonical(value)?)
        {
            return Some(reason::VALUE);
        }
        let is_in_range = if self.kind == Kind::Number {
            let number = Number::parse(value)?;
            if self.range.is_integer && !number.is_integer() {
                return Some(reason::TYPE);
            }
            self.range.contains(number)
        } else {
            let text = name(value)?;
            self.range.contains_length(|| text.chars().count())
        };
        (!is_in_range).then_some(self.kind.out_of_range())
    }
}

impl Violation {
    fn new(reason: &'static str) -> Violation {
        let pointer = String::new();
        Violation { pointer, reason }
    }

    fn inside(mut self, name: &str) -> Violation {
        self.pointer.insert_str(0, &pointer_to(name));
        self
    }
}

/// Returns a JSON text that is the same for all equal scalars.
pub(super) fn canonical(value: &[u8]) -> Option<String> {
    match Kind::of(value)? {
        Kind::Null | Kind::Boolean => String::from_utf8(value.to_vec()).ok(),
        Kind::Number => Some(Number::parse(value)?.to_string()),
        Kind::String => Some(json::quoted(&name(value)?)),
        Kind::Array | Kind::Object => None,
    }
}
