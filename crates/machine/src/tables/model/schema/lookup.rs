//! Tells whether a schema declares a field.

use super::{Kind, Schema};
use crate::tables::model::json::unescaped;

impl Schema {
    /// Returns whether the objects on the path to a field certainly do not declare it.
    pub(crate) fn lacks_field(&self, pointer: &str) -> bool {
        let mut nodes = Vec::from_iter(self.root);
        for name in pointer.split('/').skip(1).map(unescaped) {
            let alternatives = || nodes.iter().flat_map(|id| &self.nodes[*id].alternatives);
            let is_open = alternatives()
                .any(|it| it.kind == Kind::Array || !it.undecidable.is_empty() || it.kind == Kind::Object && it.is_map);
            let mut next = Vec::from_iter(alternatives().filter_map(|it| it.fields.get(&*name).copied()));
            if is_open || self.root.is_none() || next.is_empty() {
                return !is_open && self.root.is_some();
            }
            next.sort_unstable();
            next.dedup();
            nodes = next;
        }
        false
    }
}
