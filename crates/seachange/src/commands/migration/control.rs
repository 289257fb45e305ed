//! `seachange migrate pause`, `resume` and `stop`, and waiting for a migration.

use std::time::Duration;

use client::Admin;
use client::wire::{
    HandoverRequest, HandoverStepName, MigrationEngine, MigrationStatus, MigrationStep, MigrationTableRecord,
    MigrationVerdictState, ResynchronizeRequest, Stage,
};
use environment::{Environment, timeout};

use super::remote::{Remote, is_rejected};
use super::{BothArguments, OneArguments, POLL_INTERVAL, ResumeArguments, show};
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output::{self, Progress};
use crate::cli::waiter::Waiter;

/// The maximum wait for the result of retrying a blocked migration.
const RETRY_TIME_MAX: Duration = Duration::from_secs(10);
/// The maximum wait for an optional request to the source cluster. That cluster may be gone.
pub(super) const NOTIFY_TIME_MAX: Duration = Duration::from_secs(3);

pub(super) async fn pause(arguments: OneArguments, environment: &Environment) -> anyhow::Result<()> {
    let admin = arguments.cluster.admin(environment)?.here();
    let step = MigrationStep {
        paused: Some(true),
        ..MigrationStep::default()
    };
    admin.control_migration(arguments.id, &step).await?;
    show::print(&show::fetch(&admin, arguments.id).await?, &arguments.cluster)
}

pub(super) async fn resume(arguments: ResumeArguments, environment: &Environment) -> anyhow::Result<()> {
    let (id, cluster) = (arguments.id, &arguments.cluster);
    let admin = cluster.admin(environment)?.here();
    let before = admin.migration_status(id).await?;
    let rescans = arguments.resync || arguments.overwrite || arguments.accept_restored_source;
    if rescans {
        let mut request = ResynchronizeRequest::default();
        (request.overwrite, request.accept_restored_source) = (arguments.overwrite, arguments.accept_restored_source);
        admin.resynchronize_migration(id, &request).await?;
    }
    // A resynchronization retries a blocked row itself, and may have completed the migration by now.
    if !rescans || before.paused || arguments.rows_per_second.is_some() {
        let step = MigrationStep {
            paused: Some(false),
            rows_per_second: arguments.rows_per_second,
            skip: arguments.skip,
        };
        admin.control_migration(id, &step).await?;
    }
    let was_stuck = show::is_stuck(&before);
    // A request that ends a pause or changes the rate has succeeded even if the source is unavailable. Release 0.2.0
    // never waits for the source, and scripts may rely on that for feed migrations.
    let changes_setting = before.paused || arguments.rows_per_second.is_some();
    let retries_source =
        !changes_setting && before.engine == Some(MigrationEngine::Journal) && before.trouble.is_some();
    let retries = was_stuck || rescans || retries_source;
    let has_result = |now: &MigrationStatus| {
        let is_blocked = now.trouble.is_some();
        let has_progress = !is_blocked && (!was_stuck || has_passed_stuck_rows(&before, now));
        has_progress || show::is_stuck(now) || now.stage.is_final() || now.paused
    };
    let waiter = waiter_for(&admin, id, environment).await;
    let deadline = environment.clock.now() + RETRY_TIME_MAX;
    let mut details = waiter.read(|| admin.migration_status(id)).await?;
    while retries && !has_result(&details) && environment.clock.now() < deadline {
        environment.sleep(POLL_INTERVAL / 4).await;
        details = waiter.read(|| admin.migration_status(id)).await?;
    }
    if rescans {
        details = wait_for_copy(&admin, id, cluster, environment).await?;
    } else if was_stuck && !has_result(&details) && details.trouble.is_none() && !cluster.json {
        return output::line(format!(
            "migration {id} is retrying the row: see `seachange migrate show {id}`"
        ));
    }
    show::print(&details, cluster)?;
    if retries {
        check_outcome(&details)?;
    }
    Ok(())
}

/// Returns whether every table that was blocked by a row has made progress since then.
fn has_passed_stuck_rows(before: &MigrationStatus, now: &MigrationStatus) -> bool {
    let progress = |table: &MigrationTableRecord| (table.read, table.reached);
    let mut tables = before.tables.iter().zip(&now.tables);
    tables.all(|(before, now)| before.stuck.is_none() || progress(before) != progress(now))
}

