//! `GET /v1/migrations/{migration}/progress`: a migration's lag, and how much the source still has to send.

use std::collections::BTreeMap;

use axum::extract::Request;
use client::wire::{Code, CopyProgress, MigrationProgress};
use client::{Admin, Error};
use machine::log::codec::Codec;
use machine::migration::model::journal::{JournalPosition, PageRequest, RequestedTable, SourcePage};
use machine::migration::model::topics::{TopicPage, TopicPageRequest, TopicState};
use machine::{Catalog, ChangeId, Migration, PlanMigration};

use super::remote::{identified, reason};
use crate::codes::ApiError;
use crate::http::error_sets::{WRITE, problems};
use crate::http::extract::UrlPath;
use crate::service::{Api, Written};

problems!(Problems: WRITE, &[Code::UnknownChange]);

/// Show a running migration's progress
///
/// Returns the replication lag, and the amount that has been copied of each table, stream and topic. The leader requests
/// the totals from the source cluster, with its own credentials.
#[utoipa::path(
    get, path = "/v1/migrations/{migration}/progress", tag = "migrations", operation_id = "show_migration_progress",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    responses((status = 200, description = "The progress.", body = MigrationProgress), Problems),
)]
pub(crate) async fn show(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Written<MigrationProgress>, ApiError> {
    // Only the leader measures the lag.
    if let Some(response) = api.forward_to_leader(api.buffer(request, "this body").await?).await? {
        return Ok(Written::Forwarded(response));
    }
    let catalog = api.fresh_catalog().await?.1;
    let Some((change, _, migration)) = catalog.migrations().find(|(change, ..)| change.0 == id) else {
        let detail = format!("migration {id} is not running");
        return Err(ApiError::new(Code::UnknownChange, detail));
    };
    // The local counts are read first, so that they do not exceed the totals of a source that is growing.
    let mut progress = local_counts(&api, &catalog, change, migration).await?;
    progress.lag_ms = api.cluster.migration_lag_ms(change);
    if !migration.plan.from.is_empty() {
        let added = add_totals(&api, &catalog, &migration.plan, &mut progress).await;
        progress.source_error = added.err().map(reason);
    }
    Ok(Written::Unchanged(progress))
}

async fn local_counts(
    api: &Api,
    catalog: &Catalog,
    change: ChangeId,
    migration: &Migration,
) -> Result<MigrationProgress, ApiError> {
    let (plan, mut progress) = (&migration.plan, MigrationProgress::default());
    progress.migration = change.0;
    if let Some(import) = catalog.kafka_import.iter().find(|import| import.change == change) {
        for topic in import.topics.values() {
            let mut copy = CopyProgress::new(
                topic.source_name.clone(),
                topic.verified.iter().map(|end| end.0).fold(0, u64::saturating_add),
            );
            copy.total = Some(topic.total.max(copy.copied));
            progress.topics.push(copy);
        }
        return Ok(progress);
    }
    if plan.is_for_topics() {
        let topics = api.cluster.topic_page(TopicPageRequest::default()).await?.topics;
        let copies = topics.iter().filter(|(name, _)| is_copied(catalog, name));
        let copies = copies.map(|(name, topic)| CopyProgress::new(name.clone(), records(topic)));
        progress.topics = copies.collect();
        return Ok(progress);
    }
    let replication = catalog.replications.get(&change);
    for (position, (table, state)) in plan.tables.iter().zip(&migration.tables).enumerate() {
        let source = replication.and_then(|it| it.sources.get(position));
        let copied = source.map_or(state.read, |source| source.consumed.rows);
        progress.tables.push(CopyProgress::new(table.from.clone(), copied));
    }
    let streams = api.cluster.streams();
    for name in &plan.streams {
        let end = streams.get(name).map_or(0, |stream| stream.end.0);
        progress.streams.push(CopyProgress::new(name.clone(), end));
    }
    Ok(progress)
}

fn is_copied(catalog: &Catalog, topic: &str) -> bool {
    let migration = catalog.topic_migration();
    migration.is_some_and(|(_, state)| !state.excluded.contains(topic))
}

fn records(topic: &TopicState) -> u64 {
    let ends = topic.partitions.iter().map(|partition| partition.end.0);
    ends.fold(0, u64::saturating_add)
}

async fn add_totals(
    api: &Api,
    catalog: &Catalog,
    plan: &PlanMigration,
    progress: &mut MigrationProgress,
) -> Result<(), Error> {
    let (source, _) = identified(api, plan.cluster, &plan.from).await?;
    if plan.is_for_topics() {
        let page = source.topic_page(TopicPageRequest::default().to_bytes().into()).await?;
        let topics = decode::<TopicPage>(&page)?.topics;
        let local = std::mem::take(&mut progress.topics).into_iter();
        let local: BTreeMap<String, u64> = local.map(|copy| (copy.name, copy.copied)).collect();
        for (name, topic) in topics.iter().filter(|(name, _)| is_copied(catalog, name)) {
            let copied = local.get(name).copied().unwrap_or(0);
            let mut copy = CopyProgress::new(name.clone(), copied);
            copy.total = Some(records(topic));
            progress.topics.push(copy);
        }
        return Ok(());
    }
    if catalog.replications.contains_key(&ChangeId(progress.migration)) {
        let page = table_digests(&source, catalog, plan).await?;
        for (copy, table) in progress.tables.iter_mut().zip(page.tables) {
            copy.total = table.and_then(|table| table.digest).map(|digest| digest.rows);
        }
    }
    if !plan.streams.is_empty() {
        let streams = source.streams().await?.streams;
        for copy in &mut progress.streams {
            copy.total = Some(streams.iter().find(|it| it.name == copy.name).map_or(0, |it| it.end));
        }
    }
    Ok(())
}

/// Reads a journal page that has no changes or rows. Its digests include each table's number of rows.
async fn table_digests(source: &Admin, catalog: &Catalog, plan: &PlanMigration) -> Result<SourcePage, Error> {
    let tables = plan.tables.iter().map(|table| RequestedTable {
        name: table.from.clone(),
        shape_max: None,
        scan_after: None,
    });
    let request = PageRequest {
        reader: catalog.cluster.id,
        from: JournalPosition::End,
        tables: tables.collect(),
        rows_max: 0,
    };
    decode(
        &source
            .journal_page(&plan.application, request.to_bytes().into())
            .await?,
    )
}

fn decode<T: Codec>(bytes: &bytes::Bytes) -> Result<T, Error> {
    T::from_bytes(bytes).map_err(|error| Error::Unavailable(format!("its response cannot be decoded: {error}")))
}
