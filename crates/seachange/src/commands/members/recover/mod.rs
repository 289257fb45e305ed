//! `seachange recover`: restarts a cluster from a surviving member after it has permanently lost a majority of its
//! voters.

mod backup;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use environment::Environment;
pub(crate) use server::operator::recovery::warnings;
pub use server::operator::recovery::{Plan, Survivor};
use store::state::{Backend, DiskBackend, DiskOptions, Error as BackendError};

use crate::cli::exit::CliError;
use crate::cli::{home, output};
use backup::BackupFlags;

/// The subcommands of `recover`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Print the state of a surviving member, which must be stopped
    #[command(after_help = "Example:\n  seachange recover collect --data ./a > a.json")]
    Collect {
        /// Data directory of the survivor
        #[arg(long, value_name = "DIRECTORY", value_parser = home::path())]
        data: PathBuf,
        /// If the log is damaged, keep its readable entries and accept the loss of the rest; the original files are set aside
        #[arg(long)]
        accept_damaged_log: bool,
    },
    /// Choose the survivor to recover from, and show what may be lost
    #[command(after_help = "\
\
Example:
  seachange recover plan a.json --destroyed b --destroyed c > plan.json

Pass the output of `recover collect` for every survivor, and name every other voter as destroyed. Destroyed members must never run again,
or must be permanently isolated: if a majority of them still runs elsewhere, it keeps accepting commands.")]
    Plan {
        /// Output of `recover collect`, one file for each survivor
        #[arg(required = true, value_name = "FILE", value_parser = home::path())]
        survivors: Vec<PathBuf>,
        /// Name or id of a member that is permanently lost and will never run again
        #[arg(long, value_name = "MEMBER")]
        destroyed: Vec<String>,
        /// Name or id of a survivor that votes after the recovery; repeat it for each voter [default: all survivors except learners and standbys]
        #[arg(long = "voter", value_name = "MEMBER")]
        voters: Vec<String>,
        /// Reason for the recovery, which is recorded
        #[arg(long, default_value = "")]
        reason: String,
        #[command(flatten)]
        backup: BackupFlags,
    },
    /// Apply a plan to the survivor's data directory; then start the survivor
    #[command(after_help = "Example:\n  seachange recover apply plan.json --data ./a")]
    Apply {
        /// Output of `recover plan`
        #[arg(value_name = "FILE", value_parser = home::path())]
        plan: PathBuf,
        /// Data directory of the survivor that the plan names, which must be stopped
        #[arg(long, value_name = "DIRECTORY", value_parser = home::path())]
        data: PathBuf,
        /// Recover even if the backup has entries that cannot be added to the survivor
        #[arg(long)]
        accept_backup_loss: bool,
        #[command(flatten)]
        backup: BackupFlags,
    },
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if a file cannot be read, no valid plan exists, or the data directory no longer matches the plan.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::Collect {
                data,
                accept_damaged_log,
            } => {
                let repaired = node::repair_offline(&environment, backend, &data, false).await;
                let survivor = if let Err(error) = repaired {
                    Err(error)
                } else if accept_damaged_log {
                    node::salvage(&environment, backend, &data).await
                } else {
                    node::collect(&environment, backend, &data).await
                };
                let survivor = survivor
                    .map_err(|error| CliError::failed(format!("cannot read the survivor's data: {error}"), ""))?;
                output::json(&Survivor::from(survivor))
            }
            Command::Plan {
                survivors,
                destroyed,
                voters,
                reason,
                backup,
            } => {
                let survivors: Vec<Survivor> = survivors.iter().map(|path| read(path)).collect::<Result<_, _>>()?;
                let mut plan = Plan::of(&survivors, &destroyed, reason)?.with_voters(&voters)?;
                plan.backup = backup.examine(&plan, &environment).await?;
                output::progress(plan.text());
                output::progress(plan.roles());
                output::json(&plan)
            }
            Command::Apply {
                plan,
                data,
                accept_backup_loss,
                backup,
            } => {
                let mut plan: Plan = read(&plan)?;
                backup
                    .catch_up(&mut plan, &data, accept_backup_loss, &environment)
                    .await?;
                let ((last, entry), voters) = (plan.to_recovery()?, plan.voter_ids());
                let recovery = node::recover_with_voters(&environment, backend, &data, last, entry, &voters);
                let node::Recovery { index, level } = recovery.await.map_err(failure)?;
                crate::server::departed::clear_mark(&*environment.disk, &data)?;
                let end = plan.backup.as_ref().and_then(|it| it.last);
                // The entry before `index` is the new membership.
                if let Some(end) = end.filter(|end| end.saturating_add(1) >= index.0 && !accept_backup_loss) {
                    output::progress(format!(
                        "warning: the backup ends at entry {end}, but the survivor was already recovered without its last \
                         entries. To keep them, use `seachange restore` instead of starting the survivor."
                    ));
                }
                if let Some(warning) = warnings::reused_ids(level).filter(|_| plan.may_lose) {
                    output::progress(warning);
                }
                output::line(format!(
                    "{} is the only voter from entry {index} on. Start it: seachange serve --data {}\nThen start \
                         the other survivors unchanged, and a new node for each lost member: seachange serve --join \
                         HOST:PORT",
                    plan.survivor.name,
                    data.display()
                ))
            }
        }
    }
}

fn failure(error: node::RecoveryError) -> CliError {
    match error {
        node::RecoveryError::Interrupted(_) => CliError::failed(
            error.to_string(),
            "Correct the cause, and run this command again with the same plan. Do not start any member before it succeeds.",
        ),
        _ => CliError::failed(format!("nothing was done: {error}"), ""),
    }
}

/// Opens the state store of a stopped node.
///
/// # Errors
/// Returns any error of the store.
pub(crate) fn backend(directory: &Path) -> Result<Arc<dyn Backend>, BackendError> {
    let backend = DiskBackend::open(directory, DiskOptions::default())?;
    Ok(Arc::new(backend) as Arc<dyn Backend>)
}

fn read<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    let invalid = |error: serde_json::Error| {
        let remedy = "Use files that were written by `recover collect` and `recover plan`.";
        CliError::failed(format!("{} is invalid: {error}", path.display()), remedy)
    };
    Ok(serde_json::from_str(text).map_err(invalid)?)
}
