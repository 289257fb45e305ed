//! One of the two clusters of a migration.

use std::time::Duration;

use anyhow::{Context, bail};
use client::Admin;
use client::wire::{MigrationStatus, RevertRequest, RevertStage, Stage, TakeoverRequest};
use environment::Environment;

use crate::cli::connection::admin_at;
use crate::commands::apps::package::{Package, PlanOptions};
use crate::commands::demo::local_cluster::LocalCluster;
use crate::commands::demo::switched;

/// Interval for polling the progress of a migration or takeover.
const POLL: Duration = Duration::from_millis(20);

/// A cluster, with a client whose requests it handles even after it has handed over.
pub struct Side {
    pub cluster: LocalCluster,
    pub admin: Admin,
    environment: Environment,
}

impl Side {
    /// Installs an application in a new cluster.
    pub async fn new(cluster: LocalCluster, package: Package, environment: &Environment) -> anyhow::Result<Side> {
        let admin = admin_at(&cluster.addresses(), environment)?.here();
        let installed = package.plan(&admin, &PlanOptions::default()).await?;
        switched(&admin, installed, environment).await?;
        Ok(Side {
            cluster,
            admin,
            environment: environment.clone(),
        })
    }

    /// Waits until at least `count` migrations into this cluster run, and all of them follow live changes. Returns the
    /// number of rows written.
    pub async fn wait_until_following(&self, count: usize) -> anyhow::Result<u64> {
        loop {
            let all = self.admin.list_migrations().await?.migrations;
            let running: Vec<MigrationStatus> = all.into_iter().filter(|one| !one.stage.is_final()).collect();
            let tables = || running.iter().flat_map(|one| &one.tables);
            if let Some(reason) = tables().find_map(|table| table.stuck.as_ref()) {
                bail!("a migration has stopped at a row: {reason}");
            }
            if running.len() >= count && running.iter().all(|one| one.stage == Stage::Ready) {
                return Ok(tables().map(|table| table.written).sum());
            }
            self.environment.sleep(POLL).await;
        }
    }

    /// Makes this cluster take over the clients of `other`.
    pub async fn take_over(&self, other: &Side) -> anyhow::Result<()> {
        let request = TakeoverRequest {
            from: other.cluster.addresses(),
            ..TakeoverRequest::default()
        };
        let id = self.admin.take_over(&request).await?.change;
        loop {
            let all = self.admin.takeovers().await?.takeovers;
            match all.into_iter().find(|one| one.id == id) {
                Some(one) if one.stage == Stage::Switched => return Ok(()),
                Some(one) if one.stage.is_final() => bail!("the takeover failed: {}", one.last),
                Some(_) | None => self.environment.sleep(POLL).await,
            }
        }
    }

    /// Reverts this cluster's last takeover, and waits until the other cluster serves.
    pub async fn revert(&self) -> anyhow::Result<()> {
        let takeover = self.admin.takeovers().await?.takeovers.pop();
        let id = takeover.context("there is no takeover to revert")?.id;
        self.admin.revert_takeover(id, &RevertRequest::default()).await?;
        loop {
            match self.admin.lineage().await?.revert {
                Some(revert) if revert.stage == RevertStage::Completed => return Ok(()),
                Some(revert) if revert.stage.is_final() => bail!("the revert failed: {}", revert.message),
                Some(_) | None => self.environment.sleep(POLL).await,
            }
        }
    }
}
