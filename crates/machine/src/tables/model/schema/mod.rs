//! The JSON Schemas (draft 2020-12) of rows and payloads: validation, comparison and undeclared fields.
//!
//! This runs in apply, and its results are replicated state. Changing a result, a reason or a limit requires a new
//! level. An unsupported keyword or an exceeded limit makes a result undecidable, and is never an error.

mod comparison;
mod lookup;
mod numbers;
mod overlap;
mod parser;
mod renames;
#[cfg(test)]
mod tests;
mod undeclared;
mod validation;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

pub(crate) use self::comparison::{Compatibility, compare, compare_payloads};
use self::numbers::Range;
pub(crate) use self::renames::find_rename;
pub(crate) use self::undeclared::{Variants, declares_more, preserve, undeclared_fields};

/// The steps that one operation on a document may use.
const DOCUMENT_STEPS_MAX: usize = 1 << 22;
/// The steps that parsing or comparing schemas may use.
const SCHEMA_STEPS_MAX: usize = 1 << 20;
const BYTES_PER_STEP: usize = 16;

/// A schema as a graph of unions. References and intersections are already resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Schema {
    nodes: Vec<Node>,
    /// `None` if the text is malformed or exceeds a limit.
    root: Option<NodeId>,
    /// The SHA-256 hash of the text.
    digest: [u8; 32],
    /// Whether the root has `"x-decoder": "serde"`. Such a reader can have aliases that its schema does not show.
    is_serde: bool,
    /// Whether the root has `"x-decoder": "typescript"`. Such a module validates a row when it is asked to convert it to
    /// its own shape.
    pub(crate) has_validator: bool,
    /// Whether the root has `"x-refined": true`. The validator then has conditions that the schema does not show.
    pub(crate) is_refined: bool,
}

/// A place where a document certainly does not match a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Violation {
    /// A JSON pointer, which can include the keys of maps.
    pub(crate) pointer: String,
    pub(crate) reason: &'static str,
}

mod reason {
    pub(super) const TYPE: &str = "type is not allowed";
    pub(super) const NULL: &str = "null is not allowed";
    pub(super) const VALUE: &str = "value is not allowed";
    pub(super) const RANGE: &str = "number is out of range";
    pub(super) const LENGTH: &str = "length is out of range";
    pub(super) const MISSING: &str = "required field is missing";
    pub(super) const FORBIDDEN: &str = "field is not allowed";
    pub(super) const IGNORED: &str = "field would be ignored";
}

/// An entry of `Alternative::undecidable` for a keyword that can have another meaning in another schema.
const CONTEXTUAL: &str = "$contextual";

type NodeId = usize;

/// The node that accepts every value.
const ANY: NodeId = 0;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Node {
    alternatives: Box<[Alternative]>,
    /// The nesting of the union. For each branch, whether it belongs to a `oneOf`, and its number of choices.
    branches: Box<[(bool, usize)]>,
    is_free_form: bool,
    has_default: bool,
}

impl Node {
    fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Alternative> {
        self.alternatives.iter().filter(move |it| it.kind == kind)
    }

    /// Returns whether the union comes from `oneOf`, which can reject a value that matches several alternatives.
    fn is_exclusive(&self) -> bool {
        self.branches.iter().any(|(is_exclusive, _)| *is_exclusive)
    }

    /// Returns the only value that the node accepts.
    fn constant(&self) -> Option<&String> {
        let [only] = &*self.alternatives else { return None };
        only.values.as_ref().filter(|values| values.len() == 1)?.first()
    }

    fn is_enumerated(&self) -> bool {
        self.alternatives.iter().all(|it| it.values.is_some())
    }

    /// Returns the reason for rejecting a kind that no alternative has.
    fn mismatch(&self, kind: Option<Kind>) -> &'static str {
        match kind {
            _ if self.alternatives.is_empty() => reason::FORBIDDEN,
            Some(Kind::Null) => reason::NULL,
            _ => reason::TYPE,
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Kind {
    #[default]
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl Kind {
    fn of(value: &[u8]) -> Option<Kind> {
        match value {
            b"null" => Some(Kind::Null),
            b"true" | b"false" => Some(Kind::Boolean),
            [b'-' | b'0'..=b'9', ..] => Some(Kind::Number),
            [b'"', ..] => Some(Kind::String),
            [b'[', ..] => Some(Kind::Array),
            [b'{', ..] => Some(Kind::Object),
            _ => None,
        }
    }

    fn out_of_range(self) -> &'static str {
        if self == Kind::Number {
            reason::RANGE
        } else {
            reason::LENGTH
        }
    }
}

/// The constraints on values of one kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Alternative {
    kind: Kind,
    /// The allowed scalars, in their canonical spelling.
    values: Option<BTreeSet<String>>,
    /// The range of a number, or of the length of any other value.
    range: Range,
    fields: BTreeMap<String, NodeId>,
    /// A subset of the names in `fields`.
    required: BTreeSet<String>,
    /// The schema of an object's member names.
    names: NodeId,
    prefix: Vec<NodeId>,
    /// The schema of the members or elements that `fields` or `prefix` does not cover.
    rest: NodeId,
    /// Whether the object can have entries besides its fields.
    is_map: bool,
    /// The unsupported keywords, with their values. A value includes the adjacent keywords that affect its meaning.
    undecidable: Vec<(String, Bytes)>,
}

impl Alternative {
    fn member(&self, name: &str) -> NodeId {
        self.fields.get(name).copied().unwrap_or(self.rest)
    }

    fn element(&self, position: usize) -> NodeId {
        self.prefix.get(position).copied().unwrap_or(self.rest)
    }
}

/// The remaining steps. The methods return `None` once there are too few.
struct Budget(usize);

impl Budget {
    fn spend(&mut self, steps: usize) -> Option<()> {
        self.0 = self.0.saturating_sub(steps);
        (self.0 > 0).then_some(())
    }

    fn scan(&mut self, text: impl AsRef<[u8]>) -> Option<()> {
        self.spend(1 + text.as_ref().len() / BYTES_PER_STEP)
    }
}

/// Returns the JSON pointer of a member, relative to its object.
fn pointer_to(name: &str) -> String {
    format!("/{}", name.replace('~', "~0").replace('/', "~1"))
}
