//! Restores a cluster from a continuous backup.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use environment::Environment;
use host::Registry;
use machine::{ChangeId, Index, TimeMs};
use node::backup::restore::{Outcome, Plan, Request, Target, restore};
use node::backup::{Bucket, Error, Inventory};
use node::{RestoreError, RestoreOptions};
use serde_json::json;

use super::staging::Staging;
use super::{Arguments, Done, security};
use crate::cli::output;
use crate::commands::backup::source::explain;
use crate::commands::members::recover::backend;

/// Flags that select the state to restore from a continuous backup.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
#[command(next_help_heading = "Continuous backups")]
pub struct TargetFlags {
    /// Restore the state after this entry [default: the last entry]
    #[arg(long, value_name = "INDEX")]
    pub to_index: Option<u64>,
    /// Restore the state at this time, such as 2026-11-25T14:03:00Z or 2026-11-25T15:03:00.250+01:00
    #[arg(long, value_name = "TIME", value_parser = time_ms)]
    pub to_time: Option<u64>,
    /// Restore the state just before this change was planned
    #[arg(long, value_name = "CHANGE")]
    pub before_change: Option<u64>,
}

impl TargetFlags {
    pub(super) fn target(&self) -> Target {
        let index = self.to_index.map(|index| Target::Index(Index(index)));
        let time = self.to_time.map(|time| Target::Time(TimeMs(time)));
        let change = self.before_change.map(|change| Target::BeforeChange(ChangeId(change)));
        index.or(time).or(change).unwrap_or(Target::Latest)
    }
}

/// Parses an RFC 3339 time. The offset is required, because a wrong guess would silently restore another state.
pub(crate) fn time_ms(text: &str) -> Result<u64, &'static str> {
    let parse = || {
        let text = text.trim().to_ascii_uppercase();
        let (local, offset) = text.split_at(
            text.rfind(['Z', '+', '-'])
                .filter(|at| *at >= "2026-11-25T14:03:00".len())?,
        );
        let digits = offset[1..].replacen(':', "", 1);
        let (hours, minutes) = match (&offset[..1], digits.len()) {
            ("Z", 0) => ("0", "0"),
            ("+" | "-", 2) => (digits.as_str(), "0"),
            ("+" | "-", 4) => digits.split_at_checked(2)?,
            _ => return None,
        };
        let (hours, minutes) = (hours.parse::<u64>().ok()?, minutes.parse::<u64>().ok()?);
        let shift = (hours < 24 && minutes < 60).then(|| Duration::from_mins(hours * 60 + minutes))?;
        let local = humantime::parse_rfc3339_weak(local.trim_end())
            .ok()?
            .duration_since(UNIX_EPOCH)
            .ok()?;
        let utc = if offset.starts_with('-') {
            local + shift
        } else {
            local.checked_sub(shift)?
        };
        u64::try_from(utc.as_millis()).ok()
    };
    parse().ok_or("expected an RFC 3339 time with Z or an offset, such as 2026-11-25T14:03:00Z")
}

pub(super) async fn run(
    arguments: &Arguments,
    data: &Path,
    options: RestoreOptions<'_>,
    environment: &Environment,
) -> anyhow::Result<Done> {
    let flags = &arguments.bucket;
    let (bucket, epochs) = flags.open_one(&arguments.from, environment).await?;
    let target = arguments.target.target();
    let found = Plan::find(&bucket, &epochs, flags.epoch.as_deref(), target).await;
    let epochs = bucket.with_unfinished(epochs).await.map_err(explain)?;
    let plan = match found {
        Err(error @ Error::Target(_)) => Plan::find(&bucket, &epochs, flags.epoch.as_deref(), target)
            .await
            .or(Err(error)),
        found => found,
    };
    let (mut plan, mut epochs) = (plan.map_err(explain)?, epochs);
    if target == Target::Latest {
        reach_proven_end(&bucket, &mut plan, &mut epochs)
            .await
            .map_err(explain)?;
    }
    let (cluster, epoch, last, base) = (
        plan.history.cluster.name(),
        plan.history.epoch,
        plan.last,
        plan.snapshot.index,
    );
    output::progress(format!(
        "restoring entry {last} of cluster {cluster}, epoch {epoch}, from the snapshot at entry {base}"
    ));
    let staging = Staging::create(&*environment.disk, &arguments.from, data)?;
    let request = Request {
        plan: &plan,
        epochs: &epochs,
        data,
        options,
        registry: &Registry::new(Vec::new()),
        ignores_digests: arguments.ignore_digests,
    };
    let outcome = restore(&bucket, backend, request).await.map_err(|error| {
        let is_wrong_state = matches!(error, RestoreError::Backup(Error::Conflict(_)));
        arguments.failed(staging, !is_wrong_state, error)
    })?;
    Ok(describe(outcome, &plan, options))
}

