//! Reads the cluster's final state through the public HTTP API.

use std::collections::BTreeMap;

use anyhow::Context;
use client::Admin;
use client::wire::Row;
use environment::Environment;

use crate::commands::demo::ledger::{Account, Transferred};
use crate::commands::demo::local_cluster::LocalCluster;
use crate::commands::demo::{compare_nodes, each_row};

/// The cluster's final state.
pub struct FinalState {
    /// Every event of `ledger.transfers`.
    pub events: Vec<Transferred>,
    /// Every account.
    pub accounts: BTreeMap<String, Account>,
    /// Whether all nodes report the same digest at the same index.
    pub digests_equal: bool,
}

/// Waits for the nodes to converge, and reads the stream and the accounts.
pub async fn read_final_state(cluster: &LocalCluster, environment: &Environment) -> anyhow::Result<FinalState> {
    let (digests_equal, admin) = compare_nodes(cluster, environment).await?;
    Ok(FinalState {
        events: events(&admin).await?,
        accounts: accounts(&admin).await?,
        digests_equal,
    })
}

/// Returns the sum of all balances, in cents.
pub async fn balance_sum(admin: &Admin) -> anyhow::Result<i64> {
    Ok(accounts(admin).await?.values().map(|account| account.balance).sum())
}

async fn events(admin: &Admin) -> anyhow::Result<Vec<Transferred>> {
    let mut reader = admin.events("ledger.transfers", 0, false);
    let mut events = Vec::new();
    while let Some(event) = reader.next().await? {
        anyhow::ensure!(
            event.offset == events.len() as u64,
            "the stream has a gap: {} events are followed by offset {}",
            events.len(),
            event.offset
        );
        let parsed = serde_json::from_slice(&event.value);
        events.push(parsed.with_context(|| format!("event {} is not a valid transfer", event.offset))?);
    }
    Ok(events)
}

async fn accounts(admin: &Admin) -> anyhow::Result<BTreeMap<String, Account>> {
    let mut accounts = BTreeMap::new();
    let take = |row: &Row| {
        let id = String::from_utf8_lossy(&row.key).into_owned();
        let account = serde_json::from_slice(&row.document);
        accounts.insert(id.clone(), account.with_context(|| format!("account {id} is invalid"))?);
        anyhow::Ok(())
    };
    each_row(admin, "ledger", "accounts", take).await?;
    Ok(accounts)
}
