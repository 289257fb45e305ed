//! Fields that look renamed: an object loses one field and gains another of the same type.
//!
//! A Serde reader may accept the old name as an alias, and then rejects an object that has both names.

use std::collections::BTreeSet;

use super::{Alternative, Budget, Kind, NodeId, SCHEMA_STEPS_MAX, Schema};

/// An object, and the schema that it belongs to.
type Object<'s> = (&'s Schema, &'s Alternative);

/// Returns whether either version may have aliases. Otherwise, a removed field is unrelated to an added one.
pub(super) fn may_alias(old: &Schema, new: &Schema) -> bool {
    old.is_serde || new.is_serde
}

/// Returns the fields that only `object` declares, each with a bit set of its kinds other than null.
fn own_fields<'s>(
    (schema, object): Object<'s>,
    other: &Alternative,
    budget: &mut Budget,
) -> Option<Vec<(&'s str, u8)>> {
    let mut own = Vec::new();
    for (name, id) in &object.fields {
        let alternatives = &schema.nodes[*id].alternatives;
        budget.spend(1 + alternatives.len())?;
        if !other.fields.contains_key(name) {
            let kinds = alternatives.iter().filter(|it| it.kind != Kind::Null);
            own.push((name.as_str(), kinds.fold(0, |set, it| set | (1 << it.kind as u8))));
        }
    }
    Some(own)
}

/// Returns the old and the new name of each field that looks renamed to a name for which `is_added` is true.
pub(super) fn renames<'s>(
    old: Object<'s>,
    new: Object<'s>,
    is_added: &dyn Fn(&str) -> bool,
    budget: &mut Budget,
) -> Option<Vec<(&'s str, &'s str)>> {
    let (removed, mut added) = (own_fields(old, new.1, budget)?, own_fields(new, old.1, budget)?);
    added.retain(|(name, _)| is_added(name));
    budget.spend(1 + removed.len() * added.len())?;
    let pair = |(name, kinds)| Some((name, added.iter().find(|it| it.1 == kinds)?.0));
    Some(removed.into_iter().filter_map(pair).collect())
}

/// Returns the old and the new name of a field, at any depth, that looks renamed.
pub(crate) fn find_rename<'s>(old: &'s Schema, new: &'s Schema) -> Option<(&'s str, &'s str)> {
    if !may_alias(old, new) {
        return None;
    }
    let (mut budget, mut visited) = (Budget(SCHEMA_STEPS_MAX), BTreeSet::new());
    let mut pending: Vec<(NodeId, NodeId)> = vec![(old.root?, new.root?)];
    while let Some(ids) = pending.pop() {
        if !visited.insert(ids) {
            continue;
        }
        let (before, after) = (&old.nodes[ids.0], &new.nodes[ids.1]);
        budget.spend(before.alternatives.len() + after.alternatives.len())?;
        // The variants of a union differ from each other without any rename.
        let is_declared = |node: &super::Node, name| node.of_kind(Kind::Object).any(|it| it.fields.contains_key(name));
        for (one, other) in before.of_kind(Kind::Object).zip(after.of_kind(Kind::Object)) {
            let mut found = renames((old, one), (new, other), &|_| true, &mut budget)?.into_iter();
            if let Some(names) = found.find(|(from, to)| !is_declared(after, *from) && !is_declared(before, *to)) {
                return Some(names);
            }
            pending.extend(one.fields.iter().map(|(name, id)| (*id, other.member(name))));
            pending.push((one.rest, other.rest));
        }
    }
    None
}
