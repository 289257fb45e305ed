//! Reads the pages of a verified migration from the source's journal, and proposes them.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Admin;
use client::wire::ServedBy;
use environment::{Instant, timeout};
use machine::log::codec::Codec;
use machine::migration::model::journal::{JournalPosition, PageRequest, PageStatus, SourcePage};
use machine::migration::model::lineage::LineageStep;
use machine::migration::model::replication::{Replicate, Replication};
use machine::{Body, Catalog, ChangeId, Feature, Index, PlanMigration, Subject};
use tracing::{debug, info};

use super::{Copier, Job, Reader};
use crate::limits::{ARRIVAL_ROWS, ARRIVAL_ROWS_UNSERVED, MIGRATION_VERDICT_INTERVAL};
use crate::metrics::debug_log::CHANGE;
use crate::migration::Error;

/// The time within which a source must confirm a stop. After that, the operator may have moved its clients to this cluster.
const CONFIRMATION_TIME_MAX: Duration = Duration::from_secs(2);

/// A page, with the request for it.
pub(super) struct Fetched {
    request: PageRequest,
    requested_at: Instant,
    page: SourcePage,
}

/// The plans of the verified migrations that this leader has seen running.
pub(super) type Followed = BTreeMap<ChangeId, PlanMigration>;

impl Copier {
    /// Reads the next page and proposes it, unless it has no news. Returns the number of rows and changes, which is at
    /// least 1 if there is progress.
    pub(super) async fn copy_page(
        &self,
        job: Job<'_>,
        state: &Replication,
        reader: &mut Reader,
    ) -> Result<usize, Error> {
        let (catalog, plan) = (job.catalog, &job.migration.plan);
        let Some(request) = catalog.page_request(job.id, rows_max(plan, state)) else {
            return Ok(0);
        };
        let source = self.connect_source(job.migration, reader).await?;
        let fetched = match reader.next_page.take().filter(|next| next.request == request) {
            Some(prefetched) => prefetched,
            None => match self.fetch(&source, plan, request).await {
                Ok(fetched) => fetched,
                Err(error) => {
                    // An unreachable source would only delay the retry.
                    if matches!(error, Error::Remote(client::Error::Problem(_))) {
                        self.survey(job, &source, reader, None).await.ok();
                    }
                    return Err(error);
                }
            },
        };
        self.survey(job, &source, reader, Some(&fetched.page)).await?;
        let Fetched {
            request,
            requested_at,
            page,
        } = fetched;
        if page.status == PageStatus::UnknownReader && page.cluster == plan.cluster && plan.since.is_none() {
            // The operator has confirmed that a predecessor's outdated rows may replace newer ones.
            let is_predecessor = catalog.serves() && catalog.cluster.service.predecessors.contains(&plan.cluster);
            if !(is_predecessor && state.options.overwrite) {
                require_serving(&source).await?;
            }
            self.add_reader(&source, plan, &request).await?;
            return Ok(1);
        }
        catalog.check_page(job.id, &request, &page).map_err(Error::Blocked)?;
        let is_awaited = job.fence.is_some() || self.watch.now() >= reader.verdict_due;
        let is_later = state.consistent_at.is_some_and(|index| index < page.index);
        let is_needed = (is_awaited && is_later) || catalog.has_news(job.id, &page);
        if !is_needed {
            self.record_lag(job.id, catalog, requested_at);
            return Ok(0);
        }
        let rows = page.changes.len() + page.tables.iter().flatten().map(|it| it.rows.len()).sum::<usize>();
        debug!(target: CHANGE, change = %job.id, rows, index = %page.index, "proposing a page of the source");
        let next = next_request(&request, &page);
        let prefetch = async {
            // If this fails, the next read reports the error.
            self.fetch(&source, plan, next?).await.ok()
        };
        let change = job.id;
        let body = Body::Replicate(Replicate::Page { change, request, page });
        let (is_accepted, next_page) = futures::join!(self.propose_batch(body), prefetch);
        reader.next_page = next_page;
        if is_accepted {
            reader.verdict_due = self.watch.now() + MIGRATION_VERDICT_INTERVAL;
            self.record_lag(job.id, &self.watch.catalog(), requested_at);
        }
        Ok(rows.max(1))
    }

