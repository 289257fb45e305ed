//! Compares the survivor with the continuous backup, and adds the entries that only the backup has.

use std::path::Path;
use std::time::Duration;

use environment::Environment;
use node::backup::Bucket;
use node::backup::catch_up::{CaughtUp, catch_up, ends};
use server::operator::recovery::PlannedBackup;

use super::{Plan, Survivor, backend, failure};
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::commands::backup::source::{AccessFlags, retry_for};

/// The time for which an outage of the destination may delay a recovery.
const RETRY_PERIOD: Duration = Duration::from_secs(10);
const URL_VARIABLE: &str = "SEACHANGE_BACKUP_URL";

/// Flags that give a recovery access to the continuous backup.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Continuous backups")]
pub struct BackupFlags {
    /// Destination of the cluster's backup, whose newer entries are added to the survivor; the plan records it
    #[arg(long, env = URL_VARIABLE, value_name = "URL")]
    pub backup_url: Option<String>,
    #[command(flatten)]
    pub access: AccessFlags,
}

fn warn_unchecked(reason: impl std::fmt::Display) {
    output::progress(format!(
        "warning: the backup may have acknowledged commands that the survivor lacks, but it was not compared: {reason}"
    ));
}

impl BackupFlags {
    fn open(&self, url: &str, environment: &Environment) -> Result<Bucket, CliError> {
        Ok(self
            .access
            .open(Path::new(url), retry_for(RETRY_PERIOD), environment)?
            .1)
    }

    /// Returns the backup, unless it is known to add nothing. No problem with the backup prevents a plan.
    pub(super) async fn examine(
        &self,
        plan: &Plan,
        environment: &Environment,
    ) -> anyhow::Result<Option<PlannedBackup>> {
        let Some(url) = self.backup_url.clone() else {
            if plan.may_lose {
                output::progress(
                    "If the cluster has a continuous backup, pass --backup-url: it may have newer entries.",
                );
            }
            return Ok(None);
        };
        // A rejected URL may contain a secret, so the plan does not record it.
        let Ok(bucket) = self.open(&url, environment).inspect_err(|error| warn_unchecked(error)) else {
            return Ok(url
                .parse::<objects::Location>()
                .is_ok()
                .then_some(PlannedBackup { url, last: None }));
        };
        let (survivor, (log, _)) = (&plan.survivor, plan.to_recovery()?);
        let Ok(ends) = ends(&bucket, log.cluster, survivor.epoch)
            .await
            .inspect_err(|error| warn_unchecked(error))
        else {
            return Ok(Some(PlannedBackup { url, last: None }));
        };
        let (own, later): (Vec<_>, Vec<_>) = ends
            .into_iter()
            .partition(|(history, _)| history.epoch.number == survivor.epoch);
        for (history, (last, _)) in later {
            let epoch = history.epoch;
            output::progress(format!(
                "warning: the survivor lacks epoch {epoch} of the backup, which ends at entry {last}; to keep it, restore instead"
            ));
        }
        let last = match own[..] {
            [(_, (last, term))] if (term, last) > (log.last.1, log.last.0) => Some(last.0),
            // The survivor's entries of a later term may be uncommitted ones that conflict with the backup's.
            [(_, (last, term))] if term < log.last.1 && last.0 > survivor.committed => None,
            [(_, (last, _))] => {
                output::progress(format!(
                    "the backup ends at entry {last}, and has nothing that the survivor lacks"
                ));
                return Ok(None);
            }
            _ => {
                warn_unchecked(format!(
                    "{url} has no single backup of epoch {} of this cluster",
                    survivor.epoch
                ));
                None
            }
        };
        Ok(Some(PlannedBackup { url, last }))
    }

    /// Adds the backup's newer entries to the survivor, and updates the plan accordingly.
    pub(super) async fn catch_up(
        &self,
        plan: &mut Plan,
        data: &Path,
        accepts_loss: bool,
        environment: &Environment,
    ) -> anyhow::Result<()> {
        let Some(url) = self.backup_url.as_ref().or(plan.backup.as_ref().map(|it| &it.url)) else {
            return Ok(());
        };
        let ((log, entry), mut end) = (plan.to_recovery()?, plan.backup.as_ref().and_then(|it| it.last));
        let bucket = self.open(url, environment);
        let caught_up = catch_up(environment, bucket.as_ref().ok(), backend, data, entry.survivor, log).await;
        // The recovery reports why the directory does not match the plan.
        let Some(CaughtUp {
            survivor,
            backup_end,
            shortfall,
        }) = caught_up.map_err(failure)?
        else {
            return Ok(());
        };
        let (survivor, backup_end) = (Survivor::from(survivor), backup_end.map(|it| it.0));
        let shortfall = (bucket.err().map(|error| error.what))
            .or(shortfall.map(|it| it.to_string()))
            .or((backup_end < end).then(|| "its last pages have disappeared".to_owned()));
        end = end.max(backup_end);
        let has_changed = (survivor.last, survivor.last_term) != (plan.survivor.last, plan.survivor.last_term);
        if has_changed {
            output::progress(format!(
                "added the backup's entries up to {} to the survivor's log",
                output::grouped(survivor.last)
            ));
        }
        match (shortfall, end) {
            (Some(reason), Some(end)) => {
                let what =
                    format!("the backup ends at entry {end}, but the survivor cannot get all its entries: {reason}");
                if !accepts_loss {
                    let remedy = "Fix the cause, or use `seachange restore` instead. To recover without them, pass \
                                  --accept-backup-loss.";
                    return Err(CliError::failed(what, remedy).with_code("backup_is_newer").into());
                }
                output::progress(format!("warning: {what}"));
            }
            (Some(reason), None) if !accepts_loss => check_access(url, &reason)?,
            (Some(reason), None) => warn_unchecked(reason),
            (None, _) => {}
        }
        if has_changed {
            require_known_members(plan, &survivor)?;
        }
        (plan.committed, plan.survivor) = (plan.committed.max(survivor.committed), survivor);
        Ok(())
    }
}

/// Fails if the backup was not compared because of wrong credentials, which the operator can correct. Otherwise, warns.
fn check_access(url: &str, reason: &str) -> Result<(), CliError> {
    // A script for an earlier release may have the node's variable in its environment, and must keep working.
    let is_inherited = std::env::var(URL_VARIABLE).is_ok_and(|inherited| inherited == url);
    if objects::is_denial(reason) && !is_inherited {
        let remedy = "Correct the credentials. To recover without the backup, pass --accept-backup-loss.";
        return Err(CliError::failed(format!("cannot read the backup: {reason}"), remedy).with_code("unreadable"));
    }
    warn_unchecked(reason);
    Ok(())
}

fn require_known_members(plan: &Plan, survivor: &Survivor) -> anyhow::Result<()> {
    let is_unknown = |node: &u64| !plan.survivor.names.contains_key(node) && !plan.destroyed.contains_key(node);
    let joined: Vec<&str> = survivor
        .names
        .iter()
        .filter(|(node, _)| is_unknown(node))
        .map(|(_, name)| name.as_str())
        .collect();
    if !joined.is_empty() {
        let what = format!(
            "those entries add members that the plan does not account for: {}",
            joined.join(", ")
        );
        return Err(CliError::failed(what, "Collect and plan again.").into());
    }
    Ok(())
}
