//! `/v1/kafka-migrations`: starting and switching a migration from a Kafka cluster.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use client::wire::{Code, KafkaMigrationReport, KafkaMigrationRequest, KafkaSwitchRequest, Planned};
use machine::migration::kafka_import::STALE;
use machine::migration::model::kafka_import::{ImportKafka, KafkaSource};
use machine::{Action, Body, Catalog, Feature, Right, Stage, TimeMs};

use super::principals::Mapping;
use super::source::Source;
use super::{assessment, late_records};
use crate::codes::{self, ApiError};
use crate::http::check_numbers;
use crate::http::error_sets::{WRITE, problems};
use crate::http::extract::UrlPath;
use crate::kafka::brokers;
use crate::routing::forward::Forward;
use crate::service::{Api, Written};

problems!(Problems: WRITE, &[Code::ChangeRefused, Code::UnknownChange]);

/// The time for which a switch waits for the last records to be copied and verified.
const SWITCH_WAIT_MAX: Duration = Duration::from_secs(5);
const SWITCH_RETRY: Duration = Duration::from_millis(250);
const LISTED_MAX: usize = 5;

fn invalid(reason: impl AsRef<str>) -> ApiError {
    codes::from_rejection("migration_invalid", reason.as_ref())
}

fn unreadable(reason: String) -> ApiError {
    invalid(format!("cannot read the source: {reason}"))
}

/// Copy the topics of a Kafka cluster
///
/// Records keep their offsets, and the source is followed until the switch. The migration is controlled under
/// `/v1/migrations`. A repeated request changes its selection, and deletes the copies that are no longer selected.
#[utoipa::path(
    post, path = "/v1/kafka-migrations", tag = "migrations", operation_id = "plan_kafka_migration",
    request_body(content = KafkaMigrationRequest, description = "The options.", example = json!({"from": ["127.0.0.1:9092"]})),
    responses((status = 200, description = "The migration's id.", body = Planned), Problems),
)]
pub(crate) async fn plan(api: Api, request: Request) -> Result<Written<Planned>, ApiError> {
    let (request, input) = parse_plan(&api, request).await?;
    if !input.principals.is_empty() {
        return Err(ApiError::malformed(
            "a migration does not store `principals`: send them with the switch",
        ));
    }
    let (rate, deadline) = (
        input.records_per_second,
        input.within_ms.map(|ms| TimeMs(api.now().log.0.saturating_add(ms))),
    );
    let (_, source, _) = connect(&api, &request, input).await?;
    api.propose_plan(request, Body::ImportKafka(ImportKafka::Plan { source, rate, deadline }))
        .await
}

/// Dry-run a migration from Kafka
///
/// Lists the topics, configs, groups and ACLs that cannot be copied, and the differences that can make clients fail. Reads
/// only the first records of each partition.
#[utoipa::path(
    post, path = "/v1/kafka-migrations/dry-run", tag = "migrations", operation_id = "dry_run_kafka_migration",
    request_body(content = KafkaMigrationRequest, description = "The options.", example = json!({"from": ["127.0.0.1:9092"]})),
    responses((status = 200, description = "The findings.", body = KafkaMigrationReport), Problems),
)]
pub(crate) async fn dry_run(api: Api, request: Request) -> Result<Written<KafkaMigrationReport>, ApiError> {
    let (request, input) = parse_plan(&api, request).await?;
    let mapping = Mapping::new(&input.principals).map_err(ApiError::malformed)?;
    let (source, planned, catalog) = connect(&api, &request, input).await?;
    Box::pin(assessment::of_plan(&api, source, &planned, &mapping, &catalog))
        .await
        .map(Written::Unchanged)
        .map_err(unreadable)
}

async fn parse_plan(api: &Api, request: Request) -> Result<(Forward, KafkaMigrationRequest), ApiError> {
    let request = api.buffer_json(request, "a migration").await?;
    let input: KafkaMigrationRequest =
        request.parse_json("{\"from\": [brokers], \"include\", \"exclude\", \"rename\", \"acls\", ...}")?;
    check_numbers([input.records_per_second, input.within_ms])?;
    Ok((request, input))
}

async fn connect(
    api: &Api,
    request: &Forward,
    input: KafkaMigrationRequest,
) -> Result<(Source, KafkaSource, Arc<Catalog>), ApiError> {
    let mut planned = KafkaSource {
        cluster: String::new(),
        brokers: input.from,
        included: input.include.into_iter().collect(),
        excluded: input.exclude.into_iter().collect(),
        renamed: input.rename,
        copies_acls: input.acls,
    };
    planned.validate().map_err(ApiError::malformed)?;
    let catalog = api.initialized_catalog().await?;
    authorize(api, request, &catalog, &planned)?;
    if !catalog.has(Feature::KafkaImports) {
        return Err(invalid(
            "a migration from Kafka requires cluster level 4: see `seachange level`",
        ));
    }
    if brokers::members(&catalog).next().is_none() {
        return Err(invalid("this cluster has no Kafka port: start its nodes with --kafka"));
    }
    let source = Box::pin(Source::open(api, &planned)).await.map_err(unreadable)?;
    planned.cluster.clone_from(&source.cluster);
    catalog.check_kafka_import(&planned).map_err(invalid)?;
    Ok((source, planned, catalog))
}

