//! Detects the open upgrades of the source whose values a takeover would lose.
//!
//! A migration delivers each row as the active version reads it, so the values that only a revert of the upgrade would
//! restore stay behind. Counting them requires a scan at the source. The new version cannot write such values, so one
//! count remains an upper bound while that version is active, and the later checks reuse it.
//!
//! Of the automatic reverts, only the deadline matters. Commands trigger the others, and a fenced cluster runs none.

use client::wire::{ApplicationInfo, ChangeRecord, Code, DroppedValues, RetainedTable, Stage, TableSpec};
use client::{Admin, Error};
use machine::Version;
use machine::migration::model::assessment::{Finding, FindingStatus};

use super::{Assessment, Inventory};

/// An upgrade of the source that has switched, and can still be reverted.
#[derive(Clone)]
pub(in crate::migration::takeover) struct OpenUpgrade {
    change: ChangeRecord,
    /// The counts for the tables that the upgrade converts, or `None` if the source's release does not report them.
    counts: Option<Vec<DroppedValues>>,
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
            reads.push(fetch_one(source, id, known));
        }
    }
    let upgrades = futures::future::try_join_all(reads).await?;
    Ok(upgrades.into_iter().flatten().collect())
}

async fn fetch_one(source: &Admin, id: u64, known: &[OpenUpgrade]) -> Result<Option<OpenUpgrade>, Error> {
    let change = source.change(id).await?;
    if change.stage == Stage::Finalized {
        return Ok(None);
    }
    if change.stage != Stage::Switched {
        // The response is stale, or a revert has outdated the inventory.
        let reason = format!("the stage of change {id} at the source has changed during the check: try again");
        return Err(Error::Unavailable(reason));
    }
    let counted = known.iter().find(|it| (it.change.id, it.change.to) == (id, change.to));
    let counts = match counted {
        Some(counted) => counted.counts.clone(),
        None => match source.previous_values(&change.application).await {
            // Release 0.2.0 does not have the route.
            Err(error) if error.code() == Code::NotFound => None,
            counts => counts?,
        },
    };
    Ok(Some(OpenUpgrade { change, counts }))
}

pub(super) fn findings(assessment: Assessment<'_>, source: &Inventory) -> Vec<Finding> {
    let (catalog, mut findings) = (assessment.catalog, Vec::new());
    for upgrade in &source.upgrades {
        let (name, from) = (&upgrade.change.application, upgrade.change.from.map(Version));
        let own = catalog.active_version(name).map(|own| own.manifest.version);
        // An earlier version has the previous version's values in its rows. `earlier_version` covers that case.
        let application = source.applications.iter().find(|it| it.name == *name);
        let Some(application) = application.filter(|_| own > from) else {
            continue;
        };
        findings.extend(upgrade.deadline(application));
        // A cluster that has served before, and has the same upgrade open, retains the values itself.
        let reversible = catalog.applications.get(name).and_then(|it| it.reversible);
        let own_from = reversible.and_then(|id| catalog.upgrade(id)?.from);
        if !assessment.is_revert() || own_from != from {
            findings.extend(upgrade.losses(application, &source.retained_tables));
        }
    }
    findings
}

fn tables_of(application: &ApplicationInfo, version: Option<u32>) -> &[TableSpec] {
    let mut versions = application.versions.iter();
    match versions.find(|it| Some(it.manifest.version) == version) {
        Some(found) => &found.manifest.tables,
        None => &[],
    }
}

