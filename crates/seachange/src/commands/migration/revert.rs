//! `seachange migrate revert`, `finalize`, `reopen` and `forget`: conclude a takeover, or give up on the other cluster.

use std::time::Duration;

use client::Admin;
use client::wire::{
    Code, ConfirmedReopenRequest, FinalizeRequest, HandoverRequest, HandoverStepName, LineageRecord, ReopenRequest,
    RevertRecord, RevertRequest, RevertStage, Stage, TakeoverDryRun, TakeoverFindingStatus, TakeoverRecord,
};
use environment::Environment;
use machine::migration::model::assessment::Finding;
use machine::{DOCUMENTS, Feature, Level, TRANSFORM};

use super::POLL_INTERVAL;
use super::remote::{Remote, RemoteFlags, is_rejected};
use super::switch::{REPORTED, TakeoverFlags, find_takeover, last_takeover, show, wait, wait_for_reverse_sync};
use crate::cli::connection::{ClusterFlags, explain};
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::cli::waiter::Waiter;

/// The time after which the command reports that it is still waiting, or that the cluster does not respond.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The longest time for which a revert waits for its warnings. Directly after a switch, they wait up to five seconds for
/// the reverse migrations, as the revert itself would.
const WARNINGS_WAIT_MAX: Duration = Duration::from_secs(7);

