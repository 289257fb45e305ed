//! The effects of `oneOf`, which rejects a value that matches several alternatives.

use std::collections::BTreeSet;

use super::{Alternative, Budget, Node, NodeId, Schema};

/// Returns whether two nodes have the same constraints at every depth.
pub(super) fn is_same(
    (one, start): (&Schema, NodeId),
    (other, other_start): (&Schema, NodeId),
    budget: &mut Budget,
) -> Option<bool> {
    let (mut pending, mut visited) = (vec![(start, other_start)], BTreeSet::new());
    while let Some(ids) = pending.pop() {
        if !visited.insert(ids) {
            continue;
        }
        let (left, right) = (&one.nodes[ids.0], &other.nodes[ids.1]);
        budget.spend(1 + left.branches.len())?;
        if left.branches != right.branches || left.alternatives.len() != right.alternatives.len() {
            return Some(false);
        }
        for (left, right) in left.alternatives.iter().zip(&right.alternatives) {
            budget.spend(1 + left.prefix.len())?;
            for text in left.values.iter().flatten().chain(left.fields.keys()) {
                budget.scan(text)?;
            }
            for (keyword, value) in &left.undecidable {
                budget.scan(keyword).and(budget.scan(value))?;
            }
            let is_same = (left.kind, left.is_map, &left.range) == (right.kind, right.is_map, &right.range)
                && left.values == right.values
                && left.fields.keys().eq(right.fields.keys())
                && left.required == right.required
                && left.prefix.len() == right.prefix.len()
                && left.undecidable == right.undecidable;
            if !is_same {
                return Some(false);
            }
            pending.extend(children(left).zip(children(right)));
        }
    }
    Some(true)
}

fn children(alternative: &Alternative) -> impl Iterator<Item = NodeId> {
    let listed = alternative.fields.values().chain(&alternative.prefix);
    listed.copied().chain([alternative.names, alternative.rest])
}

/// Returns whether a writer can certainly produce every value of one of a node's alternatives.
pub(super) fn is_unique(schema: &Schema, node: &Node, alternative: &Alternative, budget: &mut Budget) -> Option<bool> {
    budget.spend(node.branches.len() + node.alternatives.len())?;
    if node.is_exclusive() {
        for other in node.of_kind(alternative.kind) {
            if !std::ptr::eq(other, alternative) && !excludes(schema, other, alternative, budget)? {
                return Some(false);
            }
        }
    }
    Some(true)
}

/// Returns whether `other` certainly rejects every value that a writer produces for `written`.
fn excludes(schema: &Schema, other: &Alternative, written: &Alternative, budget: &mut Budget) -> Option<bool> {
    for (listed, rival) in [(written, other), (other, written)] {
        if let Some(values) = &listed.values {
            for value in values {
                budget.scan(value)?;
            }
            return Some(values.iter().all(|it| rival.check_scalar(it.as_bytes()).is_some()));
        }
    }
    for name in &other.required {
        budget.scan(name)?;
        let tag = &schema.nodes[written.member(name)];
        budget.spend(tag.alternatives.len())?;
        let mut values = tag.alternatives.iter().flat_map(|it| it.values.iter().flatten());
        if (!written.is_map && !written.fields.contains_key(name))
            || (tag.is_enumerated()
                && values.all(|it| schema.check(other.member(name), it.as_bytes(), 0, budget).is_some()))
        {
            return Some(true);
        }
    }
    Some(false)
}
