//! The client of the application `tickets`, whose tables have remainders during the migration.
//!
//! The application compares its reshaped table and its moved table with a model in every command. The model is a row of
//! a third table, so it is migrated with them.

use std::sync::atomic::Ordering;

use client::Admin;
use client::wire::{CommandOutcome, CommandReply, Stage};
use serde_json::json;

use super::Client;
use super::clusters::{Clusters, Session};
use crate::oracles::watch::Finding;
use crate::workloads::context::{ensure, post_json};
use crate::workloads::reverts::application::{APPLICATION, Batch};
use crate::workloads::reverts::model::{Operation, State};
use crate::workloads::reverts::plan;

/// The version that is reverted before the migration, and activated again after it.
const LOSSY_VERSION: u16 = 2;

/// The groups of keys, which name what the old version does to them. Half of the closed tickets are opened again.
const GROUPS: [&str; 3] = ["open", "closed", "deleted"];
/// The number of keys in each group. It exceeds the number of steps, so some values of every group must survive.
const KEYS: u64 = 14;

const REMAINDERS: &str = "each version reads its own values after a cutover";

fn keys() -> impl Iterator<Item = String> {
    let group = |group| (0..KEYS).map(move |number| format!("{group}{number}"));
    GROUPS.into_iter().flat_map(group)
}

pub(super) struct Tickets<'c> {
    clusters: &'c Clusters<'c>,
    session: Session,
    /// The number of tickets that have been closed, and of those that have been deleted.
    displaced: u64,
}

impl<'c> Tickets<'c> {
    pub async fn new(clusters: &'c Clusters<'c>) -> Result<Self, Finding> {
        Ok(Tickets {
            clusters,
            session: Session::open(clusters).await?,
            displaced: 0,
        })
    }

    /// Upgrades the first cluster, gives every ticket values that the old version cannot represent, and reverts.
    pub async fn create_remainders(&mut self) -> Result<(), Finding> {
        let (context, admin) = (self.clusters.context, &self.clusters.sides[0]);
        // The lossy version creates the other half.
        let existing = keys().step_by(2).map(|key| (key, Operation::Increment));
        self.submit(existing.collect()).await?;
        let change = self.upgrade(admin).await?;
        self.create_values().await?;
        context.retry(|| revert(admin, change)).await;
        Ok(())
    }

    /// Gives every ticket values that only the active version can represent.
    pub async fn create_values(&mut self) -> Result<(), Finding> {
        let values = |key: String| {
            let detail = Operation::SetDetail(1 + self.clusters.context.below(1000));
            [(key.clone(), detail), (key, Operation::SetState(State::Held))]
        };
        let operations = keys().flat_map(values).collect();
        self.submit(operations).await
    }

    /// Activates the lossy version in the cluster of `admin`, and returns the id of the change.
    pub async fn upgrade(&mut self, admin: &Admin) -> Result<u64, Finding> {
        loop {
            if let Some(change) = self.clusters.context.retry(|| plan(admin, LOSSY_VERSION, 0)).await {
                self.verify().await?;
                return Ok(change);
            }
            self.clusters.back_off().await;
        }
    }

    /// Changes a ticket that the running client does not use.
    pub async fn change_spare(&mut self, operation: Operation) -> Result<(), Finding> {
        self.submit(vec![("spare".to_owned(), operation)]).await
    }

    async fn submit(&mut self, operations: Vec<(String, Operation)>) -> Result<(), Finding> {
        let traps_in = None;
        let payload = json!(Batch { operations, traps_in });
        tracing::debug!("tickets: {payload}");
        let request = post_json(format!("/v1/apps/{APPLICATION}/commands/write"), &payload);
        let reply: CommandReply = self.clusters.call(&self.session.number(request)).await?;
        ensure(reply.outcome == CommandOutcome::Applied, REMAINDERS, || {
            String::from_utf8_lossy(&reply.reply).into_owned()
        })
    }
}

impl Client for Tickets<'_> {
    const PAUSE_MS_MAX: u64 = 800;

    async fn write(&mut self) -> Result<(), Finding> {
        let context = self.clusters.context;
        let (group, operation) = match context.below(3) {
            0 => (context.pick(&GROUPS), Operation::Increment),
            1 => (context.pick(&GROUPS), Operation::SetDetail(1 + context.below(1000))),
            _ => ("open", Operation::SetState(context.pick(&[State::Open, State::Held]))),
        };
        let key = format!("{group}{}", context.below(KEYS));
        self.submit(vec![(key, operation)]).await
    }

    async fn verify(&mut self) -> Result<(), Finding> {
        self.submit(Vec::new()).await
    }

    /// Displaces one reverted value and deletes one row, so that each period between two steps has both.
    async fn reconfigure(&mut self) -> Result<(), Finding> {
        let number = self.displaced;
        self.displaced += 1;
        let mut operations = vec![
            (format!("closed{number}"), Operation::SetState(State::Closed)),
            (format!("deleted{number}"), Operation::Delete),
        ];
        if self.clusters.has_next_tickets.load(Ordering::Relaxed) {
            // The serving version writes its own values, and creates a row again within the command.
            let detail = Operation::SetDetail(1 + number);
            operations.extend([(format!("deleted{number}"), detail), (format!("open{number}"), detail)]);
        }
        if number % 2 == 1 {
            self.submit(operations).await?;
            operations = vec![(format!("closed{number}"), Operation::SetState(State::Open))];
        }
        self.submit(operations).await
    }
}

/// Succeeds once a change is reverted; until then, requests its revert.
async fn revert(admin: &Admin, change: u64) -> anyhow::Result<()> {
    let changes = admin.changes().await?.changes;
    if !changes.iter().any(|it| it.id == change && it.stage == Stage::Reverted) {
        admin.revert(change, None).await?;
    }
    Ok(())
}