    async fn fetch(&self, source: &Admin, plan: &PlanMigration, request: PageRequest) -> Result<Fetched, Error> {
        let requested_at = self.watch.now();
        let (application, body) = (&plan.application, request.to_bytes().into());
        let encoded = if plan.follow && plan.since.is_some() && self.watch.catalog().has(Feature::JournaledCommands) {
            source.journal_page_with_commands(application, body).await?
        } else if plan.follow && self.watch.catalog().has(Feature::Remainders) {
            source.journal_page_with_remainders(application, body).await?
        } else {
            source.journal_page(application, body).await?
        };
        let page = SourcePage::from_bytes(&encoded)
            .map_err(|error| Error::Blocked(format!("the source sent a page that cannot be decoded: {error}")))?;
        Ok(Fetched {
            request,
            requested_at,
            page,
        })
    }

    /// Reads a minimal page, which shows the state of the source's journal. Returns `None` if no page is due.
    pub(super) async fn probe(&self, source: &Admin, job: Job<'_>) -> Result<Option<SourcePage>, Error> {
        match job.catalog.page_request(job.id, 1) {
            Some(request) => Ok(Some(self.fetch(source, &job.migration.plan, request).await?.page)),
            None => Ok(None),
        }
    }

    /// Records the lag if the migration is consistent with the page that was requested at `requested_at`.
    fn record_lag(&self, id: ChangeId, catalog: &Catalog, requested_at: Instant) {
        let state = catalog
            .replications
            .get(&id)
            .filter(|state| state.consistent_at.is_some());
        for position in 0..state.map_or(0, |state| state.sources.len()) {
            self.lags.record(id, position, requested_at);
        }
    }

    /// Makes the source record its changes for this cluster.
    async fn add_reader(&self, source: &Admin, plan: &PlanMigration, request: &PageRequest) -> Result<(), Error> {
        self.remote.gate.confirm().await?;
        source
            .add_journal_reader(&plan.application, &request.reader.name())
            .await?;
        Ok(())
    }

    /// Tells the sources of the migrations that have just ended to stop recording changes for this cluster.
    pub(super) async fn remove_readers(&self, catalog: &Catalog, followed: &mut Followed) {
        let running = || {
            catalog
                .migrations()
                .filter(|(id, ..)| catalog.replications.contains_key(id))
        };
        let has_ended = |id: &ChangeId, _: &mut PlanMigration| running().all(|(other, ..)| other != *id);
        let ended: Vec<(ChangeId, PlanMigration)> = followed.extract_if(.., has_ended).collect();
        for (id, _, migration) in running() {
            if followed.get(&id).is_none_or(|plan| plan.from != migration.plan.from) {
                followed.insert(id, migration.plan.clone());
            }
        }
        for (change, plan) in ended {
            if catalog.awaits_stop_confirmation(plan.cluster) {
                self.confirm_stop(catalog, change, &plan).await;
            }
            let is_alike =
                |other: &PlanMigration| (other.cluster, &other.application) == (plan.cluster, &plan.application);
            if followed.values().any(is_alike)
                || catalog.needs_reader_after_stop(&plan)
                || has_ended_in_takeover(catalog, change)
            {
                continue;
            }
            let removed = async {
                let source = self.remote.connect(&plan.from).await?;
                let own = catalog.cluster.id.name();
                Ok::<_, Error>(source.remove_journal_reader(&plan.application, &own).await?)
            };
            if let Err(error) = removed.await {
                info!(%change, %error, "cannot tell the source cluster to stop recording changes");
            }
        }
    }

    /// Records that the source of a stopped migration is not lost, if it responds in time.
    async fn confirm_stop(&self, catalog: &Catalog, change: ChangeId, plan: &PlanMigration) {
        let (environment, cluster) = (&self.watch.environment, plan.cluster);
        // A read from a lost source delays this task, so the time counts from the entry that stopped the migration.
        let stop = catalog.changes.get(&change).and_then(|it| it.history.last());
        let elapsed_ms = stop.map_or(u64::MAX, |it| environment.clock.wall_ms().saturating_sub(it.time.0));
        let Some(remaining) = CONFIRMATION_TIME_MAX.checked_sub(Duration::from_millis(elapsed_ms)) else {
            return;
        };
        let responds = async { self.remote.connect(&plan.from).await.ok()?.handover().await.ok() };
        let response = timeout(environment, remaining, responds).await;
        if response.ok().flatten().is_some_and(|it| it.cluster == cluster.name()) {
            self.propose_batch(Body::StepLineage(LineageStep::ConfirmStop { cluster }))
                .await;
        }
    }
}

/// Returns whether a verdict as of the fence requires further pages. Only pages advance an audit.
pub(super) fn needs_pages(state: &Replication, fence: Index) -> bool {
    state.consistent_at < Some(fence) || state.targets.values().any(|target| target.audit.is_some())
}

/// Fails if the source has handed over. It has then removed the reader on purpose, and its rows are outdated.
async fn require_serving(source: &Admin) -> Result<(), Error> {
    if source.handover().await?.served_by == ServedBy::Another {
        return Err(Error::Blocked(
            "the source has handed over to another cluster, so its rows are outdated".to_owned(),
        ));
    }
    Ok(())
}

