//! Lists what prevents a takeover, and what it leaves behind, changes or cannot verify.
//!
//! The dry run, the request that plans a takeover, and the driver's checks before and after the fence all use this list.

mod advice;
mod contracts;
mod coverage;
mod formats;
mod inventory;
mod layouts;
mod local_state;
mod manifests;
mod open_upgrades;
mod previous_values;
mod readiness;
mod request_keys;
mod rows;

use std::sync::Arc;

use client::wire::ApplicationInfo;
use client::{Admin, Error};
use environment::Environment;
use machine::migration::model::assessment::{Finding, FindingStatus, covers};
use machine::{Catalog, ClusterId, Index, Migration, PlanTakeover};

pub(super) use self::inventory::Inventory;
pub(super) use self::open_upgrades::OpenUpgrade;
use super::revocations;
use crate::migration::remote::observer;

/// The code of a table that stays behind.
const TABLE: &str = "table";
/// The code of a topic that stays behind.
const TOPIC: &str = "topic";

/// A takeover, as seen in this cluster's catalog.
#[derive(Clone, Copy)]
pub(super) struct Assessment<'a> {
    pub catalog: &'a Catalog,
    pub plan: &'a PlanTakeover,
    /// Whether the takeover has been planned. Planning copies the source's new tables and rules, so that a later
    /// difference in them prevents the takeover.
    pub is_planned: bool,
}

/// Returns all findings for a takeover that has not been planned yet.
pub(crate) async fn dry_run(
    environment: &Environment,
    catalog: Arc<Catalog>,
    plan: PlanTakeover,
) -> Result<Vec<Finding>, String> {
    all_findings(environment, &catalog, &plan)
        .await
        .map_err(|error| match error {
            Error::Unavailable(reason) => reason,
            error => error.to_string(),
        })
}

/// Returns whether the version of an application in the cluster that has taken over prevents a revert.
pub(crate) fn prevents_revert(catalog: &Catalog, successor: ClusterId, application: &ApplicationInfo) -> bool {
    let plan = &PlanTakeover {
        from: Vec::new(),
        cluster: successor,
        hold_ms: 0,
        excluded: Vec::new(),
    };
    let assessment = Assessment {
        catalog,
        plan,
        is_planned: false,
    };
    assessment
        .following()
        .any(|(_, it)| it.plan.application == application.name)
        && manifests::later_version(assessment, application).is_some_and(|it| it.status == FindingStatus::Blocked)
}

async fn all_findings(
    environment: &Environment,
    catalog: &Catalog,
    plan: &PlanTakeover,
) -> Result<Vec<Finding>, Error> {
    let source = observer(environment, &plan.from)?;
    let assessment = Assessment {
        catalog,
        plan,
        is_planned: false,
    };
    if let Some(obstacle) = readiness::wrong_role(assessment) {
        return Ok(vec![obstacle]);
    }
    if let Some(obstacle) = readiness::other_successor(catalog, &source.handover().await?) {
        return Ok(vec![obstacle]);
    }
    let (inventory, context) = futures::try_join!(
        assessment.inventory(&source, &[]),
        advice::Context::fetch(&source, catalog)
    )?;
    let mut findings = readiness::obstacles(assessment);
    findings.extend(assessment.findings(&inventory));
    if let Some(wait) = readiness::reverse_migration_pending(assessment, &findings) {
        return Ok(vec![wait]);
    }
    readiness::explain_irreversible(assessment, &source, &mut findings).await?;
    let advice = advice::findings(assessment, &inventory, &context, &findings);
    findings.extend(advice);
    findings.extend(revocations::assess(catalog, &source, context.level).await?);
    findings.sort_by_key(|finding| finding.status);
    Ok(findings)
}

impl<'a> Assessment<'a> {
    /// Reads the inventory of a source that is not fenced. `known` are the open upgrades of the last inventory.
    pub async fn inventory(self, source: &Admin, known: &[OpenUpgrade]) -> Result<Inventory, Error> {
        let mut migrations = self.catalog.migrations_from(self.plan.cluster);
        let is_verified = migrations.any(|(id, ..)| self.catalog.replications.contains_key(&id));
        let mut inventory = Inventory::fetch(source, is_verified).await?;
        inventory.has_conversion = open_upgrades::has_conversion(self, source).await?;
        self.with_details(inventory, source, known).await
    }

