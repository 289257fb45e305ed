//! `seachange change`: shows and controls cluster changes.

mod losses;
mod preview;
mod selector;
mod splits;
pub(crate) mod targets;

use client::Admin;
use client::wire::{
    AnyChange, Blocker, ChangeEvent, ChangeRecord, Code, HealthCode, NodeReadiness, RehearsalRecord, RevertedAt, Stage,
    StepTaken,
};
use environment::Environment;

pub(crate) use self::preview::finalization_findings;
pub(super) use self::preview::{report_discards, warn_of_discards};
use self::selector::Selector;
use super::change_progress::{OutputMode, Watch};
use crate::cli::connection::{ClusterFlags, explain};
use crate::cli::exit::{CliError, Exit};
use crate::cli::output;
use crate::commands::cluster::health;

/// The subcommands of `change`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the changes
    List(ListArguments),
    /// Show one change: stage, blockers, history
    #[command(after_help = "Example:\n  seachange change show 15")]
    Show(ShowArguments),
    /// Follow one change until it has ended
    #[command(after_help = "Example:\n  seachange change watch 15")]
    Watch(ShowArguments),
    /// Accept the findings that block a change's switch or revert
    #[command(after_help = "Example:\n  seachange change approve 15 --reason 'the new rounding'")]
    Approve(StepArguments),
    /// Roll back to the previous version or an earlier one, keeping all writes made since the switch
    #[command(after_help = "Examples:\n  seachange change revert 15\n  seachange change revert ledger --to 3")]
    Revert(RevertArguments),
    /// Make a change and the application's earlier ones permanent, so that they can no longer be reverted
    #[command(after_help = "Example:\n  seachange change finalize 15")]
    Finalize(DryRunArguments),
    /// Confirm a change that would otherwise be reverted at its deadline
    #[command(after_help = "Example:\n  seachange change confirm 15")]
    Confirm(StepArguments),
    /// Proceed without voters that are down; they prepare the change when they return
    #[command(alias = "without", after_help = "Example:\n  seachange change proceed-without 15 c")]
    ProceedWithout(WithoutArguments),
    /// Cancel a change before its switch
    #[command(after_help = "Example:\n  seachange change abort 15 --reason 'planned too early'")]
    Abort(StepArguments),
}