pub(super) async fn stop(arguments: BothArguments, remote: &Remote, environment: &Environment) -> anyhow::Result<()> {
    let (id, cluster) = (arguments.id, &arguments.cluster);
    let admin = cluster.admin(environment)?.here();
    let details = show::fetch(&admin, id).await?;
    let (accepted, check) = (
        format!("migration {id} is stopped"),
        format!("seachange migrate stop {id}"),
    );
    let waiter = Waiter::start(&admin, environment, accepted, check).await;
    // An earlier invocation may have stopped the migration, but failed to notify the other cluster.
    if details.stage != Stage::Aborted {
        if details.follow && !details.from.is_empty() && !details.stage.is_final() {
            super::gaps::fetch(&admin, &details.cluster)
                .await?
                .iter()
                .for_each(super::gaps::print);
        }
        admin.abort(id, None).await?;
        super::gaps::report_held(&admin).await;
        warn_if_unchecked(&admin, &details)
            .await
            .map_err(|error| waiter.explain(error))?;
        super::request_keys::report_pause(&admin, &details).await;
    }
    notify_source(&admin, &details, remote, environment)
        .await
        .map_err(|error| waiter.explain(error))?;
    show::print(&waiter.read(|| admin.migration_status(id)).await?, cluster)
}

/// Warns if a migration was stopped before it had checked the unique indexes, which it does at the end of a scan.
async fn warn_if_unchecked(admin: &Admin, stopped: &MigrationStatus) -> anyhow::Result<()> {
    if show::verdict(stopped) != Some(MigrationVerdictState::Pending) {
        return Ok(());
    }
    let applications = admin.apps().await?.apps.into_iter();
    let versions = applications
        .filter(|it| it.name == stopped.application)
        .flat_map(|it| it.versions);
    let mut indexes = versions.flat_map(|version| version.indexes.into_values().flatten());
    if indexes.any(|index| index.unique) {
        output::progress(
            "warning: the migration was stopped before it had checked the unique indexes, so copied rows can share a \
             unique value. Run it again, or delete the copied rows, before you use them.",
        );
    }
    Ok(())
}

/// Tells the source cluster that it no longer has to record changes for this cluster, or to expect a takeover by it,
/// unless other migrations still need that. Only warns if the source cannot be notified.
pub(super) async fn notify_source(
    admin: &Admin,
    stopped: &MigrationStatus,
    remote: &Remote,
    environment: &Environment,
) -> anyhow::Result<()> {
    if stopped.from.is_empty() {
        return Ok(());
    }
    let mut running = admin.list_migrations().await?.migrations;
    running.retain(|one| one.cluster == stopped.cluster && !one.stage.is_final());
    let served = admin.handover().await?;
    let withdraws = running.iter().all(|one| !one.follow) && !served.predecessors.contains(&stopped.cluster);
    // The leader decides whether such a migration may have to be continued.
    let reverses_moves = stopped.reverse_since.is_some() && !stopped.mapping.moves.is_empty();
    let removes_reader = stopped.engine == Some(MigrationEngine::Journal)
        && !reverses_moves
        && running.iter().all(|one| one.application != stopped.application);
    let withdrawal = HandoverRequest {
        cluster: stopped.cluster.clone(),
        to: served.cluster.clone(),
        change: 0,
        step: HandoverStepName::Announce,
        fence: None,
        addresses: Vec::new(),
        hold_ms: None,
    };
    let source = remote.cluster(admin, &stopped.cluster, &stopped.from).await?;
    let notify = async {
        if withdraws {
            source.hand_over(&withdrawal).await?;
        }
        if removes_reader {
            source
                .remove_journal_reader(&stopped.application, &served.cluster)
                .await?;
        }
        Ok::<(), client::Error>(())
    };
    let id = stopped.id;
    match timeout(environment, NOTIFY_TIME_MAX, notify).await {
        // A repeated stop confirms nothing, because both clusters may have accepted writes in between.
        Ok(Ok(())) if (withdraws || removes_reader) && !stopped.stage.is_final() => {
            confirm_stop(admin, &stopped.cluster).await
        }
        Ok(Ok(())) => {}
        Ok(Err(error)) if is_rejected(&error) => output::progress(format!(
            "warning: the other cluster rejected the request, so it still expects a takeover by this one. Run \
             `seachange migrate stop {id} --from-token-file FILE` with a token for that cluster."
        )),
        Ok(Err(_)) | Err(_) => output::progress(format!(
            "warning: the other cluster could not be notified, so it may still record changes for this one. If it \
             returns, run `seachange migrate stop {id}` again."
        )),
    }
    Ok(())
}

