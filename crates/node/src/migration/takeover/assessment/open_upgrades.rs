//! Detects the open upgrades of the source whose values a takeover would lose.
//!
//! A migration delivers each row as the active version reads it, so the values that only a revert would restore stay behind.
//!
//! Of the automatic reverts, only the deadline matters. Commands trigger the others, and a fenced cluster runs none.

use std::collections::BTreeMap;

use client::wire::{ApplicationInfo, ChangeRecord, Code, RetainedTable, Stage, TableSpec};
use client::{Admin, Error};
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{Catalog, DOCUMENTS, Index, Version};

use super::previous_values::{Count, Progress};
use super::{Assessment, Inventory};

/// An upgrade of the source that has switched and can still be reverted.
#[derive(Clone)]
pub(in crate::migration::takeover) struct OpenUpgrade {
    change: ChangeRecord,
    count: Count,
}

/// Reads the open upgrades of the migrated applications. `known` is the result of an earlier check.
pub(super) async fn fetch(
    assessment: Assessment<'_>,
    inventory: &Inventory,
    source: &Admin,
    known: &[OpenUpgrade],
) -> Result<Vec<OpenUpgrade>, Error> {
    let mut reads = Vec::new();
    for application in &inventory.applications {
        let name = &application.name;
        let is_followed = assessment.following().any(|(_, it)| it.plan.application == *name);
        // Every open change of the collections is a `pending_change`.
        if let Some(id) = application.reversible
            && is_followed
            && !assessment.catalog.is_builtin_documents(name)
        {
            reads.push(fetch_stack(source, name, id, known));
        }
    }
    let upgrades = futures::future::try_join_all(reads).await?;
    Ok(upgrades.into_iter().flatten().collect())
}

/// Reads an application's open upgrades. Only the one with a migration can have values to count.
async fn fetch_stack(
    source: &Admin,
    name: &str,
    newest: u64,
    known: &[OpenUpgrade],
) -> Result<Vec<OpenUpgrade>, Error> {
    let targets = match source.internal_commands(name).await {
        Err(error) if matches!(error.code(), Code::NotFound | Code::UnknownApplication) => Vec::new(),
        declared => declared?.revert_targets,
    };
    if targets.is_empty() {
        return Ok(Vec::from_iter(fetch_one(source, newest, known).await?));
    }
    let reads = targets.iter().map(async |target| {
        if target.has_migration {
            return fetch_one(source, target.change, known).await;
        }
        let (tables, progress) = (BTreeMap::new(), Progress::Complete);
        let count = Count { tables, progress };
        Ok(fetch_switched(source, target.change)
            .await?
            .map(|change| OpenUpgrade { change, count }))
    });
    Ok(futures::future::try_join_all(reads)
        .await?
        .into_iter()
        .flatten()
        .collect())
}

async fn fetch_one(source: &Admin, id: u64, known: &[OpenUpgrade]) -> Result<Option<OpenUpgrade>, Error> {
    let Some(change) = fetch_switched(source, id).await? else {
        return Ok(None);
    };
    let counted = known.iter().find(|it| (it.change.id, it.change.to) == (id, change.to));
    let mut count = counted.map_or_else(Count::new, |it| it.count.clone());
    count.advance(source, &change).await?;
    Ok(Some(OpenUpgrade { change, count }))
}

/// Returns `None` if the change has been finalized.
async fn fetch_switched(source: &Admin, id: u64) -> Result<Option<ChangeRecord>, Error> {
    let change = source.change(id).await?;
    if change.stage != Stage::Switched && change.stage != Stage::Finalized {
        // The response is stale, or a revert has outdated the inventory.
        let reason = format!("the stage of change {id} at the source has changed during the check: try again");
        return Err(Error::Unavailable(reason));
    }
    Ok(Some(change).filter(|change| change.stage == Stage::Switched))
}

/// Returns whether the source converts a migrated collection. It can start that only while no migration reads its journal.
pub(super) async fn has_conversion(assessment: Assessment<'_>, source: &Admin) -> Result<bool, Error> {
    let mut names = assessment.following().map(|(_, it)| &it.plan.application);
    let Some(name) = names.find(|name| assessment.catalog.is_builtin_documents(name)) else {
        return Ok(false);
    };
    match source.internal_commands(name).await {
        Err(error) if matches!(error.code(), Code::NotFound | Code::UnknownApplication) => Ok(false),
        declared => Ok(declared?.has_open_steps),
    }
}