/// Requires an administrator if the findings would list ACLs.
fn authorize(api: &Api, request: &Forward, catalog: &Catalog, planned: &KafkaSource) -> Result<(), ApiError> {
    if planned.copies_acls {
        api.require(catalog, &request.principal(), &Action::to(Right::Administer))?;
    }
    Ok(())
}

/// Switch from a Kafka cluster
///
/// Copies the group offsets and ACLs, and opens the topics to producers. The source's clients must have stopped. The
/// request is idempotent.
#[utoipa::path(
    post, path = "/v1/kafka-migrations/{migration}/switch", tag = "migrations", operation_id = "switch_kafka_migration",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    request_body(content = KafkaSwitchRequest, description = "The options.", example = json!({"accept": ["topic:audit"]})),
    responses((status = 200, description = "The findings.", body = KafkaMigrationReport), Problems),
)]
pub(crate) async fn switch(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Written<KafkaMigrationReport>, ApiError> {
    let request = api.buffer_json(request, "a switch").await?;
    let deadline = api.environment.clock.now() + SWITCH_WAIT_MAX;
    loop {
        let error = match assess(&api, &request, id).await? {
            (report, None) => return Ok(Written::Unchanged(report)),
            (report, _) if !report.blockers.is_empty() => refusal(&report),
            (report, _) if !report.losses.is_empty() => return Err(refusal(&report)),
            (report, Some(switch)) => match api
                .commit(request.clone(), Body::ImportKafka(switch), true, |_| report)
                .await
            {
                Err(error) if error.0.reason.as_deref() == Some(STALE) => error,
                result => return result,
            },
        };
        if api.environment.clock.now() >= deadline {
            return Err(error);
        }
        api.environment.sleep(SWITCH_RETRY).await;
    }
}

/// Dry-run a switch from Kafka
///
/// Lists the conditions that the switch would wait for, and the losses that it would have to accept. After the switch,
/// the losses are the records and commits that the source has received since then. Check them before you finalize.
#[utoipa::path(
    post, path = "/v1/kafka-migrations/{migration}/switch/dry-run", tag = "migrations", operation_id = "dry_run_kafka_switch",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    request_body(content = KafkaSwitchRequest, description = "The options.", example = json!({"accept": ["topic:audit"]})),
    responses((status = 200, description = "The findings.", body = KafkaMigrationReport), Problems),
)]
pub(crate) async fn dry_run_switch(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Written<KafkaMigrationReport>, ApiError> {
    let request = api.buffer_json(request, "a switch").await?;
    Ok(Written::Unchanged(assess(&api, &request, id).await?.0))
}

/// Returns the findings and the switch's entry, or no entry if the migration has already switched.
async fn assess(
    api: &Api,
    request: &Forward,
    id: u64,
) -> Result<(KafkaMigrationReport, Option<ImportKafka>), ApiError> {
    let input: KafkaSwitchRequest = request.parse_json("{\"accept\": [names], \"principals\"}")?;
    let mapping = Mapping::new(&input.principals).map_err(ApiError::malformed)?;
    let (_, catalog) = api.fresh_catalog().await?;
    let running = catalog
        .running_kafka_import()
        .filter(|(.., import)| import.change.0 == id);
    let (stage, _, import) = running.ok_or_else(|| {
        ApiError::new(
            Code::UnknownChange,
            format!("{id} is not a running migration from Kafka"),
        )
    })?;
    authorize(api, request, &catalog, &import.source)?;
    if stage == Stage::Switched {
        return Ok((Box::pin(late_records::report(api, &catalog, import)).await, None));
    }
    let (mut report, switch) = Box::pin(assessment::of_switch(api, &catalog, import, &mapping))
        .await
        .map_err(unreadable)?;
    // An outage of the source must not let a prefix delete a complete copy.
    let is_complete = |name: &str| {
        import
            .topics
            .values()
            .any(|it| it.is_complete && name.strip_prefix("topic:") == Some(&it.source_name))
    };
    let has_prefix = |name: &str| {
        input
            .accept
            .iter()
            .filter_map(|it| it.strip_suffix('*'))
            .any(|prefix| name.starts_with(prefix))
    };
    let is_accepted = |name: &String| input.accept.contains(name) || has_prefix(name) && !is_complete(name);
    report.accepted = report.losses.extract_if(.., |name, _| is_accepted(name)).collect();
    Ok((report, Some(switch)))
}

fn refusal(report: &KafkaMigrationReport) -> ApiError {
    let (found, cause) = if report.blockers.is_empty() {
        (&report.losses, "these losses need --accept NAME")
    } else {
        (&report.blockers, "it has to wait")
    };
    let listed: Vec<_> = found
        .iter()
        .take(LISTED_MAX)
        .map(|(name, what)| format!("{name} ({what})"))
        .collect();
    ApiError::new(
        Code::ChangeRefused,
        format!(
            "the switch had no effect, because {cause}: {}. A dry run lists all findings",
            listed.join(", ")
        ),
    )
}