/// Extends the plan to the newest entry that is known to have existed, or fails.
async fn reach_proven_end(bucket: &Bucket, plan: &mut Plan, epochs: &mut Vec<Inventory>) -> Result<(), Error> {
    if let Some(warning) = bucket.damaged_end_note(plan.history).await? {
        output::progress(format!("warning: {warning}"));
    }
    let proven = plan.proven_end(bucket, epochs).await?;
    if plan.last >= proven {
        return Ok(());
    }
    // The listing may have been incomplete or overtaken by an upload, and a snapshot without a manifest may be usable.
    let listed = bucket
        .with_unfinished(bucket.inventories(plan.history.cluster).await?)
        .await?;
    match Plan::find(bucket, &listed, Some(&plan.history.epoch.to_string()), Target::Latest).await {
        Ok(found) if found.last >= proven => {
            (*plan, *epochs) = (found, listed);
            Ok(())
        }
        Ok(_) | Err(Error::Target(_)) => Err(Error::Incomplete(format!(
            "the cluster had reached entry {proven}, but log pages are missing, so the restorable range ends at entry {last}: \
             put the pages back, or pass --to-index {last} to give up the later entries",
            last = plan.last
        ))),
        Err(error) => Err(error),
    }
}

fn describe(outcome: Outcome, plan: &Plan, options: RestoreOptions<'_>) -> Done {
    let mut warnings = security::warnings(&outcome.catalog, options);
    let undone = outcome.undone_revocations.iter();
    warnings.extend(undone.map(|revocation| format!("this revocation is undone, so repeat it: {revocation}")));
    let admission = &outcome.catalog.cluster.admission;
    warnings.extend(admission.restricted.then(|| {
        let names = Vec::from_iter(admission.names.iter().map(String::as_str)).join(", ");
        format!("these names are admitted, even if their members were removed after the restored entry: {names}")
    }));
    let details = json!({
        "time_ms": outcome.time.0,
        "paused": true,
        "security_warnings": warnings,
        "backup_end": plan.backup_end.0,
        "digests_verified": outcome.digests.0,
        "undone_revocations": outcome.undone_revocations,
        "lifted_deadlines": Vec::from_iter(outcome.lifted_deadlines.iter().map(|change| change.0)),
    });
    let note = format!(
        "\nlog time is {}, and {} digests from production were verified\nthe cluster starts paused: check its data, then run \
         `seachange resume`",
        output::date(outcome.time.0),
        output::grouped(outcome.digests.0)
    );
    warnings.extend(replay_warnings(&outcome));
    Done {
        restored: outcome.restored,
        old: (*outcome.catalog).clone(),
        warnings,
        details,
        note,
    }
}

fn replay_warnings(outcome: &Outcome) -> impl Iterator<Item = String> {
    let differing = (outcome.digests.1 > 0).then(|| format!("{} digests differ from production", outcome.digests.1));
    let lifted = outcome.lifted_deadlines.iter().map(|change| {
        format!(
            "change {change} is unconfirmed, and will not be reverted at its deadline: finalize or revert it yourself"
        )
    });
    differing.into_iter().chain(lifted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_needs_an_offset() {
        for text in [
            "1970-01-02T00:00:01.5Z",
            "1970-01-02 01:30:01.500+01:30",
            "1970-01-01t19:00:01.5 -0500",
            "1970-01-02 02:00:01.5+02",
        ] {
            assert_eq!(time_ms(text), Ok(86_401_500), "{text}");
        }
        for text in [
            "",
            "yesterday",
            "2026-11-25",
            "2026-11-25T14:03:00",
            "2026-11-25T14:03:00+é0:0",
            "2026-11-25T14:03:00+25",
        ] {
            assert!(time_ms(text).is_err(), "{text}");
        }
    }
}
