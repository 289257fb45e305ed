//! Finds the moves between the versions of an application that the source and this cluster run.

use std::collections::BTreeMap;

use crate::migration::model::mapping::Mapping;
use crate::{Catalog, Contract, Manifest, MoveProgram, Shape, TableMove, Version};

impl Mapping {
    /// Returns a mapping with only the moves that lead from the source's version to this cluster's active version.
    /// `source_tables` has the shape of every table of the source's version.
    ///
    /// If the source's version is the later one, its moves are known only if it is also installed on this cluster.
    ///
    /// # Errors
    /// Returns a human-readable reason if the moves cannot run in one step.
    pub fn between(
        catalog: &Catalog,
        application: &str,
        source_version: Version,
        source_tables: &BTreeMap<String, Shape>,
    ) -> Result<Mapping, String> {
        let Some(local) = catalog.active_version(application).map(|version| &version.manifest) else {
            return Ok(Mapping::default());
        };
        let contract = |version| catalog.contract(application, version);
        if source_version <= local.version {
            return forward(contract(local.version), source_version, source_tables, local);
        }
        let versions = catalog.applications.get(application).map(|known| &known.versions);
        let Some(later) = versions.and_then(|versions| versions.get(&source_version)) else {
            return Ok(Mapping::default());
        };
        let tables = local.tables.iter().map(|table| (table.name.clone(), table.shape));
        let mut mapping = forward(
            contract(source_version),
            local.version,
            &tables.collect(),
            &later.manifest,
        )?;
        let reasons = mapping.irreversible_moves();
        if !reasons.is_empty() {
            return Err(reasons.join("; "));
        }
        mapping.moves_backward = !mapping.moves.is_empty();
        Ok(mapping)
    }

    /// Returns whether this mapping's moves are still the right ones after either cluster has changed its version.
    #[must_use]
    pub fn fits(&self, catalog: &Catalog, application: &str, source_version: Version) -> bool {
        let Some(local) = catalog
            .active_version(application)
            .map(|version| version.manifest.version)
        else {
            return false;
        };
        let declared = catalog.contract(application, local.max(source_version));
        let declared = declared.into_iter().flat_map(|contract| &contract.moves);
        let due = declared.filter(|one| one.since > local.min(source_version));
        due.eq(&self.moves) && (self.moves.is_empty() || self.moves_backward == (source_version > local))
    }
}

/// Selects the moves that an upgrade from version `earlier`, which has `tables`, to the version `later` would run.
fn forward(
    contract: Option<&Contract>,
    earlier: Version,
    tables: &BTreeMap<String, Shape>,
    later: &Manifest,
) -> Result<Mapping, String> {
    let declared = contract.map_or(&[][..], |contract| &contract.moves);
    let due = || declared.iter().filter(|one| one.since > earlier);
    for first in due() {
        let shares_table = |next: &&TableMove| {
            [&next.from, &next.to]
                .iter()
                .any(|it| [&first.from, &first.to].contains(it))
        };
        if let Some(next) = due().filter(|next| next.since > first.since).find(shares_table) {
            return Err(format!(
                "the move to table {} in version {} depends on the move to table {} in version {}, and a migration \
                 cannot run both: upgrade the cluster on version {earlier} to version {} first",
                next.to, next.since, first.to, first.since, first.since
            ));
        }
    }
    let mut mapping = Mapping::default();
    for one in due() {
        let Some((from, to)) = tables.get(&one.from).zip(later.table(&one.to)) else {
            continue;
        };
        let is_created = matches!(
            one.forward.document,
            Some(MoveProgram::Jq { .. } | MoveProgram::Query { .. })
        );
        if *from != to.shape && to.converts_from(contract, *from) {
            mapping.converted_moves.push(mapping.moves.len() as u64);
        } else if *from != to.shape && !is_created {
            return Err(format!(
                "table {} has shape {from} in version {earlier}, which table {} of version {} cannot convert: add the \
                 shape to the table's `converts`, and handle it in `migrate`",
                one.from, one.to, later.version
            ));
        }
        mapping.moves.push(one.clone());
    }
    Ok(mapping)
}
