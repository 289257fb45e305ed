//! The operator's actions during the run: install applications, upgrade one, and revert the upgrade.

use std::time::Duration;

use anyhow::{Context, bail};
use client::wire::{ChangeRecord, Stage};
use client::{Admin, Error, Options};
use environment::Environment;
use server::operator::package::{Package, PlanOptions};

use crate::nodes::application;

/// The operator of one cluster. Its operations time out, because a cluster that never accepts a change has also failed
/// the test.
#[derive(Clone)]
pub struct Operator {
    admin: Admin,
    environment: Environment,
}

/// The deadline of one call. It is short, so that the client soon moves on from an unresponsive node.
const DEADLINE: Duration = Duration::from_secs(5);
/// The time that a change may take to reach a stage despite faults. By design, a change waits for a node that is down.
const CHANGE_MAX: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(100);

impl Operator {
    pub fn new(addresses: &[String], environment: &Environment) -> anyhow::Result<Operator> {
        let options = Options::new(addresses).named("operator").deadline(DEADLINE);
        Ok(Operator {
            admin: Admin::new(environment.clone(), options)?,
            environment: environment.clone(),
        })
    }

    /// Upgrades an application to the version in `directory`, and waits until that version is active. Returns the id of
    /// the change.
    pub async fn change(&self, directory: &str, finalize: bool) -> anyhow::Result<u64> {
        let package = Package::read(&application(directory), false)?;
        let (name, version) = (package.manifest.application.clone(), package.manifest.version);
        let deadline = self.environment.clock.now() + CHANGE_MAX;
        let options = PlanOptions {
            finalize,
            ..PlanOptions::default()
        };
        loop {
            let planned = package.plan(&self.admin, &options).await;
            // The response may have been lost, so consult the list of changes to avoid planning the same change twice.
            let changes = self.admin.changes().await.map(|list| list.changes).unwrap_or_default();
            let ours = |change: &&ChangeRecord| {
                change.application == name && change.to == version && change.stage != Stage::Aborted
            };
            if let Some(change) = changes.iter().rfind(ours) {
                let stage = if finalize { Stage::Finalized } else { Stage::Switched };
                self.wait_for_stage(change.id, stage).await?;
                return Ok(change.id);
            }
            if self.environment.clock.now() > deadline {
                return planned.with_context(|| format!("{directory} could not be planned"));
            }
            self.environment.sleep(POLL).await;
        }
    }

    /// Reverts a change and waits until the revert is complete.
    pub async fn revert(&self, change: u64) -> anyhow::Result<()> {
        let deadline = self.environment.clock.now() + CHANGE_MAX;
        loop {
            let step = self.admin.revert(change, None).await;
            if let Ok(record) = self.admin.change(change).await
                && record.stage == Stage::Reverted
            {
                return Ok(());
            }
            if self.environment.clock.now() > deadline {
                bail!("change {change} could not be reverted: {step:?}");
            }
            self.environment.sleep(POLL).await;
        }
    }

    async fn wait_for_stage(&self, change: u64, stage: Stage) -> anyhow::Result<()> {
        let deadline = self.environment.clock.now() + CHANGE_MAX;
        loop {
            let record = self.admin.change(change).await;
            match &record {
                Ok(record) if record.stage == stage => return Ok(()),
                Ok(record) if record.stage.is_final() => {
                    bail!("change {change} ended in an unexpected stage: {record:?}")
                }
                Ok(_) | Err(_) => {}
            }
            if self.environment.clock.now() > deadline {
                bail!("change {change} did not reach stage {stage}: {record:?}");
            }
            self.environment.sleep(POLL).await;
        }
    }

    /// Returns all of the cluster's changes.
    pub async fn changes(&self) -> Result<Vec<ChangeRecord>, Error> {
        Ok(self.admin.changes().await?.changes)
    }
}
