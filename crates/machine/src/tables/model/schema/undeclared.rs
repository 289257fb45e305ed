//! Fields that a schema does not declare.
//!
//! A field is declared if any alternative of a union declares it, unless that alternative requires another tag. A map
//! or a free-form value declares every name.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::renames::{may_alias, renames};
use super::{ANY, Alternative, Budget, DOCUMENT_STEPS_MAX, Kind, NodeId, SCHEMA_STEPS_MAX, Schema, pointer_to};
use crate::tables::model::remainders::equality::{DEPTH_MAX, Members, elements, is_equal, members};
use crate::tables::model::remainders::patch::{self, Item};

/// The number of displaced values above which the whole document is displaced instead.
const ITEMS_MAX: usize = 16_384;
/// The length of a displaced value's pointer above which the whole document is displaced instead.
const POINTER_BYTES_MAX: usize = 1024;

/// The nodes that can describe one place in a document. Empty for an undeclared field.
type Nodes = BTreeSet<NodeId>;

/// The rule for deciding which fields a tagged union declares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variants {
    /// The variants share their fields. Levels before 5 use this rule, which can lose a field.
    Merged,
    /// Each variant has only its own fields.
    Separate,
}

impl Schema {
    /// Returns whether some place in a document has several alternatives that are objects.
    pub(crate) fn has_object_union(&self) -> bool {
        self.nodes.iter().any(|node| node.of_kind(Kind::Object).count() > 1)
    }
}

/// Returns whether `one` declares a field, at any depth, that `other` does not. Returns `true` if that is undecidable.
///
/// If it returns `false` with [`Variants::Separate`], [`preserve`] with the writer `other` keeps no field of `one` in a
/// document that both schemas accept.
pub(crate) fn declares_more(one: &Schema, other: &Schema, variants: Variants) -> bool {
    one.digest != other.digest && find_undeclared(one, other, variants).unwrap_or(true)
}

fn find_undeclared(one: &Schema, other: &Schema, variants: Variants) -> Option<bool> {
    let mut walk = Walk::new(other, SCHEMA_STEPS_MAX);
    let mut pending = vec![(one.root?, Nodes::from([other.root?]))];
    let mut visited = BTreeSet::new();
    while let Some((id, nodes)) = pending.pop() {
        if walk.is_free_form(&nodes) || !visited.insert((id, nodes.clone())) {
            continue;
        }
        walk.budget.spend(one.nodes[id].alternatives.len())?;
        let (objects, arrays) = (
            walk.alternatives(&nodes, Kind::Object)?,
            walk.alternatives(&nodes, Kind::Array)?,
        );
        for object in one.nodes[id].of_kind(Kind::Object) {
            let mut tags = Members::new();
            if objects.len() > 1 {
                tags = tags_of(one, object, &mut walk.budget)?;
            }
            let objects = walk.variants(&objects, &[&tags])?;
            let selections = match variants {
                Variants::Merged => vec![objects],
                Variants::Separate => walk.selections(objects, (one, object), &tags)?,
            };
            for objects in selections {
                if walk.lacks_member(&objects, object, &mut pending)? {
                    return Some(true);
                }
            }
        }
        for array in one.nodes[id].of_kind(Kind::Array) {
            for position in 0..=arrays
                .iter()
                .map(|it| it.prefix.len())
                .fold(array.prefix.len(), usize::max)
            {
                pending.push((array.element(position), walk.element(&arrays, position)?));
            }
        }
    }
    Some(false)
}

/// Returns the required fields of `object` that have only one value.
fn tags_of<'s>(schema: &'s Schema, object: &'s Alternative, budget: &mut Budget) -> Option<Members<'s>> {
    let mut tags = Members::new();
    for name in &object.required {
        budget.scan(name)?;
        let tag = schema.nodes[object.member(name)].constant();
        tags.extend(tag.map(|tag| (name.into(), tag.as_bytes())));
    }
    Some(tags)
}

