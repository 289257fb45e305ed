//! Migrations and planned cutovers. They accept no loss.

use anyhow::Context as _;
use client::wire::{FinalizeRequest, MigrationPlan, RevertRequest, Stage, TakeoverRequest, TopicMigrationRequest};
use futures::future::join;

use super::Witness;
use super::application::APPLICATION;
use super::audit::Loss;
use super::clusters::Side;

impl Witness<'_> {
    pub(super) async fn follow(&self, serving: Side) -> anyhow::Result<()> {
        let (target, from) = (&self.clusters.sides[1 - serving], self.clusters.addresses(serving));
        if self.clusters.has_topics {
            let request = TopicMigrationRequest::new(from.clone()).following();
            let planned = target.plan_topic_migration(&request).await;
            tracing::info!("follow the topics: {planned:?}");
        }
        let mut running = target.list_migrations().await?.migrations;
        running.retain(|it| it.application == APPLICATION && !it.stage.is_final());
        if let Some(migration) = running.pop() {
            if migration.trouble.is_none() {
                return Ok(());
            }
            target.abort(migration.id, None).await?;
        }
        let mut plan = MigrationPlan::new(from, APPLICATION).following();
        (plan.overwrite, plan.accept_restored_source) = (true, true);
        plan.page_size = self.context.pick(&[None, Some(5)]);
        target.start_migration(&plan).await?;
        Ok(())
    }

    pub(super) async fn cut_over(&self, serving: Side) -> anyhow::Result<()> {
        let request = TakeoverRequest {
            from: self.clusters.addresses(serving),
            hold_ms: Some(self.context.pick(&[1000, 5000])),
            leave_behind: Vec::new(),
        };
        join(self.clusters.sides[1 - serving].take_over(&request), self.send_burst())
            .await
            .0?;
        Ok(())
    }

    async fn open_cutover(&self, serving: Side) -> anyhow::Result<u64> {
        let takeovers = self.clusters.sides[serving].takeovers().await?.takeovers;
        let open = takeovers.iter().rfind(|it| it.stage == Stage::Switched);
        Ok(open.context("no cutover is open")?.id)
    }

    pub(super) async fn revert_cutover(&self, serving: Side) -> anyhow::Result<()> {
        let (admin, id) = (&self.clusters.sides[serving], self.open_cutover(serving).await?);
        join(admin.revert_takeover(id, &RevertRequest::default()), self.send_burst())
            .await
            .0?;
        // The other cluster plans its takeover in the background.
        self.context.environment.sleep(std::time::Duration::from_secs(1)).await;
        Ok(())
    }

    pub(super) async fn finalize_cutover(&self, serving: Side) -> anyhow::Result<()> {
        let (admin, id) = (&self.clusters.sides[serving], self.open_cutover(serving).await?);
        self.model.lock().report_for_ever(Loss::Values);
        admin.finalize_takeover(id, &FinalizeRequest::default()).await?;
        Ok(())
    }
}
