//! The procedures that follow the loss, the recovery or the restore of a cluster.

use std::pin::pin;
use std::time::Duration;

use anyhow::Context as _;
use client::wire::{Code, ConfirmedReopenRequest, ServedBy, Stage, TOPICS_APPLICATION, TakeoverDryRun};
use client::{Admin, HttpRequest};
use futures::future::select;
use serde_json::{Value, json};

use super::Witness;
use super::application::{APPLICATION, EVENTS};
use super::audit::Loss;
use crate::oracles::watch::Finding;
use crate::workloads::context::stop_migrations;
use crate::workloads::kafka::run_through_losses;

impl Witness<'_> {
    /// Makes the remaining cluster serve, which must always be possible.
    pub(super) async fn survive(&self) -> anyhow::Result<()> {
        let side = 1 - self.context.destroyed().context("no cluster is lost")?;
        let admin = &self.clusters.sides[side];
        // The pages that were in flight must arrive first, because they change the findings.
        self.context.environment.sleep(Duration::from_secs(2)).await;
        self.model.lock().report(Loss::Values);
        let migrations = self.context.retry(|| admin.list_migrations()).await.migrations;
        let has_topics = (migrations.iter()).any(|it| it.application == TOPICS_APPLICATION && !it.stage.is_final());
        self.model.lock().may_split_transactions |= !has_topics;
        self.context.retry(|| self.take_next_step(admin)).await;
        self.clusters.open_second();
        if side == 1 {
            self.context.redirect_to_successor();
        }
        self.resume().await;
        self.repeat_latest().await;
        Ok(())
    }

    /// Makes a recovered or restored cluster serve.
    pub(super) async fn follow_rewind(&self) -> anyhow::Result<()> {
        // A restored cluster admits no members while it is paused, even if it has handed over.
        while self.context.destroyed() != Some(0) && self.clusters.sides[0].resume().await.is_err() {
            self.context.pause().await;
        }
        if self.context.destroyed().is_some() {
            // The cluster asks its successor again, so the operator must confirm that loss again.
            return self.survive().await;
        }
        self.resume().await;
        Ok(())
    }

    /// Checks that Kafka transactions stay whole, until an operation reports that they may not.
    pub(super) async fn check_transactions(&self) -> Result<(), Finding> {
        let excused = async {
            while !self.model.lock().may_split_transactions {
                self.context.pause().await;
            }
            Ok(())
        };
        let checked = run_through_losses(self.context);
        let result = select(pin!(checked), pin!(excused)).await.factor_first().0;
        result.or_else(|finding| self.model.lock().may_split_transactions.then_some(()).ok_or(finding))
    }

    /// Succeeds once the cluster serves.
    async fn take_next_step(&self, admin: &Admin) -> anyhow::Result<()> {
        let (handover, takeovers) = (admin.handover().await?, admin.takeovers().await?.takeovers);
        let migrations = admin.list_migrations().await?.migrations;
        let running = migrations
            .iter()
            .filter(|it| !it.stage.is_final() && !it.from.is_empty());
        let sources = std::collections::BTreeSet::from_iter(running.map(|it| &it.cluster));
        if let Some(takeover) = takeovers.iter().find(|it| it.stage == Stage::Ready) {
            let accept = self.accept_losses(admin, &takeover.cluster).await?;
            let path = format!("/v1/takeovers/{}/force", takeover.id);
            let _: Value = admin.http().post_json(&path, &json!({"accept": accept})).await?;
            self.context.record_outcome("forced takeover");
        } else if let Some(takeover) = takeovers.iter().find(|it| it.stage == Stage::Preparing) {
            admin.abort(takeover.id, None).await?;
        } else if handover.served_by != ServedBy::Itself {
            let awaited = admin.lineage().await?.awaited;
            for cluster in &awaited {
                self.accept_losses(admin, cluster).await?;
            }
            admin
                .reopen_confirmed(&ConfirmedReopenRequest::destroyed(awaited))
                .await?;
            self.context.record_outcome("reopening");
        } else if !sources.is_empty() {
            // A restore gives the source another id.
            for source in sources {
                self.accept_losses(admin, source).await?;
            }
            for name in [APPLICATION, TOPICS_APPLICATION] {
                stop_migrations(admin, name).await?;
            }
            self.context.record_outcome("stop without the source");
        } else {
            return Ok(());
        }
        anyhow::bail!("the cluster may need a further step")
    }

    /// Excuses the losses that the cluster reports for serving without `lost`, and returns their names.
    async fn accept_losses(&self, admin: &Admin, lost: &str) -> anyhow::Result<Vec<String>> {
        let path = format!("/v1/handover/peers/{lost}/gaps");
        let findings = match admin.http().get_json::<TakeoverDryRun>(&path).await {
            Err(error) if error.code() == Code::NotFound => Vec::new(),
            listed => listed?.findings,
        };
        tracing::info!("gaps: {findings:?}");
        let mut model = self.model.lock();
        for finding in &findings {
            model.may_split_transactions |= ["topics:records", "client-state"].contains(&finding.name.as_str());
            match finding.name.strip_prefix(APPLICATION) {
                _ if finding.name == EVENTS && finding.code == "later_events" => model.report(Loss::LaterEvents),
                _ if finding.name == EVENTS => model.report(Loss::Events),
                Some("" | ":rows") => model.report(Loss::Rows),
                Some(":timers") => model.report(Loss::Timers),
                Some(":calls") => model.report(Loss::Calls),
                Some(":replies") => model.report(Loss::Replies),
                Some(_) | None => {}
            }
        }
        Ok(findings.into_iter().map(|it| it.name).collect())
    }

    /// Ends the pauses that follow a loss or a rewind, except that of unknown idempotency keys.
    pub(super) async fn resume(&self) {
        let paths = [
            "/v1/resume".to_owned(),
            "/v1/calls/resume".to_owned(),
            format!("/v1/apps/{APPLICATION}/timers/held/resume"),
        ];
        for path in paths {
            let request = HttpRequest::post(path, "{}").header("content-type", "application/json");
            let resumed = self.clusters.send(&request).await;
            tracing::info!("{}: {:?}", request.path, resumed.map(drop));
        }
        self.repair_installation().await;
    }
}
