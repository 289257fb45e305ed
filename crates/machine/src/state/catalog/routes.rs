//! Conversions between shapes that no single version converts, such as those of a reverted version and of a later one.

use std::collections::{BTreeSet, VecDeque};

use super::{ApplicationVersion, Catalog};
use crate::{Feature, Shape};

impl Catalog {
    /// Returns the shortest sequence of conversions between two different shapes, each as the converting version and
    /// the resulting shape. [`Catalog::converter`] describes `reader` and `candidate`.
    pub(crate) fn route<'a>(
        &'a self,
        reader: &'a ApplicationVersion,
        candidate: Option<&'a ApplicationVersion>,
        table: &str,
        from: Shape,
        to: Shape,
    ) -> Option<Vec<(&'a ApplicationVersion, Shape)>> {
        let mut unvisited = BTreeSet::new();
        if self.has(Feature::ConversionRoutes) {
            let versions = self.retained_versions(&reader.manifest.application);
            for (version, spec) in versions.filter_map(|it| Some((it, it.manifest.table(table)?))) {
                unvisited.extend(spec.chain(self.contract_of(version)));
                unvisited.extend(spec.converts.iter().copied().chain([spec.shape]));
            }
            unvisited.remove(&from);
        }
        let mut queue = VecDeque::from([(from, Vec::new())]);
        while let Some((shape, route)) = queue.pop_front() {
            let extended = |next: Shape| {
                let version = self.converter(reader, candidate, table, shape, next)?;
                Some([&route[..], &[(version, next)]].concat())
            };
            if let Some(route) = extended(to) {
                return Some(route);
            }
            unvisited.retain(|next| extended(*next).map(|route| queue.push_back((*next, route))).is_none());
        }
        None
    }
}
