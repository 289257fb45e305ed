//! `GET /v1/apps/{app}/usage`

use axum::Json;
use client::wire::{
    ApplicationUsage, CommandUsage, ConsistencyParameter, ConsumerUsage, PlanCheck, UsageList, Verdict,
};
use machine::{Consistency, Index, PlanApplication, Read, ReadValue, Safeguards, Usage, change};

use crate::codes::{self, ApiError};
use crate::http::consistency;
use crate::http::error_sets::{READ, problems};
use crate::http::extract::{UrlPath, UrlQuery};
use crate::service::Api;
use crate::tables::timers;

problems!(Problems: READ);

/// Get an application's usage
///
/// For each command and payload version that has ever run, returns the number of runs and the log time of the latest. A
/// retry that was served from its session is not counted again. Also returns each named consumer of the application's
/// streams, with the event version that it receives. `timers` counts the pending timers of each command and payload
/// version.
#[utoipa::path(
    get, path = "/v1/apps/{app}/usage", tag = "applications", operation_id = "show_usage",
    params(ConsistencyParameter),
    responses((status = 200, description = "The usage by command and version, and by consumer.", body = ApplicationUsage), Problems),
)]
pub(crate) async fn show(
    api: Api,
    UrlPath(application): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<ConsistencyParameter>,
) -> Result<Json<ApplicationUsage>, ApiError> {
    let (index, used) = read(&api, &application, consistency(parameters.consistency)).await?;
    let pending = timers::count(&api, &application).await?;
    let (consumers, catalog) = (api.cluster.consumers(), api.cluster.catalog());
    let prefix = format!("{application}.");
    let of_application = consumers.iter().filter(|(stream, ..)| stream.starts_with(&prefix));
    let readers = of_application.map(|(stream, name, consumer)| {
        let pin = catalog.pin(stream, name);
        ConsumerUsage {
            stream: stream.to_owned(),
            name: name.to_owned(),
            event_version: pin.unwrap_or_else(|| catalog.event_version(stream)),
            pinned: pin.is_some(),
            last_ms: consumer.committed.0,
        }
    });
    let usage = UsageList {
        index: index.0,
        application,
        commands: used.into_iter().map(record).collect(),
        consumers: readers.collect(),
    };
    Ok(Json(ApplicationUsage::new(usage, pending.counts, pending.is_truncated)))
}

async fn read(api: &Api, application: &str, consistency: Consistency) -> Result<(Index, Vec<Usage>), ApiError> {
    let application = application.to_owned();
    let result = api.read(Read::Usage { application }, consistency).await?;
    match result.value {
        ReadValue::Usage(used) => Ok((result.index, used)),
        ReadValue::Document(_)
        | ReadValue::Pairs { .. }
        | ReadValue::Reply(_)
        | ReadValue::Refused(_)
        | ReadValue::Feed { .. }
        | ReadValue::Remainders(_) => Err(codes::wrong_value()),
    }
}

/// Reports when each table that a plan drops was last written.
pub(crate) fn check_dropped_tables(
    api: &Api,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    now_ms: u64,
) -> Vec<PlanCheck> {
    let catalog = api.cluster.catalog();
    let dropped = change::tables_dropped(&catalog, plan, safeguards).into_iter();
    let checks = dropped.map(|(table, written)| {
        let when = match written.map(|hour| now_ms.saturating_sub(hour.0) / 3_600_000) {
            None => "has not been written since tracking began".to_owned(),
            Some(0) => "was last written within the past hour".to_owned(),
            Some(hours) => format!("was last written {hours} hours ago"),
        };
        PlanCheck::new(
            "table_usage",
            Verdict::Met,
            format!("table {table}, which is dropped, {when}"),
        )
    });
    checks.collect()
}

/// Returns a warning for each command that a plan drops although clients have sent it.
pub(crate) async fn check_dropped_commands(
    api: &Api,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    now_ms: u64,
) -> Result<Vec<PlanCheck>, ApiError> {
    let catalog = api.cluster.catalog();
    let dropped = change::dropped(&catalog, plan, safeguards);
    if dropped.is_empty() {
        return Ok(Vec::new());
    }
    let (_, used) = read(api, &plan.manifest.application, Consistency::Linearizable).await?;
    let dropped = used
        .into_iter()
        .filter(|used| dropped.contains(&(used.command.as_str(), used.version)));
    let checks = dropped.map(|used| {
        PlanCheck::new(
            "usage",
            Verdict::Warning,
            format!(
                "clients have sent version {} of command {} {} times, most recently {} s ago in log time: they would \
                 be rejected",
                used.version,
                used.command,
                used.count,
                now_ms.saturating_sub(used.last.0) / 1000
            ),
        )
    });
    Ok(checks.collect())
}

fn record(used: Usage) -> CommandUsage {
    CommandUsage {
        command: used.command,
        version: used.version,
        count: used.count,
        last_ms: used.last.0,
    }
}
