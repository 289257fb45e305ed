//! Derives a reverse migration from the successor's record of the migration that preceded the takeover.

use std::collections::BTreeMap;

use client::wire::{MigrationStatus, MigrationTableRecord, from_base64};
use machine::log::codec::Codec;
use machine::migration::model::mapping::Mapping;
use machine::migration::model::replication::ReplicationOptions;
use machine::{Catalog, Fence, Index, MigrationTable, PlanMigration, Subject};

use super::Switch;

/// A reverse migration that is ready to be planned.
pub(super) struct Reversal {
    pub(super) plan: PlanMigration,
    /// The options and the mapping, if the migration uses the journal engine. The source's history is not set.
    pub(super) verified: Option<(ReplicationOptions, Mapping)>,
    /// The reason for each table that has no inverse.
    pub(super) omitted: Vec<String>,
}

impl Reversal {
    /// Returns whether the plan is refused without the application that runs jq programs.
    pub(super) fn needs_transform(&self) -> bool {
        let mapping = self.verified.as_ref().map(|(_, mapping)| mapping);
        mapping.is_some_and(|mapping| mapping.needs_transform(&self.plan))
    }

    /// Reverses `forward`. The error is a human-readable reason.
    pub(super) fn of(
        catalog: &Catalog,
        fence: &Fence,
        switch: &Switch,
        forward: &MigrationStatus,
    ) -> Result<Reversal, String> {
        let (mut tables, mut mapping) = (forward.tables.iter().map(table_of).collect(), mapping_of(forward)?);
        let mut omitted = Vec::new();
        retain(&mut tables, &mut mapping, |table, rules| {
            let reasons = rules.reverse(std::slice::from_ref(table)).err();
            let is_reversible = reasons.is_none();
            omitted.extend(reasons.into_iter().flatten());
            is_reversible
        });
        let (mut tables, mut mapping) = mapping.reverse(&tables).map_err(|reasons| reasons.join("; "))?;
        // A table that was dropped here during the migration would invalidate the whole plan.
        if let Some(active) = catalog.active_version(&forward.application) {
            retain(&mut tables, &mut mapping, |table, rules| {
                let targets = rules.targets_of(table, 0);
                targets.iter().all(|target| active.manifest.table(target).is_some())
            });
        }
        // The reverse migration does not cover the whole application if a table or stream was left behind, or has no
        // inverse. Such data must not be treated as new in the successor. A name with a colon only accepts missing rows.
        let is_own = |name: &&String| name.split('.').next() == Some(forward.application.as_str());
        let mut excluded = switch.takeover.left_behind.iter().filter(is_own);
        let excludes_nothing = excluded.all(|name| name.contains(':'));
        let plan = PlanMigration {
            application: forward.application.clone(),
            from: fence.addresses.clone(),
            cluster: fence.to,
            tables,
            streams: forward.streams.iter().map(|stream| stream.name.clone()).collect(),
            since: Some(Index(switch.opened)),
            follow: true,
            whole: forward.whole && omitted.is_empty() && excludes_nothing,
            rate: forward.rows_per_second,
            deadline: None,
        };
        let verified = forward.options.as_ref().map(|options| {
            let options = ReplicationOptions {
                overwrite: true,
                concurrency: options.concurrency,
                page_size: options.page_size.unwrap_or_default(),
                mirrors_source: omitted.is_empty() && has_copied_all_rows(catalog, fence, forward),
                ..ReplicationOptions::default()
            };
            (options, mapping)
        });
        Ok(Reversal {
            plan,
            verified,
            omitted,
        })
    }
}

/// Returns the successor's tables that `forward` filled and that cannot be replicated back, each with the reason.
pub(in crate::migration) fn irreversible_tables(forward: &MigrationStatus) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut tables: Vec<MigrationTable> = forward.tables.iter().map(table_of).collect();
    let Ok(mut mapping) = mapping_of(forward) else {
        return found;
    };
    let mut is_reversible = |tables: &[MigrationTable], rules: &Mapping| {
        let Err(reasons) = rules.reverse(tables) else {
            return true;
        };
        for (position, table) in tables.iter().enumerate() {
            let targets = rules.targets_of(table, position).into_iter().chain([table.to.clone()]);
            found.extend(targets.map(|target| (target, reasons.join(", and "))));
        }
        false
    };
    retain(&mut tables, &mut mapping, |table, rules| {
        is_reversible(std::slice::from_ref(table), rules)
    });
    // Tables that are reversible on their own can still share a target.
    is_reversible(&tables, &mapping);
    found
}

fn table_of(record: &MigrationTableRecord) -> MigrationTable {
    MigrationTable {
        from: record.from.clone(),
        to: record.to.clone(),
        program: record.program.clone().unwrap_or_default(),
        undo: record.undo.clone().unwrap_or_default(),
        command: record.command.clone().unwrap_or_default(),
    }
}

fn mapping_of(forward: &MigrationStatus) -> Result<Mapping, String> {
    let Some(encoded) = &forward.mapping_base64 else {
        return Ok(Mapping::default());
    };
    let decoded = Mapping::from_bytes(&from_base64(encoded)?);
    decoded.map_err(|error| format!("the successor's mapping cannot be decoded: {error}"))
}

