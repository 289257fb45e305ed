//! `seachange call list` and `call show`.

use std::time::Duration;

use client::Admin;
use client::wire::{CallCount, CallRecord, CallSummary, CallsParameters};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::{compat, output};

/// Arguments of `call list`.
#[derive(Debug, clap::Args)]
pub struct ListArguments {
    /// Name of the application
    pub app: Option<String>,
    /// List only the calls whose result the application has not accepted
    #[arg(long, requires = "app")]
    pub failed: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Arguments of `call show`.
#[derive(Debug, clap::Args)]
pub struct ShowArguments {
    /// Name of the application
    pub app: String,
    /// Key of the call
    pub key: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl ListArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(environment)?;
        let Some(application) = &self.app else {
            let summary = admin.call_summary().await?;
            return self.cluster.print(&summary, describe_summary(&summary));
        };
        print_calls(&admin, application, self.failed, self.cluster.json).await
    }
}

/// Prints an application's calls as a table, or as one JSON object per line.
pub(crate) async fn print_calls(admin: &Admin, application: &str, only_failed: bool, json: bool) -> anyhow::Result<()> {
    let (mut parameters, mut rows) = (CallsParameters::default(), Vec::new());
    (parameters.failed, parameters.limit) = (only_failed, Some(1000));
    loop {
        let page = admin.calls(application, &parameters).await?;
        for call in page.calls {
            if json {
                output::json(&call)?;
                continue;
            }
            let (key, state) = (output::one_line(&call.key).into_owned(), state_of(&call));
            rows.push([key, call.endpoint, output::date(call.requested_at_ms), state]);
        }
        parameters.cursor = page.next;
        if parameters.cursor.is_none() {
            break;
        }
    }
    if json {
        Ok(())
    } else if rows.is_empty() {
        let kind = if only_failed { "failed" } else { "pending or failed" };
        output::line(format!("{application} has no {kind} calls."))
    } else {
        output::line(output::table(["key", "endpoint", "requested", "state"], rows))
    }
}

impl ShowArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let mut parameters = CallsParameters::default();
        parameters.key = Some(self.key.clone());
        let mut list = self.cluster.admin(environment)?.calls(&self.app, &parameters).await?;
        let Some(call) = list.calls.pop() else {
            let what = format!("{} has no call with the key {:?}", self.app, self.key);
            let remedy = format!(
                "It may have ended. List the calls with `seachange call list {}`.",
                self.app
            );
            return Err(CliError::failed(what, remedy).with_code("not_found").into());
        };
        let mut fields = vec![
            ("key", output::one_line(&call.key).into_owned()),
            ("idempotency key", call.id.clone()),
            ("state", state_of(&call)),
            ("requested", output::date(call.requested_at_ms)),
            ("deadline", output::date(call.deadline_ms)),
            ("request", call.request.to_string()),
        ];
        fields.extend(
            call.next_attempt_in_ms
                .map(|ms| ("next attempt", format!("in {}", seconds(ms)))),
        );
        fields.extend(call.failure.as_ref().map(|it| ("result", it.result.to_string())));
        self.cluster.print(&call, output::fields(fields))
    }
}

fn seconds(ms: u64) -> String {
    humantime::format_duration(Duration::from_secs(ms / 1000)).to_string()
}

fn state_of(call: &CallRecord) -> String {
    let state = match (&call.failure, &call.last_error) {
        (Some(failure), _) if failure.code == "no_handler" => match failure.result["gave_up"].as_str() {
            Some(reason) => format!("failed: gave up ({reason})"),
            None => format!("failed: status {}", failure.result["response"]["status"]),
        },
        (Some(failure), _) if failure.message.is_empty() => format!("failed: {}", failure.code),
        (Some(failure), _) => format!("failed: {}: {}", failure.code, failure.message),
        (None, Some(reason)) if compat::is_held(reason) => reason.clone(),
        (None, Some(error)) => format!("pending: attempt {} failed: {error}", call.failed_attempts),
        (None, None) => "pending".to_owned(),
    };
    output::one_line(&state).into_owned()
}

fn describe_summary(summary: &CallSummary) -> String {
    let row = |count: &CallCount| {
        let (pending, failed) = (output::grouped(count.pending), output::grouped(count.failed));
        let oldest = count.oldest_ms.map(seconds).unwrap_or_default();
        [
            count.application.clone(),
            count.endpoint.clone(),
            pending,
            failed,
            oldest,
        ]
    };
    let mut text = if summary.counts.is_empty() {
        "There are no pending or failed calls.".to_owned()
    } else {
        let heading = ["application", "endpoint", "pending", "failed", "oldest"];
        output::table(heading, summary.counts.iter().map(row))
    };
    if summary.paused {
        text += "\nAll calls are paused: `seachange call resume` resumes them.";
    } else if !summary.paused_endpoints.is_empty() {
        text += &format!("\nPaused endpoints: {}", summary.paused_endpoints.join(", "));
    }
    text
}

/// Returns the lines of `app show` that describe the endpoints of a version, and the application's calls.
pub(crate) async fn describe_application(admin: &Admin, application: &str, version: u32) -> anyhow::Result<String> {
    let mut declared = admin.internal_commands(application).await?.endpoints;
    if declared.is_empty() {
        return Ok(String::new());
    }
    let summary = admin.call_summary().await?;
    let own = || summary.counts.iter().filter(|count| count.application == application);
    let mut endpoints = declared.remove(&version).unwrap_or_default();
    endpoints.extend(own().map(|count| count.endpoint.clone()));
    let line = |endpoint: &String| {
        let count = own().find(|count| count.endpoint == *endpoint);
        let (pending, failed) = count.map_or((0, 0), |count| (count.pending, count.failed));
        let is_paused = summary.paused || summary.paused_endpoints.contains(endpoint);
        let paused = if is_paused { " (paused)" } else { "" };
        format!("\ncalls to {endpoint}{paused}: {pending} pending, {failed} failed")
    };
    Ok(endpoints.iter().map(line).collect())
}
