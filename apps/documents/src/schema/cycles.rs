//! Cycles of references that do not descend into the value. JSON Schema does not define their result.

use std::collections::BTreeMap;

use super::keywords;
use super::resources::{Resources, Target};

enum Step<'s> {
    /// Visits a subschema. The string is the last reference that was followed to reach it.
    Enter(Target<'s>, &'s str),
    /// Ends the visit of the subschema at this address.
    Leave(usize),
}

/// Returns a reference that is part of a cycle. Ignores a `$dynamicRef` whose target depends on the dynamic scope.
pub fn find<'s>(resources: &Resources<'s>) -> Option<&'s str> {
    // The subschemas that apply to another value than their parent does. Each one starts a depth-first search.
    let mut starts = vec![resources.root()];
    let mut steps = Vec::new();
    // For each visited subschema, whether it is on the current path.
    let mut visited = BTreeMap::new();
    loop {
        let (Target { schema, resource }, last) = match steps.pop() {
            Some(Step::Enter(target, last)) => (target, last),
            Some(Step::Leave(address)) => {
                visited.insert(address, false);
                continue;
            }
            None => (starts.pop()?, ""),
        };
        let address = std::ptr::from_ref(schema).addr();
        match visited.get(&address) {
            Some(true) => return Some(last),
            Some(false) => continue,
            None => {}
        }
        visited.insert(address, true);
        steps.push(Step::Leave(address));
        let resource = resources.rooted_at(schema).unwrap_or(resource);
        for (keyword, value) in schema.members() {
            let is_in_place = match &**keyword {
                "$ref" | "$dynamicRef" => {
                    let reference = value.as_str().unwrap_or_default();
                    if let Some(target) = resources.resolve(resource, reference)
                        && !resources.is_metaschema(target.resource)
                        && (keyword == "$ref" || target.schema.get("$dynamicAnchor").is_none())
                    {
                        steps.push(Step::Enter(target, reference));
                    }
                    continue;
                }
                "$defs" | "definitions" | "contentSchema" => continue,
                "then" | "else" if schema.get("if").is_none() => continue,
                "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" | "dependentSchemas" | "dependencies" => {
                    true
                }
                _ => false,
            };
            let Some(form) = keywords::form(keyword) else { continue };
            keywords::visit_subschemas(form, value, &mut |_, schema| {
                let target = Target { schema, resource };
                if is_in_place {
                    steps.push(Step::Enter(target, last));
                } else {
                    starts.push(target);
                }
            });
        }
    }
}
