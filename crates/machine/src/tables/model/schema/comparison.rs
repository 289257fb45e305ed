//! Comparison of a writer's schema with a reader's.
//!
//! A writer is assumed to produce only the fields that it declares, and to have a value for each required field.

use std::collections::BTreeMap;

use self::Compatibility::{Compatible, Incompatible, Undecidable};
use super::overlap::{is_same, is_unique};
use super::{ANY, Alternative, Budget, CONTEXTUAL, Kind, Node, NodeId, SCHEMA_STEPS_MAX, Schema, pointer_to, reason};
use crate::tables::model::json;
use crate::tables::model::remainders::equality::{DEPTH_MAX, is_equal};

/// The size up to which a range of integers is compared value by value.
const ENUMERATED_MAX: usize = 256;

/// The result of a comparison. A `field` is a JSON pointer, in which `*` stands for any element or map key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Compatibility {
    Compatible,
    Incompatible { field: String, reason: &'static str },
    Undecidable { field: String },
}

const UNDECIDABLE: Compatibility = Undecidable { field: String::new() };

fn incompatible(reason: &'static str) -> Compatibility {
    let field = String::new();
    Incompatible { field, reason }
}

impl Compatibility {
    /// Keeps the first of the most severe results.
    fn include(&mut self, other: Compatibility) {
        if matches!(
            (&*self, &other),
            (Compatible, _) | (Undecidable { .. }, Incompatible { .. })
        ) {
            *self = other;
        }
    }

    fn inside(mut self, name: &str) -> Compatibility {
        if let Incompatible { field, .. } | Undecidable { field } = &mut self {
            field.insert_str(0, &pointer_to(name));
        }
        self
    }

    fn certain_if(self, is_certain: bool) -> Compatibility {
        match self {
            Incompatible { field, .. } if !is_certain => Undecidable { field },
            other => other,
        }
    }
}

/// Returns whether `reader` accepts every document that `writer` produces.
pub(crate) fn compare(writer: &Schema, reader: &Schema) -> Compatibility {
    run(writer, reader, false)
}

/// Compares like `compare`, but also reports a field of `writer` that `reader` would ignore.
pub(crate) fn compare_payloads(writer: &Schema, reader: &Schema) -> Compatibility {
    run(writer, reader, true)
}

fn run(writer: &Schema, reader: &Schema, reports_ignored: bool) -> Compatibility {
    if writer.digest == reader.digest {
        return Compatible;
    }
    let mut comparison = Comparison {
        writer,
        reader,
        reports_ignored,
        budget: Budget(SCHEMA_STEPS_MAX),
        depth: 0,
        results: BTreeMap::new(),
        assumed: Vec::new(),
    };
    let roots = writer.root.zip(reader.root);
    roots
        .and_then(|(written, read)| comparison.nodes(written, read))
        .unwrap_or(UNDECIDABLE)
}

/// The state of a comparison. The methods return `None` if the budget is exhausted.
struct Comparison<'s> {
    writer: &'s Schema,
    reader: &'s Schema,
    reports_ignored: bool,
    budget: Budget,
    depth: usize,
    results: BTreeMap<(NodeId, NodeId), Compatibility>,
    /// The pairs that are compatible if the pairs still being compared are. This assumption ends recursion.
    assumed: Vec<(NodeId, NodeId)>,
}