/// Ends the check for a returning source, unless the leader has done so. If that fails, health names the remedy.
async fn confirm_stop(admin: &Admin, source: &str) {
    let related = admin.lineage().await.map(|lineage| lineage.related).unwrap_or_default();
    if related.iter().any(|it| it.cluster == source && it.stop_unconfirmed) {
        admin.forget_cluster(source).await.ok();
    }
}

/// Returns the status of a migration after the cluster has accepted a request for it.
pub(super) async fn status_of(admin: &Admin, id: u64, environment: &Environment) -> Result<MigrationStatus, CliError> {
    waiter_for(admin, id, environment)
        .await
        .read(|| admin.migration_status(id))
        .await
}

async fn waiter_for(admin: &Admin, id: u64, environment: &Environment) -> Waiter {
    let accepted = format!("migration {id} continues in the cluster");
    Waiter::start(admin, environment, accepted, format!("seachange migrate show {id}")).await
}

/// Waits until a migration has copied and verified the existing rows, has ended, or needs an operator.
pub(super) async fn wait_for_copy(
    admin: &Admin,
    id: u64,
    cluster: &ClusterFlags,
    environment: &Environment,
) -> anyhow::Result<MigrationStatus> {
    let progress = Progress::new(None, cluster.json);
    let waiter = waiter_for(admin, id, environment).await;
    let mut interval = POLL_INTERVAL / 8;
    loop {
        let details = waiter.read(|| admin.migration_status(id)).await?;
        let records = details
            .streams
            .iter()
            .filter(|_| details.kafka.is_some())
            .map(|stream| stream.taken);
        let rows: u64 = details.tables.iter().map(|table| table.read).chain(records).sum();
        progress.show(0, || format!("{} rows so far", output::grouped(rows)));
        let is_verifying = show::verdict(&details) == Some(MigrationVerdictState::Pending) && !details.paused;
        let is_working = details.stage == Stage::Preparing || (details.stage == Stage::Ready && is_verifying);
        if !is_working || show::is_stuck(&details) || details.trouble.is_some() {
            progress.clear();
            return Ok(details);
        }
        environment.sleep(interval).await;
        interval = POLL_INTERVAL.min(interval * 2);
    }
}

/// Returns an error if the migration was stopped, cannot make progress, or differs from its source.
pub(super) fn check_outcome(details: &MigrationStatus) -> Result<(), CliError> {
    let id = details.id;
    if details.stage == Stage::Aborted {
        let remedy =
            "The copied rows are kept. If you start the migration again, it writes only the rows that have changed.";
        return Err(CliError::failed(
            "the migration was stopped before all rows were copied",
            remedy,
        ));
    }
    if show::is_stuck(details) {
        let mut remedy =
            format!("Fix the problem and run `seachange migrate resume {id}`, or skip the row with --skip.");
        if details.options.as_ref().is_some_and(|options| !options.overwrite) {
            remedy.push_str(" To replace rows that this cluster wrote, resume with --overwrite.");
        }
        return Err(CliError::failed(
            "a row cannot be imported, and blocks the following rows",
            remedy,
        ));
    }
    if let Some(problem) = &details.trouble {
        let remedy =
            format!("The migration keeps retrying: see `seachange migrate show {id}`, or cancel it with `stop {id}`.");
        return Err(CliError::failed(format!("no rows are being copied: {problem}"), remedy));
    }
    if show::verdict(details) == Some(MigrationVerdictState::Different) {
        let remedy = format!(
            "`seachange migrate compare {id}` shows the differences, and `resume {id} --resync` copies the rows again."
        );
        return Err(CliError::failed("the copy differs from the source", remedy));
    }
    Ok(())
}