/// Removes the tables, with their rules, for which `is_retained` returns false. It receives a mapping that has only the
/// rules of that table.
fn retain(
    tables: &mut Vec<MigrationTable>,
    mapping: &mut Mapping,
    mut is_retained: impl FnMut(&MigrationTable, &Mapping) -> bool,
) {
    let mut all_rules = std::mem::take(&mut mapping.tables).into_iter();
    let mut retained_rules = Vec::new();
    tables.retain(|table| {
        mapping.tables = all_rules.next().into_iter().collect();
        let retains = is_retained(table, mapping);
        if retains {
            retained_rules.append(&mut mapping.tables);
        }
        retains
    });
    mapping.tables = retained_rules;
}

/// Returns whether the successor has received every row of this cluster's migrated tables.
fn has_copied_all_rows(catalog: &Catalog, fence: &Fence, forward: &MigrationStatus) -> bool {
    if forward.sources.iter().any(|one| one.filtered > 0 || one.skipped > 0) {
        return false;
    }
    if forward.reverse_since.is_none() {
        return true;
    }
    // A reverse migration copies only changes, so the successor lacks the rows that existed only here before it. If the
    // record of the migration into this cluster is no longer retained, there may be such rows.
    let earlier = catalog.replications.iter().filter_map(|(id, replication)| {
        let Subject::Migration(migration) = &catalog.changes.get(id)?.subject else {
            return None;
        };
        let plan = &migration.plan;
        let is_mirror = plan.since.is_none() || replication.options.mirrors_source;
        let has_local_rows = replication.targets.values().any(|target| target.target_only.rows > 0);
        let is_related = plan.cluster == fence.to && plan.application == forward.application;
        is_related.then_some(is_mirror && !has_local_rows)
    });
    earlier.reduce(|one, other| one && other).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use client::wire::{MigrationOptions, MigrationSourceCounts, Stage, TakeoverRecord, to_base64};
    use machine::migration::model::mapping::TableMapping;
    use machine::{ChangeId, ClusterId, TimeMs};

    use super::*;

    /// Returns a verified migration of the tables `a` and `b`.
    fn forward(rules: [TableMapping; 2]) -> MigrationStatus {
        let table = |name: &str| MigrationTableRecord {
            from: name.into(),
            to: name.into(),
            program: None,
            undo: None,
            command: None,
            read: 0,
            written: 0,
            deleted: 0,
            left_out: 0,
            reached: None,
            stuck: None,
        };
        let mapping = Mapping {
            tables: rules.into(),
            ..Mapping::default()
        };
        let mut details = MigrationStatus::new(3, Stage::Finalized, "shop");
        details.follow = true;
        details.whole = true;
        details.rows_per_second = 1;
        details.tables = vec![table("a"), table("b")];
        details.options = Some(MigrationOptions::default());
        details.mapping_base64 = Some(to_base64(&mapping.to_bytes()));
        details.sources = vec![MigrationSourceCounts::default(); 2];
        details
    }

    /// Returns the reversed tables, and whether the plan is whole and mirrors its source.
    fn check(forward: &MigrationStatus, left_behind: &[&str]) -> (Vec<String>, bool, bool) {
        let fence = Fence {
            index: Index(1),
            to: ClusterId(2),
            change: ChangeId(4),
            addresses: Vec::new(),
            until: TimeMs(0),
        };
        let takeover = TakeoverRecord {
            id: 4,
            stage: Stage::Switched,
            cluster: String::new(),
            from: Vec::new(),
            switch_index: Some(9),
            left_behind: left_behind.iter().map(|name| (*name).to_owned()).collect(),
            last: String::new(),
        };
        let switch = Switch {
            takeover,
            opened: 9,
            migrations: Vec::new(),
        };
        let Reversal { plan, verified, .. } = Reversal::of(&Catalog::default(), &fence, &switch, forward).unwrap();
        let tables = plan.tables.into_iter().map(|table| table.from).collect();
        (tables, plan.whole, verified.unwrap().0.mirrors_source)
    }

    #[test]
    fn rows_left_behind_prevent_mirroring() {
        let mut forward = forward(Default::default());
        let both = vec!["a".to_owned(), "b".to_owned()];
        assert_eq!(check(&forward, &["other.table"]), (both.clone(), true, true));
        assert_eq!(check(&forward, &["shop.events"]), (both.clone(), false, true));
        forward.sources[1].filtered = 1;
        assert_eq!(check(&forward, &["shop.b:filtered"]), (both, true, false));
    }

    #[test]
    fn table_without_inverse_is_omitted() {
        let one_way = TableMapping {
            map: ".".into(),
            ..TableMapping::default()
        };
        let forward = forward([one_way, TableMapping::default()]);
        assert_eq!(check(&forward, &[]), (vec!["b".to_owned()], false, false));
        assert_eq!(irreversible_tables(&forward).into_keys().collect::<Vec<_>>(), ["a"]);
    }
}