pub(super) fn findings(assessment: Assessment<'_>, source: &Inventory) -> Vec<Finding> {
    let (catalog, mut findings) = (assessment.catalog, Vec::new());
    if source.has_conversion {
        let message = "a conversion of a collection is open at the source, and the destination would lack the values \
                       that it retains. Finalize or revert it there first (seachange collection convert)";
        let name = format!("{DOCUMENTS}:previous");
        findings.push(Finding::new(
            "previous_values",
            FindingStatus::Loss,
            name,
            message.to_owned(),
        ));
    }
    let names = source.applications.iter().map(|application| &application.name);
    findings.extend(names.filter_map(|name| ended_targets(catalog, name, &source.upgrades)));
    for upgrade in &source.upgrades {
        let (name, from) = (&upgrade.change.application, upgrade.change.from.map(Version));
        let own = catalog.active_version(name).map(|own| own.manifest.version);
        // An earlier version has the previous version's values in its rows. `earlier_version` covers that case.
        let application = source.applications.iter().find(|it| it.name == *name);
        let Some(application) = application.filter(|_| own > from) else {
            continue;
        };
        findings.extend(deadline(upgrade, application));
        let mut losses = upgrade.losses(application, &source.retained_tables);
        match has_own_values(assessment, &upgrade.change) {
            Some(true) => continue,
            Some(false) => {}
            None => losses.iter_mut().for_each(|it| it.status = FindingStatus::Warning),
        }
        findings.extend(losses);
        findings.extend(
            upgrade
                .pending_count(source.is_fenced)
                .filter(|_| !assessment.excludes(name)),
        );
    }
    findings
}

/// Names the source's revert targets that this cluster can neither run nor restore.
fn ended_targets(catalog: &Catalog, name: &str, upgrades: &[OpenUpgrade]) -> Option<Finding> {
    let mut own = Vec::from_iter(catalog.switched_changes(name).filter_map(|(.., upgrade)| upgrade.from));
    own.extend(catalog.active_version(name).map(|active| active.manifest.version));
    let changes = upgrades.iter().map(|it| &it.change).filter(|it| it.application == name);
    let ended = changes
        .filter_map(|change| change.from)
        .filter(|it| !own.contains(&Version(*it)));
    let versions = Vec::from_iter(ended.map(|version| version.to_string())).join(", ");
    (!versions.is_empty()).then(|| {
        let message = format!(
            "the destination cannot revert {name} to version {versions}, because only the source has that revert target"
        );
        Finding::new("revert_targets", FindingStatus::Note, name, message)
    })
}

/// Returns whether this cluster retains the values of an upgrade itself, or `None` if its level does not record that. It
/// does if it has the same upgrade open, and had received every write of the previous version before its own switch.
fn has_own_values(assessment: Assessment<'_>, change: &ChangeRecord) -> Option<bool> {
    let (catalog, name) = (assessment.catalog, &change.application);
    let mut own = catalog.switched_changes(name);
    let own = own.find(|(.., upgrade)| assessment.is_revert() && upgrade.from == change.from.map(Version));
    let Some(((own, ..), switch)) = own.zip(change.switch_index) else {
        return Some(false);
    };
    let mut migrations = assessment.following().filter(|(_, it)| it.plan.application == *name);
    migrations.try_fold(true, |all, (id, _)| {
        Some(catalog.has_copied_only_later_rows(id, own, Index(switch))? && all)
    })
}

fn tables_of(application: &ApplicationInfo, version: Option<u32>) -> &[TableSpec] {
    let mut versions = application.versions.iter();
    match versions.find(|it| Some(it.manifest.version) == version) {
        Some(found) => &found.manifest.tables,
        None => &[],
    }
}

/// Returns the previous version's tables that an upgrade reshapes or moves.
fn converted<'a>(change: &ChangeRecord, application: &'a ApplicationInfo) -> Vec<&'a str> {
    let new = tables_of(application, Some(change.to));
    let is_converted = |old: &&TableSpec| {
        let mut moves = application.moves.iter();
        new.iter().any(|it| it.name == old.name && it.shape != old.shape)
            || moves.any(|it| it.change == change.id && it.from == old.name)
    };
    let converted = tables_of(application, change.from).iter().filter(is_converted);
    converted.map(|old| old.name.as_str()).collect()
}

