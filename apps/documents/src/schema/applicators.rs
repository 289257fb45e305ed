//! The keywords that apply subschemas to the members of an object or the items of an array.

use super::assertions::compare_count;
use super::validator::{Instance, Validator};
use super::violation::{Checked, require, violated};
use crate::json::Json;

impl<'s> Validator<'s> {
    /// Checks one such keyword of `schema`, against a value of the type to which it applies.
    #[inline(never)]
    pub(super) fn check_children(
        &mut self,
        schema: &'s Json<'s>,
        (keyword, argument): (&'s str, &'s Json<'s>),
        instance: &mut Instance<'_, '_>,
    ) -> Checked<'s> {
        let (members, items) = (instance.value.members(), instance.value.items());
        match keyword {
            "prefixItems" => {
                for (position, item) in argument.items().iter().enumerate().take(items.len()) {
                    self.check_child(item, instance, position)?;
                }
            }
            "items" => {
                for position in schema.get("prefixItems").map_or(0, |prefix| prefix.items().len())..items.len() {
                    self.check_child(argument, instance, position)?;
                }
            }
            "contains" => self.check_contains(schema, argument, instance)?,
            _ => {
                for (position, (name, _)) in members.iter().enumerate() {
                    self.check_member(schema, (keyword, argument), instance, (position, name))?;
                }
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn check_member(
        &mut self,
        schema: &'s Json<'s>,
        (keyword, argument): (&'s str, &'s Json<'s>),
        instance: &mut Instance<'_, '_>,
        (position, name): (usize, &str),
    ) -> Checked<'s> {
        match keyword {
            "properties" => argument
                .get(name)
                .map_or(Ok(()), |property| self.check_child(property, instance, position)),
            "patternProperties" => {
                for (pattern, property) in argument.members() {
                    if self.is_match(pattern, name) {
                        self.check_child(property, instance, position)?;
                    }
                }
                Ok(())
            }
            "additionalProperties" => {
                let mut patterns = schema.get("patternProperties").map_or(&[][..], Json::members).iter();
                let is_declared = schema
                    .get("properties")
                    .is_some_and(|properties| properties.get(name).is_some());
                if is_declared || patterns.any(|(pattern, _)| self.is_match(pattern, name)) {
                    return Ok(());
                }
                self.check_child(argument, instance, position)
            }
            _ => {
                let checked = self.check(argument, &mut Instance::new(&Json::String(name.into())));
                checked.map_err(|_| violated(keyword, argument).within(name))
            }
        }
    }

    #[inline(never)]
    fn check_contains(
        &mut self,
        schema: &'s Json<'s>,
        argument: &'s Json<'s>,
        instance: &mut Instance<'_, '_>,
    ) -> Checked<'s> {
        let mut count = 0;
        for (position, item) in instance.value.items().iter().enumerate() {
            if self.check(argument, &mut Instance::new(item)).is_ok() {
                instance.mark_evaluated(position);
                count += 1;
            }
        }
        if let Some(max) = schema.get("maxContains") {
            require(compare_count(count, max).is_le(), "maxContains", max)?;
        }
        match schema.get("minContains") {
            Some(min) => require(compare_count(count, min).is_ge(), "minContains", min),
            None => require(count > 0, "contains", argument),
        }
    }

    /// Applies a schema to the member or item at `position`, and marks it as evaluated.
    pub(super) fn check_child(
        &mut self,
        schema: &'s Json<'s>,
        parent: &mut Instance<'_, '_>,
        position: usize,
    ) -> Checked<'s> {
        parent.mark_evaluated(position);
        if let Some((name, member)) = parent.value.members().get(position) {
            let checked = self.check(schema, &mut Instance::new(member));
            checked.map_err(|violation| violation.within(name))
        } else {
            let checked = self.check(schema, &mut Instance::new(&parent.value.items()[position]));
            checked.map_err(|violation| violation.within(position))
        }
    }
}