/// Returns `written` with the fields of `stored` that `writer` does not declare, and the displaced values. Returns
/// `None` if there is nothing to add or displace.
///
/// A field is displaced if `writer` would reject it, or if the document would be too large. A changed array is displaced
/// if it loses undeclared fields. A value that is too complex to examine is also displaced, so that nothing is lost.
/// So is a field that one of the schemas `others` has only for another variant than the written one, or that the write
/// appears to rename, if either version uses Serde. With [`Variants::Separate`], a change of variant displaces every other
/// undeclared field of the stored variant that it removes or overwrites.
pub(crate) fn preserve(
    writer: &Schema,
    others: &[&Schema],
    variants: Variants,
    stored: &[u8],
    written: &[u8],
) -> Option<(Bytes, Vec<Item>)> {
    let mut walk = Walk::new(writer, DOCUMENT_STEPS_MAX);
    walk.others = others;
    walk.changes_variant = (variants == Variants::Separate).then_some(false);
    let merged = match writer.root {
        Some(root) => walk.merge(&Nodes::from([root]), "", stored.trim_ascii(), written.trim_ascii(), 0),
        None => (stored == written).then_some(()),
    };
    let Walk {
        kept, mut displaced, ..
    } = walk;
    if merged.is_some() && walk.changes_variant == Some(true) {
        displaced.extend(lost_with_variant(
            writer,
            stored,
            written,
            &[&kept[..], &displaced].concat(),
        ));
    }
    if merged.is_some() && kept.is_empty() && displaced.is_empty() {
        return None;
    }
    let mut document = patch::restore(Some(Bytes::copy_from_slice(written)), &kept, &mut displaced)?;
    let is_broken = |schema: &Schema| schema.violation(&document).is_some() && schema.violation(written).is_none();
    let breaks_other = || others.iter().any(|it| is_broken(it) && it.violation(stored).is_none());
    if document != written && (is_broken(writer) || breaks_other()) {
        document = Bytes::copy_from_slice(written);
        displaced.extend(kept);
    }
    if merged.is_none()
        || displaced.len() > ITEMS_MAX
        || displaced.iter().any(|it| it.pointer.len() > POINTER_BYTES_MAX)
    {
        displaced = vec![item("", stored)];
    }
    Some((document, displaced))
}

/// Returns the values of `stored` that `written` lacks and that contain an undeclared field, except for the `saved` ones.
fn lost_with_variant(writer: &Schema, stored: &[u8], written: &[u8], saved: &[Item]) -> Vec<Item> {
    let mut lost = patch::without(patch::difference(Some(stored), Some(written)), saved);
    lost.retain(|item| item.value.is_some());
    if let Some(undeclared) = undeclared_fields(writer, stored) {
        patch::retain_overlapping(&mut lost, &patch::without(undeclared, saved));
    }
    lost
}

/// Returns the fields of a document that `schema` does not declare, or `None` if a limit is exceeded.
pub(crate) fn undeclared_fields(schema: &Schema, document: &[u8]) -> Option<Vec<Item>> {
    let mut walk = Walk::new(schema, DOCUMENT_STEPS_MAX);
    walk.collect(&Nodes::from([schema.root?]), "", document.trim_ascii(), 0)?;
    Some(walk.kept)
}

fn item(pointer: &str, value: &[u8]) -> Item {
    Item {
        pointer: pointer.to_owned(),
        value: Some(Bytes::copy_from_slice(value)),
    }
}

/// The number of occurrences of each undeclared field, by name and value.
type Counts<'d> = BTreeMap<(Cow<'d, str>, &'d [u8]), usize>;

/// A traversal of a schema. The methods return `None` if a limit is exceeded.
struct Walk<'s> {
    schema: &'s Schema,
    others: &'s [&'s Schema],
    budget: Budget,
    kept: Vec<Item>,
    displaced: Vec<Item>,
    /// Whether the write selects a variant that the stored document does not, or `None` if that is not examined.
    changes_variant: Option<bool>,
}

impl<'s> Walk<'s> {
    fn new(schema: &'s Schema, steps: usize) -> Walk<'s> {
        Walk {
            schema,
            others: &[],
            budget: Budget(steps),
            kept: Vec::new(),
            displaced: Vec::new(),
            changes_variant: None,
        }
    }

    fn is_free_form(&self, nodes: &Nodes) -> bool {
        nodes.iter().any(|id| self.schema.nodes[*id].is_free_form)
    }

    fn alternatives(&mut self, nodes: &Nodes, kind: Kind) -> Option<Vec<&'s Alternative>> {
        let schema = self.schema;
        let nodes = nodes.iter().map(|id| &schema.nodes[*id]);
        self.budget
            .spend(nodes.clone().map(|node| 1 + node.alternatives.len()).sum())?;
        Some(nodes.flat_map(|node| node.of_kind(kind)).collect())
    }