/// Returns whether a takeover ended the migration. The source then removes the reader itself, and may add it again for
/// a revert.
fn has_ended_in_takeover(catalog: &Catalog, migration: ChangeId) -> bool {
    let ended = catalog.changes.get(&migration).and_then(|change| change.history.last());
    let mut takeovers = (catalog.changes.values()).filter(|change| matches!(change.subject, Subject::Takeover(_)));
    ended.is_some_and(|ended| takeovers.any(|takeover| takeover.switch_index == Some(ended.index)))
}

/// Returns the page size, which is at most one second's worth of rows.
fn rows_max(plan: &PlanMigration, state: &Replication) -> u64 {
    let rows = match state.options.page_size {
        0 if plan.whole => ARRIVAL_ROWS_UNSERVED as u64,
        0 => ARRIVAL_ROWS as u64,
        rows => rows,
    };
    rows.min(plan.rate).max(1)
}

/// Predicts the request that follows a page. Returns `None` if the source had nothing more to send, or if a scan has
/// ended, after which the state machine chooses the next table.
fn next_request(request: &PageRequest, page: &SourcePage) -> Option<PageRequest> {
    let mut next = request.clone();
    next.from = JournalPosition::After { cursor: page.next };
    let mut has_more = !page.is_current;
    for (requested, table) in next.tables.iter_mut().zip(&page.tables) {
        // A source below level 5 does not send the timers.
        let is_ignored = requested.name == machine::TIMERS && table.is_none();
        if let Some(after) = requested.scan_after.as_mut().filter(|_| !is_ignored) {
            let table = table.as_ref().filter(|table| !table.is_scanned)?;
            *after = table.rows.last().map_or(&*after, |(key, _)| key).clone();
            has_more = true;
        }
    }
    (has_more && page.status == PageStatus::Continuous).then_some(next)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use machine::migration::model::journal::{JournalCursor, RequestedTable, RowImage, SourceRow, SourceTable};
    use machine::migration::model::replication::TargetState;
    use machine::{ClusterId, Offset, Shape, Version};

    use super::*;

    fn request(from: JournalPosition, scan_after: Option<&'static str>) -> PageRequest {
        let table = RequestedTable {
            name: "notes".into(),
            shape_max: None,
            scan_after: scan_after.map(Bytes::from),
        };
        PageRequest {
            reader: ClusterId(8),
            from,
            tables: vec![table],
            rows_max: 1,
        }
    }

    /// Returns a current page whose scan has found the row `b`.
    fn page(is_scanned: bool) -> SourcePage {
        let image = RowImage {
            shape: Shape(1),
            document: Bytes::new(),
            expires_at: None,
        };
        let table = SourceTable {
            since: Index(1),
            shape: Shape(1),
            digest: None,
            digest_at_switch: None,
            rows: vec![(
                Bytes::from("b"),
                SourceRow {
                    image,
                    hash: 0,
                    later: None,
                    has_expired: None,
                },
            )],
            is_scanned,
        };
        SourcePage {
            cluster: ClusterId(7),
            index: Index(9),
            version: Version(1),
            status: PageStatus::Continuous,
            changes: Vec::new(),
            partial_entry: None,
            next: JournalCursor {
                offset: Offset(5),
                ..JournalCursor::default()
            },
            is_current: true,
            tables: vec![Some(table)],
        }
    }

    #[test]
    fn prefetch_continues_scans_and_backlogs() {
        let [scanning, following] = [Some(""), None].map(|after| request(JournalPosition::End, after));
        let (mut page, last) = (page(false), page(true));
        let from = JournalPosition::After { cursor: page.next };
        assert_eq!(next_request(&scanning, &page), Some(request(from, Some("b"))));
        assert_eq!(next_request(&scanning, &last), None);
        assert_eq!(next_request(&following, &page), None);
        page.is_current = false;
        assert_eq!(next_request(&following, &page), Some(request(from, None)));
        page.status = PageStatus::Gap;
        assert_eq!(next_request(&following, &page), None);
    }

    #[test]
    fn audit_continues_at_the_fence() {
        let mut state = Replication {
            consistent_at: Some(Index(9)),
            ..Replication::default()
        };
        assert!(needs_pages(&state, Index(10)) && !needs_pages(&state, Index(9)));
        let target = TargetState {
            audit: Some(Bytes::from("b")),
            ..TargetState::default()
        };
        state.targets.insert("notes".into(), target);
        assert!(needs_pages(&state, Index(9)));
    }
}
