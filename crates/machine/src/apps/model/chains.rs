//! Chains of conversions. A version's `migrate` converts between neighboring shapes, and the host calls it for each link.

use std::collections::BTreeSet;

use crate::manifest::{Error, TableSpec};
use crate::{Contract, Manifest, Shape, limits};

impl TableSpec {
    /// Returns the earlier shapes of the table's chain. `contract` is that of the declaring version.
    pub(crate) fn chain<'c>(&self, contract: Option<&'c Contract>) -> &'c [Shape] {
        let chain = contract.and_then(|contract| contract.chains.get(&self.name));
        chain.map_or(&[], Vec::as_slice)
    }

    /// Returns whether the declaring version converts between `shape` and its own, directly or through its chain.
    #[must_use]
    pub fn converts_from(&self, contract: Option<&Contract>, shape: Shape) -> bool {
        self.converts.contains(&shape) || self.chain(contract).contains(&shape)
    }

    pub(crate) fn converts_directly(&self, from: Shape, to: Shape) -> bool {
        (self.shape == from && self.converts.contains(&to)) || (self.shape == to && self.converts.contains(&from))
    }

    /// Returns the shapes of the chain that lie between two others, in the order of conversion. Returns `None` unless
    /// the chain has both.
    pub(crate) fn shapes_between(&self, contract: Option<&Contract>, from: Shape, to: Shape) -> Option<Vec<Shape>> {
        let chain = self.chain(contract);
        let position = |shape| chain.iter().chain([&self.shape]).position(|it| *it == shape);
        let (from, to) = (position(from)?, position(to)?);
        let mut shapes = chain.get(from.min(to) + 1..from.max(to))?.to_vec();
        if from > to {
            shapes.reverse();
        }
        Some(shapes)
    }
}

impl Contract {
    pub(super) fn check_chains(&self, manifest: &Manifest) -> Result<(), Error> {
        for (name, chain) in &self.chains {
            let Some(table) = manifest.table(name) else {
                return Err(Error::new(
                    "/tables",
                    format!("table {name:?} has a chain, but is not declared"),
                ));
            };
            let (mut seen, max) = (BTreeSet::from([Shape(0), table.shape]), limits::MANIFEST_ITEMS_MAX);
            let problem = if chain.len() > max {
                format!("the {} shapes of `chain` exceed the limit of {max}", chain.len())
            } else if let Some(shape) = chain.iter().find(|shape| !seen.insert(**shape)) {
                format!(
                    "`chain` cannot include shape {shape} here. Shapes start at 1: list each earlier shape once, and \
                     omit the table's own shape"
                )
            } else {
                continue;
            };
            return Err(Error::new(
                manifest.table_pointer(name) + "/chain",
                format!("table {name}: {problem}"),
            ));
        }
        Ok(())
    }
}