/// Flags of `change list`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange change list")]
pub struct ListArguments {
    /// With --json, list changes of every kind with their common fields, instead of only application changes
    #[arg(long, requires = "json")]
    pub all: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `change show` and `change watch`.
#[derive(Debug, clap::Args)]
pub struct ShowArguments {
    /// The change's id, or the name of an application for its current change
    pub change: Selector,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `change proceed-without`.
#[derive(Debug, clap::Args)]
pub struct WithoutArguments {
    /// The change's id, or the name of an application for its current change
    pub change: Selector,
    /// Names of the voters
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `change approve`, `revert`, `finalize`, `confirm` and `abort`.
#[derive(Debug, clap::Args)]
pub struct StepArguments {
    /// The change's id, or the name of an application for its current change
    pub change: Selector,
    /// Reason to record in the change's history
    #[arg(long)]
    pub reason: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `change revert` and `change finalize`.
#[derive(Debug, clap::Args)]
pub struct DryRunArguments {
    /// Only report what this step would do to an application's data
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub step: StepArguments,
}

/// Flags of `change revert`.
#[derive(Debug, clap::Args)]
pub struct RevertArguments {
    /// Restore this version, by reverting all later releases
    #[arg(long, value_name = "VERSION")]
    pub to: Option<u32>,
    #[command(flatten)]
    pub revert: DryRunArguments,
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::List(arguments) => list(arguments, environment).await,
            Command::Show(arguments) => show(arguments, environment).await,
            Command::Watch(arguments) => watch(arguments, environment).await,
            Command::Approve(arguments) => step(arguments, Step::Approve, environment).await,
            Command::Revert(RevertArguments { to, revert }) if revert.dry_run => {
                preview::dry_run_revert(revert.step, to, environment).await
            }
            Command::Revert(RevertArguments { to, revert }) => {
                step(revert.step, Step::Revert { to }, environment).await
            }
            Command::Finalize(arguments) if arguments.dry_run => {
                preview::dry_run_finalize(arguments.step, environment).await
            }
            Command::Finalize(arguments) => preview::finalize(arguments.step, environment).await,
            Command::Confirm(arguments) => step(arguments, Step::Confirm, environment).await,
            Command::ProceedWithout(arguments) => proceed_without(arguments, environment).await,
            Command::Abort(arguments) => step(arguments, Step::Abort, environment).await,
        }
    }
}

#[derive(Clone, Copy)]
enum Step {
    Approve,
    Revert { to: Option<u32> },
    Confirm,
    Abort,
}

async fn proceed_without(arguments: WithoutArguments, environment: Environment) -> anyhow::Result<()> {
    let WithoutArguments { change, nodes, cluster } = arguments;
    let names = nodes.join(" and ");
    let admin = cluster.admin(&environment)?;
    let change = change.open(&admin).await?;
    let result = admin.proceed_without(change, nodes).await?;
    cluster.print(&result, format!("change {change} proceeds without {names}"))
}

async fn list(arguments: ListArguments, environment: Environment) -> anyhow::Result<()> {
    let admin = arguments.cluster.admin(&environment)?;
    if arguments.cluster.json && !arguments.all {
        let list = admin.changes().await?;
        return list.changes.iter().try_for_each(output::json);
    }
    let changes = all(&admin).await?;
    let if_empty = "There are no changes yet: `seachange app install DIRECTORY` creates one.";
    let heading = ["change", "of", "stage", "waits for"];
    arguments.cluster.print_list(&changes, if_empty, heading, |change| {
        let waits = change.blockers.first().map(|blocker| blocker.what.clone());
        [
            change.id.to_string(),
            change.subject.clone(),
            change.stage.to_string(),
            waits.unwrap_or_default(),
        ]
    })
}

/// Returns the changes of every kind. A node of the first release has only application changes.
pub(super) async fn all(admin: &Admin) -> anyhow::Result<Vec<AnyChange>> {
    match admin.all_changes().await {
        Ok(list) => Ok(list.changes),
        // A node of the first release parses "all" as a change id, and rejects it.
        Err(error) if matches!(error.code(), Code::Malformed | Code::NotFound | Code::UnknownChange) => {
            let list = admin.changes().await?;
            Ok(list.changes.into_iter().map(of_application).collect())
        }
        Err(error) => Err(error.into()),
    }
}

fn of_application(change: ChangeRecord) -> AnyChange {
    AnyChange {
        id: change.id,
        kind: "application".to_owned(),
        subject: match change.from {
            Some(from) => format!("{} from version {from} to {}", change.application, change.to),
            None => format!("{} version {}", change.application, change.to),
        },
        stage: change.stage,
        switch_index: change.switch_index,
        confirm_by_ms: change.confirm_by_ms,
        readiness: change.readiness,
        blockers: change.blockers,
        history: change.history,
    }
}

fn versions(change: &ChangeRecord) -> String {
    match change.from {
        Some(from) => format!("{from} to {}", change.to),
        None => format!("{}", change.to),
    }
}

async fn show(arguments: ShowArguments, environment: Environment) -> anyhow::Result<()> {
    let admin = arguments.cluster.admin(&environment)?;
    let id = arguments.change.latest(&admin).await?;
    let change = match admin.change(id).await {
        Err(error) if error.code() == Code::UnknownChange => {
            return match other(&admin, id).await? {
                Some(change) => show_other(&admin, &change, arguments.cluster.json).await,
                None => Err(error.into()),
            };
        }
        found => found?,
    };
    if arguments.cluster.json {
        return output::json(&change);
    }
    output::line(describe(&change, environment.clock.wall_ms()))?;
    if change.stage == Stage::Switched {
        let targets = targets::fetch_description(&admin, &change.application).await;
        targets.into_iter().try_for_each(output::line)?;
        let warnings = splits::warnings(&admin, &change).await?;
        warnings.iter().for_each(output::progress);
    }
    report_discards(&admin, &change, false, &environment).await
}

/// Looks up a change by id among all kinds, for changes that do not belong to an application.
async fn other(admin: &Admin, id: u64) -> anyhow::Result<Option<AnyChange>> {
    Ok(all(admin).await?.into_iter().find(|change| change.id == id))
}

async fn show_other(admin: &Admin, change: &AnyChange, json: bool) -> anyhow::Result<()> {
    if json {
        return output::json(change);
    }
    let mut lines = vec![format!("change {}: {}, {}", change.id, change.subject, change.stage)];
    if change.kind == "security" && !change.blockers.is_empty() {
        lines.extend(health::countdowns(admin, HealthCode::TlsQuietPeriod).await);
    }
    lines.extend(common(&change.blockers, &change.readiness, &change.history));
    output::line(output::joined(&lines))
}

fn describe(change: &ChangeRecord, now_ms: u64) -> String {
    let mut lines = vec![format!(
        "change {}: {} version {}, {}",
        change.id,
        change.application,
        versions(change),
        change.stage
    )];
    if let Some(index) = change.switch_index {
        lines.push(format!(
            "switched at index {index}: the new version is active from the next entry"
        ));
    }
    lines.extend(change.reverted.as_ref().map(describe_revert));
    if change.stage == Stage::Switched {
        if let Some(by) = change.confirm_by_ms {
            let left = output::time_left(by, now_ms);
            let id = change.id;
            lines.push(format!(
                "will be reverted in {left} unless confirmed: seachange change confirm {id}"
            ));
        }
        if change.reverts_on_trap {
            lines.push("will be reverted at the first command on which only the new version traps".into());
        }
        if let Some((count, max)) = change.refusals.zip(change.refusals_max) {
            lines.push(format!(
                "will be reverted if the new version refuses more than {max} commands that the old version would \
                     have applied; so far {count}"
            ));
        }
    }
    lines.extend(super::rehearsal::trial_notice(change));
    if let Some(rehearsal) = &change.rehearsal {
        lines.extend(describe_rehearsal(rehearsal));
    }
    for verified in &change.verified {
        lines.push(format!(
            "node {}: {} stored rows converted to the new shape and back, as of index {}; {} failed",
            verified.node,
            output::grouped(verified.rows),
            verified.as_of,
            output::grouped(verified.failed)
        ));
        let samples = verified.samples.iter();
        lines.extend(samples.map(|sample| format!("  {}: {}", sample.key, sample.why)));
    }
    lines.extend(common(&change.blockers, &change.readiness, &change.history));
    output::joined(&lines)
}

/// Formats the parts that all kinds of change have: blockers, readiness and history.
fn common(blockers: &[Blocker], readiness: &[NodeReadiness], history: &[ChangeEvent]) -> Vec<String> {
    let waits = blockers.iter().map(|blocker| format!("waiting: {}", blocker.what));
    let ready = readiness.iter().map(|node| {
        let found = match (&node.reason, node.ready) {
            (_, true) => "ready".to_owned(),
            (Some(reason), false) => format!("cannot run it: {reason}"),
            (None, false) => "not ready".to_owned(),
        };
        format!("{}: {found}", node.name)
    });
    let events = history
        .iter()
        .map(|event| format!("  {:>8}  {}", event.index, event.what));
    let title = "history:".to_owned();
    waits.chain(ready).chain([title]).chain(events).collect()
}

/// Describes where an automatic revert happened. The new version's error message is in the history.
fn describe_revert(at: &RevertedAt) -> String {
    let because = at.cause.as_ref().map(|cause| format!(" ({})", cause.code));
    format!(
        "reverted automatically at index {}, command {}{}: the old version is active from that command on",
        at.index,
        at.command,
        because.unwrap_or_default()
    )
}

pub(crate) fn describe_rehearsal(rehearsal: &RehearsalRecord) -> Vec<String> {
    let verdict = match (rehearsal.approved, rehearsal.passed) {
        (true, _) => ", approved",
        (false, true) => ", passed",
        (false, false) => "",
    };
    let mut lines = vec![format!(
        "rehearsal{verdict}: {} commands in {} s; {} had different results, and on {} of them only the new \
             version failed; {} differed as expected",
        output::grouped(rehearsal.commands),
        rehearsal.lasted_ms / 1000,
        output::grouped(rehearsal.differed),
        output::grouped(rehearsal.trapped),
        output::grouped(rehearsal.expected),
    )];
    let samples = rehearsal.samples.iter();
    lines.extend(samples.map(|sample| format!("  {:>8}  {}: {}", sample.index, sample.command, sample.what)));
    lines
}

async fn watch(arguments: ShowArguments, environment: Environment) -> anyhow::Result<()> {
    let admin = arguments.cluster.admin(&environment)?;
    let id = arguments.change.latest(&admin).await?;
    let change = other(&admin, id).await?;
    if let Some(change) = change.filter(|change| change.kind != "application") {
        return show_other(&admin, &change, arguments.cluster.json).await;
    }
    let change = Watch::new(OutputMode::json_if(arguments.cluster.json), &environment)
        .until(&admin, id, |change| change.stage.is_final())
        .await?;
    report_discards(&admin, &change, arguments.cluster.json, &environment).await
}

/// Reverts a change. Warns on standard error if the revert may have restored incomplete documents that the cluster
/// cannot identify, or may have lost values.
async fn revert(admin: &Admin, id: u64, reason: Option<String>) -> Result<StepTaken, CliError> {
    let mut unretained = None;
    let warnings = match admin.change(id).await {
        Ok(change) => {
            unretained = losses::warning(admin, &change).await;
            splits::warnings(admin, &change).await
        }
        // Only application changes have a change record, so other kinds of change produce no warnings.
        Err(error) if error.code() == Code::UnknownChange => Ok(Vec::new()),
        Err(error) => Err(error),
    };
    // A failed lookup must not prevent an urgent revert.
    let result = admin.revert_with_warnings(id, reason).await.map_err(explain);
    let may_be_reverted = result
        .as_ref()
        .err()
        .is_none_or(|error| error.exit == Exit::OutcomeUnknown);
    match warnings {
        Ok(warnings) if may_be_reverted => warnings.iter().for_each(output::progress),
        Err(error) if result.is_ok() => output::progress(splits::lookup_failed(id, &error)),
        Ok(_) | Err(_) => {}
    }
    let response = result?;
    for warning in response
        .loss_warning
        .or(unretained)
        .iter()
        .chain(&response.reader_warnings)
    {
        output::progress(format!("warning: {}", output::one_line(warning)));
    }
    Ok(StepTaken {
        change: response.change,
        index: response.index,
    })
}

async fn step(arguments: StepArguments, step: Step, environment: Environment) -> anyhow::Result<()> {
    let admin = arguments.cluster.admin(&environment)?;
    let change = match step {
        Step::Revert { to } => targets::select(&admin, &arguments.change, to).await?,
        Step::Confirm => arguments.change.switched(&admin).await?,
        Step::Approve | Step::Abort => arguments.change.open(&admin).await?,
    };
    let reason = arguments.reason;
    let (result, done) = match step {
        Step::Approve => (admin.approve(change, reason).await?, "approved"),
        Step::Revert { .. } => (revert(&admin, change, reason).await?, "reverted"),
        Step::Confirm => (admin.confirm(change, reason).await?, "confirmed"),
        Step::Abort => (admin.abort(change, reason).await?, "aborted"),
    };
    let text = format!("change {} is {done}, at index {}", result.change, result.index);
    arguments.cluster.print(&result, text)
}
