//! `seachange call retry` and `call cancel`.

use client::Admin;
use client::wire::{CallKeys, CallsParameters, Code};
use environment::Environment;
use machine::calls::Action;
use machine::limits::CALLS_OF_ENTRY_MAX;

use crate::cli::connection::{ClusterFlags, explain};

/// Arguments of `call retry` and `call cancel`.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("selection").required(true).args(["key", "failed", "all"])))]
pub struct Selection {
    /// Name of the application
    pub app: String,
    /// Key of the call
    pub key: Option<String>,
    /// Select all failed calls of the application
    #[arg(long)]
    pub failed: bool,
    /// Select all pending and failed calls of the application
    #[arg(long)]
    pub all: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Selection {
    pub(super) async fn run(self, action: Action, environment: &Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(environment)?;
        let count = match &self.key {
            Some(key) => {
                let sent = self.send(&admin, action, &CallKeys::new([key])).await;
                sent.map_err(|error| {
                    let is_unknown_key = error.code() == Code::NotFound;
                    let mut error = explain(error);
                    // The general remedy for this code suggests a newer node.
                    error.remedy.retain(|_| !is_unknown_key);
                    error
                })?;
                1
            }
            None => self.send_all(&admin, action).await?,
        };
        let done = match action {
            Action::Retry => "retried",
            Action::Cancel => "cancelled",
        };
        let result = serde_json::json!({"application": self.app, "action": action.name(), "calls": count});
        self.cluster
            .print(&result, format!("calls of {} {done}: {count}", self.app))
    }

    /// Applies the action to the selected calls, one page at a time, and returns their number.
    async fn send_all(&self, admin: &Admin, action: Action) -> Result<usize, client::Error> {
        let (mut parameters, mut count) = (CallsParameters::default(), 0);
        (parameters.failed, parameters.limit) = (self.failed, Some(CALLS_OF_ENTRY_MAX));
        loop {
            let mut page = admin.calls(&self.app, &parameters).await?;
            // A retry of these would have to send them a second time.
            page.calls.retain(|call| {
                let has_no_handler = call.failure.as_ref().is_some_and(|it| it.code == "no_handler");
                !(action == Action::Retry && has_no_handler && call.request["at_most_once"] == true)
            });
            if !page.calls.is_empty() {
                let keys = CallKeys::new(page.calls.iter().map(|call| &call.key));
                match self.send(admin, action, &keys).await {
                    Ok(()) => count += page.calls.len(),
                    // These calls have ended since they were listed.
                    Err(error) if error.code() == Code::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
            if page.next.is_none() {
                return Ok(count);
            }
            parameters.cursor = page.next;
        }
    }

    async fn send(&self, admin: &Admin, action: Action, keys: &CallKeys) -> Result<(), client::Error> {
        match action {
            Action::Retry => admin.retry_calls(&self.app, keys).await.map(drop),
            Action::Cancel => admin.cancel_calls(&self.app, keys).await.map(drop),
        }
    }
}