impl Comparison<'_> {
    fn nodes(&mut self, written: NodeId, read: NodeId) -> Option<Compatibility> {
        self.budget.spend(1)?;
        let pair = (written, read);
        if self.reader.nodes[read].is_free_form {
            return Some(Compatible);
        }
        if !self.results.contains_key(&pair) {
            if self.depth == DEPTH_MAX {
                return Some(UNDECIDABLE);
            }
            let start = self.assumed.len();
            self.assumed.push(pair);
            self.results.insert(pair, Compatible);
            self.depth += 1;
            let result = self.unions(written, read)?;
            self.depth -= 1;
            if result != Compatible {
                for dependent in self.assumed.drain(start..) {
                    self.results.remove(&dependent);
                }
                self.results.insert(pair, result);
            }
        }
        let result = self.results.get(&pair)?;
        if let Incompatible { field, .. } | Undecidable { field } = result {
            self.budget.scan(field)?;
        }
        Some(result.clone())
    }

    fn unions(&mut self, written_id: NodeId, read_id: NodeId) -> Option<Compatibility> {
        let (written, read) = (&self.writer.nodes[written_id], &self.reader.nodes[read_id]);
        self.budget.spend(written.branches.len() + read.branches.len())?;
        let (is_exclusive, mut is_unchanged) = (read.is_exclusive(), None);
        let mut result = Compatible;
        for alternative in &written.alternatives {
            self.budget.spend(1 + alternative.undecidable.len())?;
            // Any other keyword could exclude the whole alternative, or constrain its children.
            let is_local = |keyword: &str| {
                matches!(
                    keyword,
                    "pattern" | "format" | "multipleOf" | "uniqueItems" | "minProperties"
                )
            };
            let mut is_certain = alternative.undecidable.iter().all(|(keyword, _)| is_local(keyword));
            let mut found = self.alternative(alternative, read, is_exclusive)?;
            // An unchanged `oneOf` rejects only values that the writer does not produce.
            if is_exclusive && matches!(found, Undecidable { .. }) {
                is_unchanged = is_unchanged
                    .or_else(|| is_same((self.writer, written_id), (self.reader, read_id), &mut self.budget));
                if is_unchanged? {
                    found = self.alternative(alternative, read, false)?;
                }
            }
            if matches!(found, Incompatible { .. }) && !matches!(result, Incompatible { .. }) {
                is_certain &= is_unique(self.writer, written, alternative, &mut self.budget)?;
            }
            result.include(found.certain_if(is_certain));
        }
        // A free-form writer says nothing about its values, like a missing schema.
        Some(result.certain_if(!written.is_free_form))
    }

    fn alternative(&mut self, written: &Alternative, read: &Node, is_exclusive: bool) -> Option<Compatibility> {
        self.budget.spend(read.alternatives.len())?;
        if let Some(values) = enumerate(written) {
            let mut result = Compatible;
            for value in &values {
                result.include(self.scalar(written, value.as_bytes(), read, is_exclusive)?);
            }
            return Some(result);
        }
        let (mut results, mut excluded, mut listed) = (Vec::new(), None, 0);
        for candidate in read.of_kind(written.kind) {
            if let Some(values) = &candidate.values {
                listed += values.len();
                excluded = Some(incompatible(reason::VALUE).certain_if(written.undecidable.is_empty()));
                continue;
            }
            match self.tags(written, candidate)? {
                Compatible => results.push(self.pair(written, candidate)?),
                // The alternative with the right tag gives the more useful reason.
                mismatch @ Incompatible {
                    reason: reason::MISSING,
                    ..
                } => excluded = Some(mismatch),
                mismatch => excluded = excluded.or(Some(mismatch)),
            }
        }
        // Serde's externally tagged variants are identified by their only field.
        if results.is_empty()
            && written.fields.len() == 1
            && read.of_kind(Kind::Object).nth(1).is_some()
            && let Some(name) = written.required.first()
            && read
                .of_kind(Kind::Object)
                .all(|it| self.reader.nodes[it.member(name)].alternatives.is_empty())
        {
            return Some(incompatible(reason::FORBIDDEN).inside(name));
        }
        let is_single = results.len() == 1 && listed == 0;
        if results.contains(&Compatible) {
            return Some(if is_exclusive && !is_single {
                UNDECIDABLE
            } else {
                Compatible
            });
        }
        // Several alternatives can together accept what none of them accepts alone.
        Some(match (results.into_iter().next(), excluded) {
            (Some(first), _) => first.certain_if(is_single),
            (None, Some(excluded)) => excluded.certain_if(listed <= ENUMERATED_MAX || written.range.bounds().is_none()),
            (None, None) => incompatible(read.mismatch(Some(written.kind))),
        })
    }

    fn scalar(
        &mut self,
        written: &Alternative,
        value: &[u8],
        read: &Node,
        is_exclusive: bool,
    ) -> Option<Compatibility> {
        self.budget.scan(value)?;
        self.budget.spend(read.alternatives.len())?;
        if written.check_scalar(value).is_some() {
            return Some(Compatible);
        }
        let (mut reason, mut matches) = (read.mismatch(Some(written.kind)), Vec::new());
        for candidate in read.of_kind(written.kind) {
            self.budget.scan(value)?;
            match candidate.check_scalar(value) {
                Some(found) => reason = found,
                None => matches.push(self.keywords(written, candidate)?),
            }
        }
        Some(match matches.len() {
            0 => incompatible(reason).certain_if(written.undecidable.is_empty()),
            count if matches.contains(&Compatible) && (count == 1 || !is_exclusive) => Compatible,
            _ => UNDECIDABLE,
        })
    }

    /// Returns `Incompatible` if a required field shows that `read` accepts no object of `written` at all.
    fn tags(&mut self, written: &Alternative, read: &Alternative) -> Option<Compatibility> {
        let mut result = Compatible;
        for name in &read.required {
            self.budget.scan(name)?;
            if !written.is_map && !written.fields.contains_key(name) {
                result.include(incompatible(reason::MISSING).inside(name));
                continue;
            }
            let (tag, expected) = (&self.writer.nodes[written.member(name)], read.member(name));
            self.budget.spend(tag.alternatives.len())?;
            let mut values = tag.alternatives.iter().flat_map(|it| it.values.iter().flatten());
            if tag.is_enumerated()
                && values.all(|it| {
                    self.reader
                        .check(expected, it.as_bytes(), 0, &mut self.budget)
                        .is_some()
                })
            {
                return Some(incompatible(reason::VALUE).inside(name));
            }
        }
        Some(result)
    }

    /// Returns `Compatible` if the writer has each of the reader's undecidable keywords.
    fn keywords(&mut self, written: &Alternative, read: &Alternative) -> Option<Compatibility> {
        for (keyword, value) in &read.undecidable {
            let mut is_shared = false;
            for (other_keyword, other) in &written.undecidable {
                self.budget
                    .scan(keyword)
                    .and(self.budget.scan(value))
                    .and(self.budget.scan(other))?;
                is_shared |= keyword == other_keyword && is_equal(Some(value), Some(other));
            }
            // Identical references can have different targets. Even an absolute one can refer to an embedded `$id`.
            let has_reference = || {
                let value = String::from_utf8_lossy(value);
                ["$ref", "$dynamicRef", "$recursiveRef"]
                    .iter()
                    .any(|it| keyword == it || value.contains(&format!("\"{it}\"")))
            };
            // The meaning of these keywords depends on the declarations beside them.
            let is_contextual = || match keyword.as_str() {
                "unevaluatedProperties" => {
                    written.fields.keys().any(|it| !read.fields.contains_key(it))
                        || written.undecidable.iter().any(|(it, _)| it == CONTEXTUAL)
                }
                other => other == "unevaluatedItems" || other == CONTEXTUAL,
            };
            self.budget.spend(written.fields.len())?;
            if !is_shared || has_reference() || is_contextual() {
                return Some(UNDECIDABLE);
            }
        }
        Some(Compatible)
    }

    fn pair(&mut self, written: &Alternative, read: &Alternative) -> Option<Compatibility> {
        let mut result = self.keywords(written, read)?;
        if read.range.is_integer && !written.range.is_integer {
            result.include(incompatible(reason::TYPE));
        } else if !read.range.includes(&written.range) {
            result.include(incompatible(written.kind.out_of_range()));
        }
        result = result.certain_if(written.undecidable.is_empty());
        if written.kind == Kind::Object {
            result.include(self.objects(written, read)?);
        } else if written.kind == Kind::Array {
            let last = written.prefix.len().max(read.prefix.len());
            for position in (0..=last).take_while(|position| written.range.exceeds(*position)) {
                let name = if position == last {
                    "*".into()
                } else {
                    position.to_string()
                };
                result.include(
                    self.nodes(written.element(position), read.element(position))?
                        .inside(&name),
                );
            }
        }
        Some(result)
    }

    fn objects(&mut self, written: &Alternative, read: &Alternative) -> Option<Compatibility> {
        let mut result = Compatible;
        let names = &self.reader.nodes[read.names];
        self.budget.spend(names.branches.len())?;
        let is_exclusive = names.is_exclusive();
        for name in read.required.difference(&written.required) {
            // A schema describes what its version reads. That version may always write a field that has a default.
            let has_default = written
                .fields
                .get(name)
                .is_some_and(|id| self.writer.nodes[*id].has_default);
            let is_certain = written.undecidable.is_empty() && !has_default;
            result.include(incompatible(reason::MISSING).inside(name).certain_if(is_certain));
        }
        // With constraints on its keys, a map may be unable to have a particular entry.
        let keys = &self.writer.nodes[written.names];
        self.budget.spend(keys.alternatives.len())?;
        let any_string = self.writer.nodes[ANY].of_kind(Kind::String);
        let has_any_key = written.undecidable.is_empty() && keys.of_kind(Kind::String).eq(any_string);
        let entries = read.fields.keys().take_while(|_| written.is_map);
        for name in written.fields.keys().chain(entries) {
            self.budget.scan(name)?;
            if self.writer.nodes[written.member(name)].alternatives.is_empty() {
                continue;
            }
            let mut field = self.nodes(written.member(name), read.member(name))?;
            if self.reports_ignored && !read.is_map && !read.fields.contains_key(name) {
                field.include(incompatible(reason::IGNORED));
            }
            if read.names != ANY && !written.is_map {
                let key = Alternative {
                    kind: Kind::String,
                    ..Alternative::default()
                };
                field.include(self.scalar(&key, json::quoted(name).as_bytes(), names, is_exclusive)?);
            }
            result.include(
                field
                    .certain_if(has_any_key || written.required.contains(name))
                    .inside(name),
            );
        }
        if written.is_map {
            let mut entry = self.nodes(written.rest, read.rest)?;
            for key in keys.of_kind(Kind::String) {
                let found = self.alternative(key, names, is_exclusive)?;
                entry.include(found.certain_if(written.undecidable.is_empty()));
            }
            if self.reports_ignored && !read.is_map {
                entry.include(incompatible(reason::IGNORED).certain_if(written.rest != ANY));
            }
            let is_certain = has_any_key || (written.fields.is_empty() && read.fields.is_empty());
            result.include(entry.certain_if(is_certain).inside("*"));
        }
        Some(result)
    }
}

/// Lists a superset of an alternative's values, if they are scalars that are listed or few.
fn enumerate(alternative: &Alternative) -> Option<Vec<String>> {
    match (&alternative.values, alternative.kind) {
        (Some(values), _) => Some(values.iter().cloned().collect()),
        (None, Kind::Null) => Some(vec!["null".into()]),
        (None, Kind::Boolean) => Some(vec!["false".into(), "true".into()]),
        (None, Kind::String) if !alternative.range.exceeds(0) => Some(vec![json::quoted("")]),
        (None, Kind::Number) => {
            let (low, high) = alternative.range.bounds()?;
            if low == high {
                return Some(vec![low.to_string()]);
            }
            let (low, high) = (low.floor()?, high.floor()?);
            let is_small = alternative.range.is_integer && high.abs_diff(low) < ENUMERATED_MAX as u128;
            is_small.then(|| (low..=high).map(|value| value.to_string()).collect())
        }
        _ => None,
    }
}