impl OpenUpgrade {
    /// Returns the previous version's tables that the upgrade converts or moves, each with its count if there is one.
    fn converted<'a>(&'a self, application: &'a ApplicationInfo) -> Vec<(&'a str, Option<&'a DroppedValues>)> {
        if let Some(counts) = &self.counts {
            return counts.iter().map(|it| (it.table.as_str(), Some(it))).collect();
        }
        let new = tables_of(application, Some(self.change.to));
        let is_converted = |old: &&TableSpec| {
            let mut moves = application.moves.iter();
            new.iter().any(|it| it.name == old.name && it.shape != old.shape)
                || moves.any(|it| it.change == self.change.id && it.from == old.name)
        };
        let converted = tables_of(application, self.change.from).iter().filter(is_converted);
        converted.map(|old| (old.name.as_str(), None)).collect()
    }

    /// Reports a deadline that can change the source's layout while its rows are copied in either direction.
    fn deadline(&self, application: &ApplicationInfo) -> Option<Finding> {
        let (name, id) = (&application.name, self.change.id);
        let old = tables_of(application, self.change.from);
        let new = tables_of(application, Some(self.change.to));
        let has_same_tables = old.len() == new.len() && old.iter().all(|old| new.iter().any(|it| it.name == old.name));
        let has_same_layout = has_same_tables && self.converted(application).is_empty();
        (self.change.confirm_by_ms.is_some() && !has_same_layout).then(|| {
            let message = format!(
                "change {id} of {name} is not confirmed at the source, so its deadline can revert it to another \
                 layout. Confirm it there (seachange change confirm {id}), or finalize or revert it"
            );
            Finding::new("unconfirmed_upgrade", FindingStatus::Blocked, name, message)
        })
    }

    /// Reports the tables that have, or may have, values that only the previous version can represent.
    fn losses(&self, application: &ApplicationInfo, retained: &[RetainedTable]) -> Vec<Finding> {
        let (name, id, from) = (&application.name, self.change.id, self.change.from.unwrap_or_default());
        let loss = |table: &str, problem: &str| {
            let message = format!(
                "change {id} of {name} is open at the source, and {problem} that only version {from} can \
                 represent in table {table}, which the destination would lack. Finalize or revert the change there \
                 first (seachange change finalize {id} --dry-run counts the values)"
            );
            let name = format!("{name}.{table}:previous");
            Finding::new("previous_values", FindingStatus::Loss, name, message)
        };
        let mut findings = Vec::new();
        for (table, count) in self.converted(application) {
            match count {
                Some(count) if count.dropped > 0 => {
                    let mut finding = loss(table, "retains values");
                    finding.count = count.is_complete.then_some(count.dropped);
                    findings.push(finding);
                }
                Some(count) if count.is_complete => {}
                Some(_) | None => findings.push(loss(table, "may retain values")),
            }
        }
        for old in tables_of(application, self.change.from) {
            if retained
                .iter()
                .any(|it| it.application == *name && it.table == old.name)
            {
                findings.push(loss(&old.name, "retains rows"));
            }
        }
        findings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migration::mock_cluster;

    const UNCHANGED: &str = r#"[{"name":"users"}]"#;
    const RESHAPED: &str = r#"[{"name":"users","shape":2}]"#;

    /// Returns a cluster that ignores the request for the counts. Its version 2 has `tables`.
    async fn released(stage: &'static str, tables: &'static str) -> Admin {
        let version = |version: u32, tables: &str| {
            let manifest = format!(r#"{{"application":"shop","version":{version},"tables":{tables}}}"#);
            format!(r#"{{"manifest":{manifest},"code":{{"native":true}}}}"#)
        };
        let versions = [version(1, UNCHANGED), version(2, tables)].join(",");
        let respond = move |path: &str| match path {
            "/v1/apps/shop" => format!(r#"{{"name":"shop","in_force":2,"versions":[{versions}],"history":[]}}"#),
            "/v1/changes/7" => format!(
                r#"{{"id":7,"application":"shop","from":1,"to":2,"stage":"{stage}","finalize":false,
                    "readiness":[],"blockers":[],"history":[]}}"#
            ),
            _ => r#"{"index":9,"journals":[],"enabled":true,"history":0}"#.to_owned(),
        };
        mock_cluster::serve(respond).await
    }

    async fn upgraded(tables: &'static str) -> (OpenUpgrade, ApplicationInfo) {
        let source = released("switched", tables).await;
        let upgrade = fetch_one(&source, 7, &[]).await.unwrap().unwrap();
        (upgrade, source.app("shop").await.unwrap())
    }

    fn counted(dropped: u64, is_complete: bool) -> Vec<DroppedValues> {
        let mut count = DroppedValues::default();
        (count.table, count.dropped, count.is_complete) = ("users".into(), dropped, is_complete);
        vec![count]
    }

    #[tokio::test]
    async fn only_lossless_upgrades_need_no_acceptance() {
        let (mut upgrade, shop) = upgraded(RESHAPED).await;
        for (counts, expected) in [
            (Some(counted(0, true)), None),
            (Some(counted(3, true)), Some(Some(3))),
            (Some(counted(3, false)), Some(None)),
            (Some(counted(0, false)), Some(None)),
            (None, Some(None)),
        ] {
            upgrade.counts = counts;
            let loss = upgrade.losses(&shop, &[]).pop();
            assert!(loss.iter().all(|it| it.is_covered_by("shop.users:previous")));
            assert_eq!(loss.map(|it| it.count), expected);
        }
        let (upgrade, shop) = upgraded(UNCHANGED).await;
        assert_eq!(upgrade.losses(&shop, &[]), []);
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
            assert_eq!(upgrade.deadline(&shop), None);
            upgrade.change.confirm_by_ms = Some(1);
            assert_eq!(upgrade.deadline(&shop).is_some(), is_blocked);
        }
    }

    #[tokio::test]
    async fn count_is_reused_for_one_version() {
        let (source, mut known) = (released("switched", RESHAPED).await, [upgraded(RESHAPED).await.0]);
        known[0].counts = Some(counted(0, true));
        let reused = fetch_one(&source, 7, &known).await.unwrap().unwrap();
        assert_eq!(reused.counts, known[0].counts);
        known[0].change.to = 3;
        assert_eq!(fetch_one(&source, 7, &known).await.unwrap().unwrap().counts, None);
    }

    #[tokio::test]
    async fn concurrent_revert_repeats_the_check() {
        let source = released("reverted", RESHAPED).await;
        assert!(matches!(fetch_one(&source, 7, &[]).await, Err(Error::Unavailable(_))));
    }
}