/// Flags of `migrate revert`.
#[derive(Debug, clap::Args)]
pub struct RevertArguments {
    #[command(flatten)]
    pub remote: RemoteFlags,
    #[command(flatten)]
    pub takeover: TakeoverFlags,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `migrate finalize`.
#[derive(Debug, clap::Args)]
pub struct FinalizeArguments {
    /// Do not stop the other cluster's reverse migrations, because that cluster is gone; from Kafka, accept that the source
    /// may have later records
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub remote: RemoteFlags,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `migrate reopen`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange migrate reopen --destroyed 5a1b5c0742b2b1ad --at source:7070

The other cluster must be permanently down. Writes that it had not yet replicated back are lost, and so are any that
it acknowledges later. If it is still running, use `seachange migrate revert`, which loses nothing.")]
pub struct ReopenArguments {
    /// Id of the other cluster, as confirmation that it is destroyed; can be repeated
    #[arg(long, value_name = "CLUSTER", value_parser = cluster_id)]
    pub destroyed: Vec<String>,
    /// Reopen without --destroyed, and even if the other cluster responds
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `migrate forget`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange migrate forget 5a1b5c0742b2b1ad --at source:7070

The cluster in --at stops recording changes for the other cluster, stops expecting a cutover to it, and stops checking
whether it accepts writes.")]
pub struct ForgetArguments {
    /// Id of the other cluster
    #[arg(value_name = "CLUSTER", value_parser = cluster_id)]
    pub other: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

fn cluster_id(text: &str) -> Result<String, String> {
    let is_valid = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = is_valid.then(|| text.to_ascii_lowercase());
    id.ok_or_else(|| "a cluster id has 16 hexadecimal digits".to_owned())
}

/// Returns the cluster's lineage, or `None` if it runs release 0.2.0.
async fn lineage(admin: &Admin) -> Result<Option<LineageRecord>, client::Error> {
    match admin.lineage().await {
        Err(error) if error.code() == Code::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns whether the cluster supports revert and finalize as single requests.
async fn concludes_takeovers(admin: &Admin) -> Result<bool, client::Error> {
    Ok(lineage(admin).await?.is_some_and(|lineage| lineage.enabled))
}

/// Polls the lineage until `result` returns a value. Prints `notice` once if that takes long.
async fn poll<T>(
    admin: &Admin,
    environment: &Environment,
    notice: &str,
    result: impl Fn(LineageRecord) -> Option<T>,
) -> anyhow::Result<T> {
    let clock = &environment.clock;
    let (accepted, check) = ("the request was accepted".to_owned(), "seachange status".to_owned());
    let waiter = Waiter::start(admin, environment, accepted, check)
        .await
        .with_patience(SILENCE_MAX);
    let (started, mut notice) = (clock.now(), Some(notice));
    loop {
        if let Some(value) = result(waiter.read(|| admin.lineage()).await?) {
            return Ok(value);
        }
        if let Some(notice) = notice.take_if(|_| clock.now() - started >= SILENCE_MAX) {
            output::progress(notice);
        }
        environment.sleep(POLL_INTERVAL / 4).await;
    }
}

impl RevertArguments {
    /// Makes the previously serving cluster take over again.
    ///
    /// # Errors
    /// Fails if a cluster rejects the request or does not respond.
    pub(super) async fn run(self, remote: &Remote, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        if super::kafka::switched(&admin).await?.is_some() && !super::kafka::has_open_takeover(&admin).await? {
            let remedy = "You can point the clients at the source again, but it lacks the records and offsets that \
                          were written here since the switch.";
            return Err(CliError::failed("a migration from Kafka cannot be reverted", remedy).into());
        }
        let switched = last_takeover(&admin, |stage| stage == Stage::Switched).await?;
        let status = admin.status().await?;
        let addresses = status.members.into_iter().map(|member| member.http_address);
        let is_dry_run = self.takeover.dry_run;
        let request = self.takeover.into_request(addresses.collect());
        let mut options = RevertRequest::default();
        (options.hold_ms, options.leave_behind) = (request.hold_ms, request.leave_behind.clone());
        if !is_dry_run && concludes_takeovers(&admin).await? {
            let warnings = if self.cluster.json {
                TakeoverDryRun::default()
            } else {
                layout_warnings(&admin, switched.id, &options, &environment).await
            };
            let revert = request_revert(&admin, switched.id, &options, &environment).await?;
            if revert.stage != RevertStage::Unsupported {
                let takeover = new_takeover(revert, status.cluster, request.from)?;
                super::dry_run::report(&warnings, &REPORTED);
                if !self.cluster.json {
                    let serving = self.cluster.admin(&environment)?;
                    report_earlier_versions(&admin, &serving, &warnings).await;
                }
                return show(&takeover, &self.cluster);
            }
        }
        let previous = remote.cluster(&admin, &switched.cluster, &switched.from).await?;
        wait_for_reverse_sync(&previous, &status.cluster, &environment).await?;
        if is_dry_run {
            let warnings = layout_warnings(&admin, switched.id, &options, &environment)
                .await
                .findings;
            return super::dry_run::run(&previous, async { Ok(admin) }, &request, warnings, &self.cluster).await;
        }
        let is_old_release = !self.cluster.json && matches!(lineage(&previous).await, Ok(None));
        let unenforced = if is_old_release {
            super::dry_run::unenforced(&previous, &request).await?
        } else {
            Default::default()
        };
        let id = previous.take_over(&request).await?.change;
        super::dry_run::report(&unenforced, &REPORTED);
        wait(&previous, id, &self.cluster, &environment).await
    }
}

/// Returns the warnings about values that stay in the serving cluster. A revert is urgent, so they are omitted if the dry
/// run fails or is slow.
async fn layout_warnings(admin: &Admin, id: u64, options: &RevertRequest, environment: &Environment) -> TakeoverDryRun {
    let dry_run = environment::timeout(environment, WARNINGS_WAIT_MAX, admin.dry_run_revert(id, options));
    let Ok(Ok(mut dry_run)) = dry_run.await else {
        return TakeoverDryRun::default();
    };
    let codes = [
        Finding::LATER_VALUES,
        Finding::LOSSY_LAYOUTS,
        Finding::REMAINDERS,
        Finding::PARTIAL_ROWS,
        Finding::RETAINED_ROWS,
    ];
    dry_run
        .findings
        .retain(|it| it.status == TakeoverFindingStatus::Warning && codes.contains(&it.code.as_str()));
    dry_run
}

/// Warns about each application that has returned to an earlier version without its values, unless the dry run has done
/// so. The revert has succeeded, so errors are ignored.
async fn report_earlier_versions(reverted: &Admin, serving: &Admin, reported: &TakeoverDryRun) {
    let levels = futures::try_join!(reverted.level(), serving.level());
    // `ready` is also false if the dry run has failed.
    if reported.ready
        && levels.is_ok_and(|(one, other)| Level(one.level.min(other.level)) >= Feature::Remainders.level())
    {
        return;
    }
    let Ok((before, now)) = futures::try_join!(reverted.apps(), serving.apps()) else {
        return;
    };
    for app in before
        .apps
        .iter()
        .filter(|app| app.name != DOCUMENTS && app.name != TRANSFORM)
    {
        let earlier = now
            .apps
            .iter()
            .find(|it| it.name == app.name)
            .and_then(|it| it.in_force);
        if let Some((earlier, later)) = earlier.zip(app.in_force).filter(|(earlier, later)| earlier < later)
            && reported.findings.iter().all(|finding| finding.name != app.name)
        {
            output::progress(format!(
                "warning: {} has returned from version {later} to version {earlier}. Values that only version {later} \
                 can represent may exist only in the other cluster. Before you finalize, check that `seachange app \
                 remainders` lists them",
                output::one_line(&app.name)
            ));
        }
    }
}

/// Asks the serving cluster to revert a takeover, and waits until the revert has ended.
async fn request_revert(
    admin: &Admin,
    id: u64,
    options: &RevertRequest,
    environment: &Environment,
) -> anyhow::Result<RevertRecord> {
    let requested = admin.revert_takeover(id, options).await?.index;
    let notice = "The revert has not ended yet. It continues if you interrupt this command.";
    let has_ended = |revert: &RevertRecord| revert.index >= requested && revert.stage.is_final();
    poll(admin, environment, notice, |lineage| lineage.revert.filter(has_ended)).await
}

/// Returns the other cluster's takeover from the cluster `source`, or the error of a failed revert.
fn new_takeover(revert: RevertRecord, source: String, addresses: Vec<String>) -> Result<TakeoverRecord, CliError> {
    let Some(id) = revert.takeover.filter(|_| revert.stage == RevertStage::Completed) else {
        let remedy = "Nothing was lost, and this cluster continues to serve: fix the problem and try again.";
        return Err(CliError::failed(output::one_line(&revert.message), remedy));
    };
    Ok(TakeoverRecord {
        id,
        stage: Stage::Switched,
        cluster: source,
        from: addresses,
        switch_index: revert.switch_index,
        left_behind: revert.leave_behind,
        last: revert.message,
    })
}

impl FinalizeArguments {
    /// Finalizes the last takeover, and stops reverse replication. If the latter fails, it warns, and can be repeated.
    ///
    /// # Errors
    /// Fails if the serving cluster rejects the request or does not respond.
    pub(super) async fn finalize(self, remote: &Remote, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        if let Some(status) = super::kafka::switched(&admin).await? {
            return super::kafka::finalize(&admin, &status, self.force, &self.cluster).await;
        }
        let takeover = match last_takeover(&admin, |stage| stage == Stage::Switched).await {
            Ok(takeover) => takeover,
            Err(error) => {
                let last = last_takeover(&admin, |stage| matches!(stage, Stage::Finalized | Stage::Reverted)).await;
                last.ok().filter(|last| last.stage == Stage::Finalized).ok_or(error)?
            }
        };
        let (error, remedy) = if concludes_takeovers(&admin).await? {
            let previous = super::remainders::previous_values(&admin).await.unwrap_or_default();
            let error = request_finalize(&admin, &takeover, self.force, &environment).await?;
            super::remainders::report_discarded(&admin, previous).await;
            (error, "This cluster keeps retrying.")
        } else {
            if takeover.stage == Stage::Switched {
                admin.finalize(takeover.id, None).await?;
            }
            let previous = remote.cluster(&admin, &takeover.cluster, &takeover.from).await?;
            let own = admin.status().await?.cluster;
            let error = if self.force {
                None
            } else {
                stop_migrations(&previous, &own).await.err()
            };
            let remedy = if error.as_ref().is_some_and(is_rejected) {
                "Run the command again with --from-token-file."
            } else {
                "Run the command again when the other cluster is available."
            };
            (error.map(|error| error.to_string()), remedy)
        };
        if let Some(error) = error {
            let (id, error) = (takeover.id, output::one_line(&error));
            output::progress(format!(
                "warning: takeover {id} is finalized, but the reverse migrations were not stopped: {error}\n  \
                 {remedy} If the other cluster is gone, run `seachange migrate finalize --force`."
            ));
        }
        show(&find_takeover(&admin, takeover.id).await?, &self.cluster)
    }
}

/// Asks the cluster to finalize a takeover, and returns the error of its first attempt to stop the reverse migrations.
async fn request_finalize(
    admin: &Admin,
    takeover: &TakeoverRecord,
    force: bool,
    environment: &Environment,
) -> anyhow::Result<Option<String>> {
    let mut options = FinalizeRequest::default();
    options.force = force;
    admin.finalize_takeover(takeover.id, &options).await?;
    let notice = "The takeover is finalized. Waiting for the other cluster to stop its reverse migrations.";
    let outcome = |lineage: LineageRecord| {
        let mut related = lineage.related.into_iter();
        match related.find(|it| it.cluster == takeover.cluster && it.cleanup_pending) {
            Some(pending) => pending.cleanup_error.map(Some),
            None => Some(None),
        }
    };
    poll(admin, environment, notice, outcome).await
}

async fn stop_migrations(previous: &Admin, source: &str) -> Result<(), client::Error> {
    for migration in previous.list_migrations().await?.migrations {
        if migration.cluster == source && !migration.stage.is_final() {
            previous.abort(migration.id, None).await?;
        }
    }
    Ok(())
}

impl ReopenArguments {
    /// Makes the cluster serve again.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?.here();
        let awaited = lineage(&admin).await?.map(|it| it.awaited).unwrap_or_default();
        let mut gaps = super::gaps::describe_reopening(&admin, &awaited).await?;
        if self.force || awaited.iter().all(|it| self.destroyed.contains(it)) {
            gaps.drain(..).for_each(output::progress);
        }
        let decided = if self.force {
            admin.reopen(&ReopenRequest { force: true }).await?
        } else if lineage(&admin).await?.is_some() {
            let request = ConfirmedReopenRequest::destroyed(self.destroyed);
            admin.reopen_confirmed(&request).await.map_err(|error| {
                // The operator reviews the losses before confirming.
                let mut error = explain(error);
                if error.what.contains("--destroyed") {
                    error.remedy = [&[error.remedy][..], &gaps]
                        .concat()
                        .join("\n  ")
                        .trim_start()
                        .to_owned();
                }
                error
            })?
        } else {
            // Release 0.2.0 does not check the confirmation, and reports only a successor that is known to serve.
            let successor = admin.handover().await?.other;
            if self.destroyed.is_empty() || successor.as_ref().is_some_and(|id| !self.destroyed.contains(id)) {
                let id = output::one_line(successor.as_deref().unwrap_or("CLUSTER"));
                let remedy = format!("Destroy the other cluster, and confirm that with --destroyed {id}.");
                return Err(CliError::failed("the other cluster may still be serving", remedy).into());
            }
            admin.reopen(&ReopenRequest::default()).await?
        };
        super::gaps::report_held(&admin).await;
        if admin.call_summary().await.is_ok_and(|calls| calls.paused) {
            output::progress("note: calls to other systems are paused until you run `seachange call resume`");
        }
        let pause = machine::Setting::IdempotencyKeysPaused.name();
        if admin
            .settings()
            .await
            .is_ok_and(|all| all.settings.iter().any(|it| it.name == pause && it.value == Some(1)))
        {
            output::progress(format!(
                "note: new idempotency keys are rejected, because the lost cluster may have applied them. When no \
                 client retries an earlier request any more, run `seachange settings set {pause} 0`"
            ));
        }
        let text = format!(
            "This cluster serves its clients again, from entry {} on.",
            decided.index + 1
        );
        self.cluster.print(&decided, text)
    }
}

impl ForgetArguments {
    /// Removes everything that the cluster maintains for the other cluster.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let (admin, other) = (self.cluster.admin(&environment)?.here(), &self.other);
        let decided = if concludes_takeovers(&admin).await? {
            // This comes first, because it is refused while a revert still needs the journals.
            let decided = admin.forget_cluster(other).await?;
            for journal in admin.journals().await?.journals {
                if journal.readers.contains(other) {
                    admin.remove_journal_reader(&journal.application, other).await?;
                }
            }
            decided
        } else {
            let withdrawal = HandoverRequest {
                cluster: admin.status().await?.cluster,
                to: other.clone(),
                change: 0,
                step: HandoverStepName::Announce,
                fence: None,
                addresses: Vec::new(),
                hold_ms: None,
            };
            admin.hand_over(&withdrawal).await?
        };
        self.cluster.print(&decided, format!("Cluster {other} is forgotten."))
    }
}