    /// Reads the inventory of a source that is fenced at `fence`.
    pub async fn fenced_inventory(
        self,
        source: &Admin,
        fence: Index,
        known: &[OpenUpgrade],
    ) -> Result<Inventory, Error> {
        let mut inventory = Inventory::at_fence(source, fence).await?;
        inventory.is_fenced = true;
        self.with_details(inventory, source, known).await
    }

    async fn with_details(
        self,
        mut inventory: Inventory,
        source: &Admin,
        known: &[OpenUpgrade],
    ) -> Result<Inventory, Error> {
        inventory.empty_tables = coverage::empty_tables(self, &inventory, source).await?;
        inventory.contracts = contracts::details(self, &inventory, source).await?;
        inventory.uncopied_keys = request_keys::count(self, source).await?;
        inventory.upgrades = open_upgrades::fetch(self, &inventory, source, known).await?;
        Ok(inventory)
    }

    /// Returns the findings that decide whether the takeover proceeds.
    pub fn findings(self, source: &Inventory) -> Vec<Finding> {
        let mut findings = manifests::findings(self, source);
        findings.extend(open_upgrades::findings(self, source));
        findings.extend(contracts::findings(self, source));
        findings.extend(coverage::findings(self, source));
        findings.extend(rows::incomplete_digests(self, source));
        findings.extend(rows::findings(self));
        findings.extend(request_keys::finding(self, source.uncopied_keys));
        self.with_acceptance(findings)
    }

    /// Returns the findings that change as rows arrive. They do not require a request to the source.
    pub fn row_findings(self) -> Vec<Finding> {
        self.with_acceptance(rows::findings(self))
    }

    fn with_acceptance(self, mut findings: Vec<Finding>) -> Vec<Finding> {
        for finding in &mut findings {
            let prevents = matches!(finding.status, FindingStatus::Blocked | FindingStatus::Loss);
            if prevents && self.plan.excluded.iter().any(|name| accepts(name, finding)) {
                finding.status = FindingStatus::Accepted;
            }
        }
        findings
    }

    /// Returns whether the plan excludes a table or stream, by its own name or by that of its application.
    pub fn excludes(self, name: &str) -> bool {
        self.plan.excluded.iter().any(|excluded| covers(excluded, name))
    }

    /// Returns whether this cluster has handed over to the source. During the fence, only the takeover records that.
    fn is_revert(self) -> bool {
        match self.catalog.takeover() {
            Some((_, takeover)) => takeover.is_reverse(),
            None => (self.catalog.cluster.service.successor()).is_some_and(|fence| fence.to == self.plan.cluster),
        }
    }

    /// Returns the migrations that follow an application of the source.
    fn following(self) -> impl Iterator<Item = (machine::ChangeId, &'a Migration)> {
        let migrations = self.catalog.migrations_from(self.plan.cluster);
        let migrations = migrations.map(|(id, _, migration)| (id, migration));
        migrations.filter(|(_, migration)| migration.plan.follow && !migration.plan.is_for_topics())
    }
}

/// Returns whether an excluded name accepts a finding.
fn accepts(excluded: &str, finding: &Finding) -> bool {
    match finding.code {
        // A dot in a topic's name does not separate an application's name.
        TOPIC => excluded == finding.name,
        _ => finding.is_covered_by(excluded),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_accepts_only_its_own_losses() {
        let loss = |code, name: &str| Finding::new(code, FindingStatus::Loss, name, String::new());
        for (excluded, finding, expected) in [
            ("shop", loss("filtered_rows", "shop.orders:filtered"), true),
            ("shop.orders", loss("filtered_rows", "shop.orders:filtered"), true),
            (
                "shop.orders:skipped",
                loss("filtered_rows", "shop.orders:filtered"),
                false,
            ),
            ("shop.orders:filtered", loss("table", "shop.orders"), false),
            ("shop.timers", loss("stream", "shop.timers.failed"), false),
            ("shop", loss(TOPIC, "shop.orders"), false),
            ("", loss("blocked_row", ""), false),
        ] {
            assert_eq!(accepts(excluded, &finding), expected, "{excluded:?}, {finding:?}");
        }
    }
}