    /// Returns the alternatives that describe the children of a value. Empty if it is scalar or free-form.
    fn containers(&mut self, nodes: &Nodes, value: &[u8]) -> Option<Vec<&'s Alternative>> {
        self.budget.scan(value)?;
        match Kind::of(value) {
            Some(kind @ (Kind::Object | Kind::Array)) if !self.is_free_form(nodes) => self.alternatives(nodes, kind),
            _ => Some(Vec::new()),
        }
    }

    /// Returns the alternatives that the tags of any of `documents` select. Returns all of them if a tag is unknown.
    fn variants(&mut self, objects: &[&'s Alternative], documents: &[&Members<'_>]) -> Option<Vec<&'s Alternative>> {
        let mut selected = BTreeSet::new();
        for members in documents.iter().filter(|_| objects.len() > 1) {
            self.budget.spend(objects.len())?;
            let matches = |at: &usize| {
                self.schema
                    .check_tags(objects[*at], members, 0, &mut self.budget)
                    .is_none()
            };
            let found: Vec<_> = (0..objects.len()).filter(matches).collect();
            if found.is_empty() {
                return Some(objects.to_vec());
            }
            selected.extend(found);
        }
        Some(if selected.is_empty() {
            objects.to_vec()
        } else {
            selected.into_iter().map(|at| objects[at]).collect()
        })
    }

    /// Returns the alternatives that either document selects, and records whether the write adds one.
    fn variants_of_write(
        &mut self,
        objects: &[&'s Alternative],
        stored: &Members<'_>,
        written: &Members<'_>,
    ) -> Option<Vec<&'s Alternative>> {
        let selected = self.variants(objects, &[stored, written])?;
        if self.changes_variant == Some(false) && selected.len() > 1 {
            self.changes_variant = Some(self.variants(objects, &[stored])?.len() < selected.len());
        }
        Some(selected)
    }

    /// Returns the smallest sets of `candidates` that a document of `object`, which has `tags`, can select. It also
    /// returns the complete set, which an unknown tag selects.
    fn selections(
        &mut self,
        candidates: Vec<&'s Alternative>,
        (schema, object): (&Schema, &Alternative),
        tags: &Members<'_>,
    ) -> Option<Vec<Vec<&'s Alternative>>> {
        if candidates.len() < 2 {
            return Some(vec![candidates]);
        }
        let required = candidates.iter().map(|it| tags_of(self.schema, it, &mut self.budget));
        let required: Vec<_> = required.collect::<Option<_>>()?;
        let mut selections = BTreeSet::from([Vec::from_iter(0..candidates.len())]);
        for own in BTreeSet::from_iter(&required) {
            let is_excluded = own.iter().any(|(name, value)| {
                object.required.contains(&**name)
                    && schema.check(object.member(name), value, 0, &mut self.budget).is_some()
            });
            self.budget.spend(required.len())?;
            for (name, value) in required.iter().flatten() {
                self.budget.scan(name.as_bytes()).and(self.budget.scan(value))?;
            }
            let is_known = |(name, value): (&Cow<'_, str>, &&[u8])| {
                is_equal(own.get(name).or(tags.get(name)).copied(), Some(value))
            };
            if !is_excluded {
                let selected = (0..candidates.len()).filter(|at| required[*at].iter().all(is_known));
                selections.insert(selected.collect::<Vec<_>>());
            }
        }
        let resolve = |selected: Vec<usize>| selected.into_iter().map(|at| candidates[at]).collect();
        Some(selections.into_iter().map(resolve).collect())
    }

    /// Returns whether `object`, which is from another schema, has a member that none of `objects` declares. Adds the
    /// members that both sides declare to `pending`.
    fn lacks_member(
        &mut self,
        objects: &[&Alternative],
        object: &Alternative,
        pending: &mut Vec<(NodeId, Nodes)>,
    ) -> Option<bool> {
        for (name, field) in &object.fields {
            let declared = self.member(objects, name)?;
            if declared.is_empty() {
                return Some(true);
            }
            pending.push((*field, declared));
        }
        if object.is_map {
            self.budget.spend(objects.len())?;
            let entries: Nodes = objects.iter().filter(|it| it.is_map).map(|it| it.rest).collect();
            if entries.is_empty() && !objects.is_empty() {
                return Some(true);
            }
            pending.push((object.rest, entries));
            for name in objects.iter().flat_map(|it| it.fields.keys()) {
                pending.push((object.member(name), self.member(objects, name)?));
            }
        }
        Some(false)
    }

    fn member(&mut self, objects: &[&Alternative], name: &str) -> Option<Nodes> {
        self.budget.spend(objects.len()).and(self.budget.scan(name))?;
        let declared = |object: &&Alternative| {
            object
                .fields
                .get(name)
                .copied()
                .or(object.is_map.then_some(object.rest))
        };
        Some(objects.iter().filter_map(declared).collect())
    }

    fn element(&mut self, arrays: &[&Alternative], position: usize) -> Option<Nodes> {
        self.budget.spend(1 + arrays.len())?;
        Some(arrays.iter().map(|array| array.element(position)).collect())
    }

    fn merge(&mut self, nodes: &Nodes, pointer: &str, stored: &[u8], written: &[u8], depth: usize) -> Option<()> {
        let containers = self.containers(nodes, written)?;
        if containers.is_empty() || stored == written || stored.first() != written.first() {
            return Some(());
        }
        self.budget.scan(stored)?;
        if depth == DEPTH_MAX {
            self.displaced.push(item(pointer, stored));
        } else if stored.starts_with(b"[") {
            if self.merge_arrays(nodes, pointer, stored, written, depth).is_none() {
                self.displaced.push(item(pointer, stored));
            }
        } else if let Some((stored, written)) = members(stored).zip(members(written)) {
            let containers = self.variants_of_write(&containers, &stored, &written)?;
            let renamed = self.renamed(&containers, pointer, &stored, &written)?;
            let (parent, mut is_open) = (pointer, None);
            for (name, value) in &stored {
                let new = written.get(name);
                if new == Some(value) {
                    continue;
                }
                let declared = self.member(&containers, name)?;
                let pointer = format!("{pointer}{}", pointer_to(name));
                self.budget.scan(&pointer)?;
                match new {
                    Some(new) => self.merge(&declared, &pointer, value, new, depth + 1)?,
                    None if !declared.is_empty() => {}
                    None if renamed.contains(&**name) => self.displaced.push(item(&pointer, value)),
                    None if self.leaves_variant(parent, (name, value), &stored, &written)? => {
                        self.displaced.push(item(&pointer, value));
                    }
                    None if *is_open.get_or_insert_with(|| self.is_open(&containers, &written, depth)) => {
                        self.kept.push(item(&pointer, value))
                    }
                    None => self.displaced.push(item(&pointer, value)),
                }
            }
        } else {
            self.displaced.push(item(pointer, stored));
        }
        Some(())
    }

    /// Returns the alternatives that can describe the object at `pointer`, which leads through no array.
    fn objects_at(&mut self, pointer: &str) -> Option<Vec<&'s Alternative>> {
        let mut objects = self.alternatives(&Nodes::from_iter(self.schema.root), Kind::Object)?;
        for name in pointer.split('/').skip(1) {
            let nodes = self.member(&objects, &name.replace("~1", "/").replace("~0", "~"))?;
            objects = self.alternatives(&nodes, Kind::Object)?;
        }
        Some(objects)
    }

    /// Returns whether another schema has a field for the stored variant of the object at `pointer`, and has no field with
    /// that name and value for the written variant.
    fn leaves_variant(
        &mut self,
        pointer: &str,
        (name, value): (&str, &[u8]),
        stored: &Members<'_>,
        written: &Members<'_>,
    ) -> Option<bool> {
        for other in self.others {
            let mut walk = Walk::new(other, self.budget.0);
            let objects = walk.objects_at(pointer)?;
            let mut accepts = |members: &Members<'_>| {
                let variants = walk.variants(&objects, &[members])?;
                let mut nodes = walk.member(&variants, name)?.into_iter();
                Some(nodes.any(|id| other.check(id, value, 0, &mut walk.budget).is_none()))
            };
            let is_left = objects.len() > 1 && accepts(stored)? && !accepts(written)?;
            self.budget = walk.budget;
            if is_left {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Returns the old names of the fields that a write appears to rename in the object at `pointer`.
    fn renamed(
        &mut self,
        objects: &[&'s Alternative],
        pointer: &str,
        stored: &Members<'_>,
        written: &Members<'_>,
    ) -> Option<BTreeSet<&'s str>> {
        let is_added = |name: &str| written.contains_key(name) && !stored.contains_key(name);
        let mut renamed = BTreeSet::new();
        if written.keys().all(|name| stored.contains_key(name)) {
            return Some(renamed);
        }
        for other in self.others {
            if !may_alias(other, self.schema) {
                continue;
            }
            let mut walk = Walk::new(other, self.budget.0);
            let before = walk.objects_at(pointer)?;
            self.budget = walk.budget;
            for old in before {
                for new in objects {
                    let found = renames((other, old), (self.schema, new), &is_added, &mut self.budget)?;
                    renamed.extend(found.into_iter().map(|(name, _)| name));
                }
            }
        }
        Some(renamed)
    }

    fn collect(&mut self, nodes: &Nodes, pointer: &str, value: &[u8], depth: usize) -> Option<()> {
        if depth > DEPTH_MAX || pointer.len() > POINTER_BYTES_MAX || self.kept.len() > ITEMS_MAX {
            return None;
        }
        let containers = self.containers(nodes, value)?;
        if containers.is_empty() {
            self.kept.extend(nodes.is_empty().then(|| item(pointer, value)));
        } else if let Some(members) = members(value) {
            let containers = self.variants(&containers, &[&members])?;
            for (name, value) in members {
                let declared = self.member(&containers, &name)?;
                self.collect(&declared, &format!("{pointer}{}", pointer_to(&name)), value, depth + 1)?;
            }
        } else {
            for (position, value) in elements(value).into_iter().flatten().enumerate() {
                let declared = self.element(&containers, position)?;
                self.collect(&declared, &format!("{pointer}/{position}"), value, depth + 1)?;
            }
        }
        Some(())
    }

    /// Returns whether the writer can still read an object if it has an undeclared field.
    fn is_open(&mut self, objects: &[&Alternative], written: &Members<'_>, depth: usize) -> bool {
        let is_open = |object: &&Alternative| {
            object.rest == ANY
                && object
                    .undecidable
                    .iter()
                    .all(|(keyword, _)| keyword != "unevaluatedProperties" && keyword != "maxProperties")
        };
        let keywords = objects.iter().map(|object| object.undecidable.len()).sum();
        let mut open = objects.iter().copied().filter(is_open);
        self.budget.spend(keywords).is_some()
            && (objects.iter().all(is_open)
                || open.any(|it| self.schema.check_object(it, written, depth, &mut self.budget).is_none()))
    }

    fn merge_arrays(
        &mut self,
        nodes: &Nodes,
        pointer: &str,
        stored: &[u8],
        written: &[u8],
        depth: usize,
    ) -> Option<()> {
        let (mut before, mut after) = (Counts::new(), Counts::new());
        self.count(nodes, stored, depth, &mut before)?;
        if before.is_empty() || is_equal(Some(stored), Some(written)) {
            return Some(());
        }
        if self.can_keep(nodes, stored, written, depth)? {
            self.kept.push(item(pointer, stored));
            return Some(());
        }
        self.count(nodes, written, depth, &mut after)?;
        if before.iter().any(|(field, count)| after.get(field) < Some(count)) {
            self.displaced.push(item(pointer, stored));
        }
        Some(())
    }

    fn count<'d>(&mut self, nodes: &Nodes, value: &'d [u8], depth: usize, counts: &mut Counts<'d>) -> Option<()> {
        let containers = self.containers(nodes, value).filter(|_| depth <= DEPTH_MAX)?;
        if containers.is_empty() {
            return Some(());
        }
        if let Some(members) = members(value) {
            let containers = self.variants(&containers, &[&members])?;
            for (name, value) in members {
                let declared = self.member(&containers, &name)?;
                if declared.is_empty() {
                    *counts.entry((name, value)).or_default() += 1;
                }
                self.count(&declared, value, depth + 1, counts)?;
            }
        } else {
            for (position, value) in elements(value).into_iter().flatten().enumerate() {
                let declared = self.element(&containers, position)?;
                self.count(&declared, value, depth + 1, counts)?;
            }
        }
        Some(())
    }

    /// Returns whether `stored` equals `written`, except for additional undeclared fields that the writer accepts.
    fn can_keep(&mut self, nodes: &Nodes, stored: &[u8], written: &[u8], depth: usize) -> Option<bool> {
        let containers = self.containers(nodes, stored).filter(|_| depth <= DEPTH_MAX)?;
        if containers.is_empty() || stored == written {
            return Some(is_equal(Some(stored), Some(written)));
        }
        self.budget.scan(written)?;
        if let Some((stored, written)) = members(stored).zip(members(written)) {
            let containers = self.variants(&containers, &[&stored, &written])?;
            for (name, value) in &stored {
                let declared = self.member(&containers, name)?;
                match written.get(name) {
                    Some(new) if self.can_keep(&declared, value, new, depth + 1)? => {}
                    None if declared.is_empty() => {}
                    _ => return Some(false),
                }
            }
            let is_subset = written.keys().all(|name| stored.contains_key(name));
            return Some(is_subset && (stored.len() == written.len() || self.is_open(&containers, &written, depth)));
        }
        let Some((stored, written)) = elements(stored).zip(elements(written)) else {
            return Some(false);
        };
        for (position, (value, new)) in stored.iter().zip(&written).enumerate() {
            let declared = self.element(&containers, position)?;
            if !self.can_keep(&declared, value, new, depth + 1)? {
                return Some(false);
            }
        }
        Some(stored.len() == written.len())
    }
}
