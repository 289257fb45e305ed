//! The scenes that the visitor watches. They end with version 1 active, so that the visitor can repeat the upgrade.
//!
//! The visitor can act on the cluster at any time. A scene that cannot continue is therefore skipped, and is not a failure
//! of the demo.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use client::Admin;
use client::wire::{ChangeRecord, RehearsalRequest, Stage};
use environment::{Environment, timeout};

use super::releases::{BROKEN, WITH_FEE};
use super::upgrade;
use crate::cli::output::{grouped, progress};
use crate::commands::apps::package::PlanOptions;
use crate::commands::demo::local_cluster::LocalCluster;
use crate::commands::demo::wait_for_catch_up;

/// The minimum number of commands in the rehearsal.
const REHEARSED: u64 = 100;
/// The time limit for a change to reach the state that a scene waits for.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// The poll interval for a change.
const POLL: Duration = Duration::from_millis(100);

pub struct Scenes<'a> {
    pub admin: &'a Admin,
    pub environment: &'a Environment,
    /// The time that the visitor has to look at each step.
    pub pause: Duration,
}

impl Scenes<'_> {
    /// Plays all scenes. If the future is dropped, a node may remain stopped.
    pub async fn play(&self, cluster: &mut LocalCluster) {
        self.introduce("1/4: upgrading the ledger to version 2, with a rehearsal (see Changes)")
            .await;
        let upgrade = unless_failed(self.upgrade().await);
        self.introduce("2/4: killing the leader (see Overview)").await;
        unless_failed(self.kill_leader(cluster).await);
        if let Some(change) = upgrade {
            self.introduce("3/4: reverting the ledger to version 1 (see Changes)")
                .await;
            unless_failed(self.revert(change).await);
        }
        self.introduce("4/4: upgrading to version 3, which is broken on purpose (see Changes)")
            .await;
        unless_failed(self.deploy_broken().await);
    }

    /// Announces a scene, and gives the visitor time to open its page.
    async fn introduce(&self, scene: &str) {
        progress(format!("\nIn {} s, scene {scene}", self.pause.as_secs()));
        self.environment.sleep(self.pause).await;
    }

    async fn upgrade(&self) -> anyhow::Result<u64> {
        let options = PlanOptions {
            rehearse: Some(RehearsalRequest {
                commands: Some(REHEARSED),
                ..RehearsalRequest::default()
            }),
            ..PlanOptions::default()
        };
        let id = WITH_FEE.package(upgrade::VERSION)?.plan(self.admin, &options).await?;
        progress(format!("  change {id} is rehearsing version 2 on the live transfers"));
        let has_switched = |change: &ChangeRecord| change.switch_index.is_some();
        let has_samples = |change: &ChangeRecord| change.rehearsal.as_ref().is_some_and(|it| !it.samples.is_empty());
        self.until(id, |change| has_samples(change) || has_switched(change))
            .await?;
        progress("  the replies differ, because version 2 charges a fee; the change is waiting for approval");
        self.environment.sleep(self.pause).await;
        let reason = "The fee of one cent is intended".to_owned();
        // This fails if the visitor has already approved or aborted the change, which the wait then detects.
        let _ = self.admin.approve(id, Some(reason)).await;
        let index = self.until(id, has_switched).await?.switch_index.unwrap_or_default();
        progress(format!("  approved, and switched at index {}", grouped(index)));
        Ok(id)
    }

    async fn kill_leader(&self, cluster: &mut LocalCluster) -> anyhow::Result<()> {
        let leader = cluster.leader().await?;
        let name = cluster.nodes()[leader].name().to_owned();
        cluster.kill(leader)?;
        progress(format!("  killed node {name} with SIGKILL"));
        self.environment.sleep(self.pause).await;
        cluster.restart(leader).await?;
        wait_for_catch_up(cluster, leader, self.environment).await?;
        progress(format!("  restarted node {name}, which has caught up"));
        Ok(())
    }

    async fn revert(&self, id: u64) -> anyhow::Result<()> {
        if self.admin.change(id).await?.stage != Stage::Reverted {
            self.admin.revert(id, Some("Demonstrating a revert".to_owned())).await?;
        }
        self.until(id, |change| change.stage == Stage::Reverted).await?;
        progress("  version 1 is active again, with every transfer that version 2 applied");
        Ok(())
    }

    async fn deploy_broken(&self) -> anyhow::Result<()> {
        let ledger = self.admin.app("ledger").await?;
        let is_untouched = ledger.in_force == Some(1) && ledger.change.is_none();
        ensure!(
            is_untouched,
            "another change has upgraded the ledger, or is in progress"
        );
        let package = BROKEN.package(upgrade::VERSION + 1)?;
        // This version also fails to convert some accounts, for which the row check would block the switch.
        let options = PlanOptions {
            skip_scan: true,
            ..PlanOptions::default()
        };
        let id = package.plan(self.admin, &options).await?;
        let change = self.until(id, |change| change.stage == Stage::Reverted).await?;
        progress(match change.reverted {
            Some(at) => format!(
                "  version 3 trapped, and was reverted automatically at index {}",
                grouped(at.index)
            ),
            None => format!("  change {id} was reverted"),
        });
        Ok(())
    }

    /// Polls a change until `done` returns true. Fails if the change ends first, or after [`WAIT_MAX`].
    async fn until(&self, id: u64, done: impl Fn(&ChangeRecord) -> bool) -> anyhow::Result<ChangeRecord> {
        let polling = async {
            loop {
                let change = self.admin.change(id).await?;
                if done(&change) {
                    return Ok(change);
                }
                ensure!(!change.stage.is_final(), "another client has ended change {id}");
                self.environment.sleep(POLL).await;
            }
        };
        let polled = timeout(self.environment, WAIT_MAX, polling).await;
        polled.map_err(|_| anyhow!("change {id} is blocked, and its page in the console shows why"))?
    }
}

fn unless_failed<T>(result: anyhow::Result<T>) -> Option<T> {
    let report = |error: &anyhow::Error| progress(format!("  skipping the rest of this scene: {error:#}"));
    result.inspect_err(report).ok()
}
