//! `GET /v1/apps/{app}/activity` and `GET /v1/apps/{app}/logs`: the recent runs of an application's commands.

use axum::Json;
use client::wire::Code;
use machine::{Index, ReadError};
use serde::{Deserialize, Serialize};

use crate::cluster::status::{HealthHeaders, NO_STORE};
use crate::codes::ApiError;
use crate::http::error_sets::{ANY, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::service::Api;

/// The maximum number of lines in a response.
const LINES_MAX: usize = 200;

problems!(Problems: ANY, &[Code::UnknownApplication, Code::Unavailable]);

/// The response to `GET /v1/apps/{app}/activity`.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct ApplicationActivity {
    /// The name of the node that recorded the runs.
    node_name: String,
    /// The commands that ran, ordered by name.
    commands: Vec<CommandActivity>,
    /// Whether commands may be missing. A node records at most 512 commands of all applications.
    truncated: bool,
}

/// The recent runs of one command.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct CommandActivity {
    /// The command's name. Null combines all names that the application does not declare.
    #[schema(required = true)]
    command: Option<String>,
    /// The number of runs, including refusals and failures.
    runs: u64,
    /// The runs that the application refused.
    refusals: u64,
    /// The runs that failed, for example with a trap.
    failures: u64,
    /// The median execution time in microseconds, or null if no run was timed. It excludes queueing and replication.
    #[schema(required = true)]
    p50_us: Option<u64>,
    /// The 99th percentile of the execution time.
    #[schema(required = true)]
    p99_us: Option<u64>,
}

/// The response to `GET /v1/apps/{app}/logs`.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct ApplicationLog {
    /// At most 200 lines, newest first.
    lines: Vec<ApplicationLogLine>,
}

/// A line that a command logged, or the message of its failure.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct ApplicationLogLine {
    /// The command's name, or null if the application does not declare it.
    #[schema(required = true)]
    command: Option<String>,
    /// The index of the command's entry.
    index: u64,
    /// The entry's log time, in milliseconds since the Unix epoch.
    time_ms: u64,
    /// The application's version.
    version: u32,
    /// The error code of a failure, or null for a line that the application logged.
    #[schema(required = true)]
    failure: Option<String>,
    /// The first 500 bytes of the text. It can contain control characters.
    text: String,
}

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LogParameters {
    /// Return only the lines of this command.
    command: Option<String>,
    /// Return only failures.
    failures: Option<bool>,
}

impl Parameters for LogParameters {
    const NAMES: &'static [&'static str] = &["command", "failures"];
}

/// Get the outcomes and execution times of an application's commands
///
/// Covers the commands of the last hour that this node has applied since it started, whichever member received them. The
/// route needs no quorum.
#[utoipa::path(
    get, path = "/v1/apps/{app}/activity", tag = "applications", operation_id = "show_application_activity",
    responses((status = 200, description = "The runs of each command.", body = ApplicationActivity), Problems),
)]
pub(crate) async fn summary(
    api: Api,
    UrlPath(application): UrlPath<String>,
) -> Result<(HealthHeaders, Json<ApplicationActivity>), ApiError> {
    first_switch(&api, &application)?;
    let recent = api.cluster.recent_commands(&application);
    let commands = recent.commands.into_iter().map(|it| CommandActivity {
        command: it.command,
        runs: it.runs,
        refusals: it.refusals,
        failures: it.failures,
        p50_us: it.p50_us,
        p99_us: it.p99_us,
    });
    let activity = ApplicationActivity {
        node_name: api.cluster.catalog().node_name(api.cluster.status().node),
        commands: commands.collect(),
        truncated: recent.is_truncated,
    };
    Ok((NO_STORE, Json(activity)))
}

/// List the recent log lines and failures of an application's commands
///
/// A node retains each command's last 40 lines and 10 failures in memory, and returns those of the last hour. They can
/// contain any of the application's data, so the caller must be allowed to read all of its tables.
#[utoipa::path(
    get, path = "/v1/apps/{app}/logs", tag = "applications", operation_id = "list_application_logs",
    params(LogParameters),
    responses((status = 200, description = "The lines.", body = ApplicationLog), Problems),
)]
pub(crate) async fn logs(
    api: Api,
    UrlPath(application): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<LogParameters>,
) -> Result<(HealthHeaders, Json<ApplicationLog>), ApiError> {
    let since = first_switch(&api, &application)?;
    let lines = api
        .cluster
        .logged_lines(&application)
        .into_iter()
        // Earlier lines belong to a purged application of the same name.
        .filter(|line| since.is_some_and(|since| line.index >= since))
        .filter(|line| parameters.command.is_none() || line.command == parameters.command)
        .filter(|line| parameters.failures != Some(true) || line.failure.is_some())
        .take(LINES_MAX)
        .map(|line| ApplicationLogLine {
            command: line.command,
            index: line.index.0,
            time_ms: line.time.0,
            version: line.version.0,
            failure: line.failure.map(|code| code.name().to_owned()),
            text: line.text,
        });
    Ok((NO_STORE, Json(ApplicationLog { lines: lines.collect() })))
}

/// Returns the index of the application's oldest retained switch, or `None` if it has no active version.
fn first_switch(api: &Api, name: &str) -> Result<Option<Index>, ApiError> {
    let catalog = api.cluster.catalog();
    let application = catalog
        .applications
        .get(name)
        .ok_or_else(|| ReadError::UnknownApplication(name.to_owned()))?;
    Ok(application
        .active
        .and(application.history.first())
        .map(|(index, _)| *index))
}