/// Reports a deadline that can change the source's layout while its rows are copied in either direction.
fn deadline(upgrade: &OpenUpgrade, application: &ApplicationInfo) -> Option<Finding> {
    let change = &upgrade.change;
    let (name, id) = (&application.name, change.id);
    let (old, new) = (
        tables_of(application, change.from),
        tables_of(application, Some(change.to)),
    );
    let has_same_tables = old.len() == new.len() && old.iter().all(|old| new.iter().any(|it| it.name == old.name));
    // Only the count reveals the tables of a step.
    let has_same_layout =
        has_same_tables && converted(change, application).is_empty() && upgrade.count.tables.is_empty();
    (change.confirm_by_ms.is_some() && !has_same_layout).then(|| {
        let message = format!(
            "change {id} of {name} is not confirmed at the source, so its deadline can revert it to another \
             layout. Confirm it there (seachange change confirm {id}), or finalize or revert it"
        );
        Finding::new("unconfirmed_upgrade", FindingStatus::Blocked, name, message)
    })
}

impl OpenUpgrade {
    pub fn is_counting(&self) -> bool {
        matches!(self.count.progress, Progress::At(_))
    }

    /// Reports a count that has not ended. The takeover waits for it before the fence.
    fn pending_count(&self, is_fenced: bool) -> Option<Finding> {
        let name = &self.change.application;
        let (status, message) = if is_fenced {
            let message = format!("the layout of {name} has changed at the source during the cutover: try again");
            (FindingStatus::Blocked, message)
        } else {
            let message =
                format!("the source has not finished counting the values that only a revert of {name} restores");
            (FindingStatus::Waiting, message)
        };
        self.is_counting()
            .then(|| Finding::new("uncounted_values", status, name, message))
    }

    /// Reports the tables that have, or may have, values that only the previous layout can represent.
    fn losses(&self, application: &ApplicationInfo, retained: &[RetainedTable]) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (table, count) in &self.count.tables {
            if count.dropped > 0 {
                let mut finding = self.loss(table, "retains values");
                finding.count = count.is_complete.then_some(count.dropped);
                findings.push(finding);
            }
        }
        let change = &self.change;
        let uncounted = match self.count.progress {
            Progress::Unavailable => Some(FindingStatus::Loss),
            // The revert of such an upgrade does not promise to restore them.
            Progress::Unretained => Some(FindingStatus::Warning),
            Progress::At(_) | Progress::Complete => None,
        };
        for table in converted(change, application) {
            findings.extend(uncounted.map(|status| Finding {
                status,
                ..self.loss(table, "may retain values")
            }));
        }
        let new = tables_of(application, Some(change.to));
        let old = tables_of(application, change.from).iter();
        for old in old.filter(|old| new.iter().all(|new| new.name != old.name)) {
            if (retained.iter()).any(|it| it.application == change.application && it.table == old.name) {
                findings.push(self.loss(&old.name, "retains rows"));
            }
        }
        findings
    }

    fn loss(&self, table: &str, problem: &str) -> Finding {
        let (name, id, from) = (
            &self.change.application,
            self.change.id,
            self.change.from.unwrap_or_default(),
        );
        let message = format!(
            "change {id} of {name} is open at the source, and {problem} that only version {from} can represent in \
             table {table}, which the destination would lack. Finalize or revert the change there first (seachange \
             change finalize {id} --dry-run counts the values)"
        );
        Finding::new(
            "previous_values",
            FindingStatus::Loss,
            format!("{name}.{table}:previous"),
            message,
        )
    }
}

#[cfg(test)]
mod tests {
    use client::wire::DroppedValues;

    use super::*;
    use crate::migration::mock_cluster;

    const UNCHANGED: &str = r#"[{"name":"users"}]"#;
    const RESHAPED: &str = r#"[{"name":"users","shape":2}]"#;

    /// Returns a cluster of release 0.4.0 that has no values to count. Its version 2 has `tables`.
    async fn released(stage: &'static str, tables: &'static str) -> (Admin, ApplicationInfo) {
        let version = |version: u32, tables: &str| {
            let manifest = format!(r#"{{"application":"shop","version":{version},"tables":{tables}}}"#);
            format!(r#"{{"manifest":{manifest},"code":{{"native":true}}}}"#)
        };
        let versions = [version(1, UNCHANGED), version(2, tables)].join(",");
        let shop = format!(r#"{{"name":"shop","in_force":2,"reversible":7,"versions":[{versions}],"history":[]}}"#);
        let respond = move |path: &str| match path {
            "/v1/apps/shop" => shop.clone(),
            "/v1/changes/7" => format!(
                r#"{{"id":7,"application":"shop","from":1,"to":2,"stage":"{stage}","finalize":false,
                    "readiness":[],"blockers":[],"history":[]}}"#
            ),
            "/v1/changes/7/finalize/dry-run" => r#"{"warnings":[]}"#.to_owned(),
            _ => r#"{"index":9,"journals":[],"enabled":true,"history":0}"#.to_owned(),
        };
        let source = mock_cluster::serve(respond).await;
        (source.clone(), source.app("shop").await.unwrap())
    }

    async fn upgraded(tables: &'static str) -> (OpenUpgrade, ApplicationInfo) {
        let (source, shop) = released("switched", tables).await;
        (fetch_one(&source, 7, &[]).await.unwrap().unwrap(), shop)
    }

    fn counted(dropped: u64, is_complete: bool, progress: Progress) -> Count {
        let mut count = DroppedValues::default();
        (count.dropped, count.is_complete) = (dropped, is_complete);
        let tables = [("users".to_owned(), count)].into();
        Count { tables, progress }
    }

    #[tokio::test]
    async fn only_lossless_upgrades_need_no_acceptance() {
        let (mut upgrade, shop) = upgraded(RESHAPED).await;
        assert_eq!(upgrade.losses(&shop, &[]), []);
        for (count, expected) in [
            (counted(0, true, Progress::Complete), None),
            (counted(3, true, Progress::Complete), Some(Some(3))),
            (counted(3, false, Progress::Complete), Some(None)),
            (counted(0, false, Progress::At("1-aa".into())), None),
            (counted(0, false, Progress::Unavailable), Some(None)),
            (counted(0, false, Progress::Unretained), None),
        ] {
            upgrade.count = count;
            let loss = upgrade.losses(&shop, &[]).pop_if(|it| it.status == FindingStatus::Loss);
            assert!(loss.iter().all(|it| it.is_covered_by("shop.users:previous")));
            assert_eq!(loss.map(|it| it.count), expected);
        }
    }

    #[tokio::test]
    async fn unfinished_count_delays_the_fence() {
        let mut upgrade = upgraded(RESHAPED).await.0;
        assert_eq!(upgrade.pending_count(true), None);
        upgrade.count.progress = Progress::At("1-aa".into());
        let statuses = [false, true].map(|is_fenced| upgrade.pending_count(is_fenced).unwrap().status);
        assert_eq!(statuses, [FindingStatus::Waiting, FindingStatus::Blocked]);
    }

    #[tokio::test]
    async fn rows_of_removed_table_are_lost() {
        let (upgrade, shop) = upgraded("[]").await;
        for (table, losses) in [("users", 1), ("earlier", 0)] {
            let mut retained = RetainedTable::default();
            (retained.application, retained.table) = ("shop".into(), table.into());
            assert_eq!(upgrade.losses(&shop, &[retained]).len(), losses);
        }
    }

    #[tokio::test]
    async fn deadline_blocks_only_another_layout() {
        let extended = r#"[{"name":"users"},{"name":"visits"}]"#;
        for (tables, is_blocked) in [(UNCHANGED, false), (RESHAPED, true), (extended, true)] {
            let (mut upgrade, shop) = upgraded(tables).await;
            assert_eq!(deadline(&upgrade, &shop), None);
            upgrade.change.confirm_by_ms = Some(1);
            assert_eq!(deadline(&upgrade, &shop).is_some(), is_blocked);
        }
    }

    #[tokio::test]
    async fn count_is_reused_for_one_version() {
        let ((source, _), mut known) = (released("switched", RESHAPED).await, [upgraded(RESHAPED).await.0]);
        known[0].count = counted(0, true, Progress::Complete);
        for (version, tables) in [(2, 1), (3, 0)] {
            known[0].change.to = version;
            let upgrade = fetch_one(&source, 7, &known).await.unwrap().unwrap();
            assert_eq!(upgrade.count.tables.len(), tables);
        }
    }

    #[tokio::test]
    async fn concurrent_revert_repeats_the_check() {
        let (source, _) = released("reverted", RESHAPED).await;
        assert!(matches!(fetch_one(&source, 7, &[]).await, Err(Error::Unavailable(_))));
    }
}
