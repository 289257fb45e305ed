//! Reads a continuous backup: selects a state, restores it, copies it for replay, or verifies all objects.

mod attempt;
mod copy;
mod download;
mod later_entries;
mod plan;
mod roll_forward;
mod verify;

use std::path::Path;
use std::sync::Arc;

use environment::BoxFuture;
use host::Registry;
use machine::{Catalog, ChangeId, TimeMs};
use store::state::{Backend, Error as BackendError};

pub use copy::copy_for_replay;
pub use plan::{Plan, Target, describe_spans};
pub use verify::{Verified, verify};

use self::attempt::{Builder, Built};
use super::{Bucket, Error, Inventory, pause};
use crate::lifecycle::restore::{self as refounding, RestoreError, RestoreEvent, RestoreOptions, Restored};
use crate::members::recovery::OpenBackend;
use crate::tiering::LostEvents;

/// A request to create a data directory from a continuous backup.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub plan: &'a Plan,
    /// The epochs in which the plan was found. Their other snapshots are used if that of the plan is unusable.
    pub epochs: &'a [Inventory],
    /// The new data directory. It must be empty, except for the state, streams and staging directory of a restore.
    pub data: &'a Path,
    pub options: RestoreOptions<'a>,
    /// The applications that can be replayed.
    pub registry: &'a Registry,
    /// Whether to continue if a digest differs from the one that production recorded.
    pub ignores_digests: bool,
}

/// The result of a point-in-time restore.
pub struct Outcome {
    pub restored: Restored,
    /// The log time of the restored state.
    pub time: TimeMs,
    /// The old cluster's catalog at the restored entry.
    pub catalog: Arc<Catalog>,
    /// The number of production digests that the replay matched, and the number that it did not.
    pub digests: (u64, u64),
    /// A description of each later revocation that no longer has any effect.
    pub undone_revocations: Vec<String>,
    /// The changes whose confirmation deadline was lifted.
    pub lifted_deadlines: Vec<ChangeId>,
}

/// Creates the paused first node of a new cluster, with the state that `request` selects. This call blocks.
///
/// The entries are replayed under the old cluster's id, because random numbers and session ids depend on it.
///
/// # Errors
/// An object is missing or damaged, the replay differs from production, or the disk failed.
pub async fn restore(
    bucket: &Bucket,
    backend: impl Fn(&Path) -> Result<Arc<dyn Backend>, BackendError> + Sync,
    request: Request<'_>,
) -> Result<Outcome, RestoreError> {
    restore_boxed(bucket, &backend, request).await
}

fn restore_boxed<'a>(
    bucket: &'a Bucket,
    backend: OpenBackend<'a>,
    request: Request<'a>,
) -> BoxFuture<'a, Result<Outcome, RestoreError>> {
    Box::pin(async move {
        let (environment, plan, data) = (bucket.environment(), request.plan, request.data);
        let mut builder = Builder::new(bucket, backend, &request)?;
        let Built {
            backend,
            reached,
            later,
            losses,
        } = build_from_best_base(&mut builder, &request).await?;
        for error in &later.unreadable {
            builder.notify(format!(
                "warning: {error}; the restore cannot list the later revocations in this page"
            ));
        }
        let lost = builder.events.settle(losses).await?;
        (request.options.on_event)(RestoreEvent::Progress {
            step: "verifying the rows",
            done: 0,
            total: 0,
        });
        let scanned = refounding::ScannedState::of(backend);
        // If the rows are unreadable, the next attempt must not continue with them.
        builder.end_journal()?;
        let catalog = reached.machine.catalog().clone();
        let states = catalog.safeguard_states.iter();
        let lifted_deadlines = states.filter(|(_, state)| state.deadline.is_some()).map(|(id, _)| *id);
        pause::begin(&*environment.disk, data)?;
        let cluster = builder.events.cluster;
        let restored = refounding::refound(
            environment,
            scanned?,
            &reached.header,
            data,
            cluster,
            request.options,
            true,
        )
        .await?;
        Ok(Outcome {
            restored: Restored { lost, ..restored },
            time: reached.machine.time(),
            digests: reached.digests,
            undone_revocations: later.undone(&catalog, plan.last, request.options.keep_tokens),
            lifted_deadlines: lifted_deadlines.collect(),
            catalog,
        })
    })
}

/// Builds the target from the newest snapshot with which no event is lost, or else from the one that loses the fewest.
async fn build_from_best_base(builder: &mut Builder<'_>, request: &Request<'_>) -> Result<Built, RestoreError> {
    let mut bases = request.plan.bases(request.epochs);
    bases.sort_by_cached_key(|snapshot| !builder.has_begun(*snapshot));
    let count = |ranges: &[LostEvents]| ranges.iter().map(LostEvents::count).sum::<u64>();
    let (mut best, mut errors, mut cut_off) = (None::<(Plan, Vec<LostEvents>)>, Vec::new(), None);
    let mut usable = request.epochs.to_vec();
    for snapshot in bases {
        let Some(plan) = request
            .plan
            .starting_from(request.epochs, snapshot)
            .filter(|_| Some(snapshot) > cut_off)
        else {
            continue;
        };
        if let Some((_, lost)) = &best
            && !super::error::conclusive(builder.may_recover(snapshot, lost).await)?.unwrap_or(true)
        {
            continue;
        }
        let is_fallback = snapshot != request.plan.snapshot;
        if is_fallback {
            builder.notify(format!("trying an earlier snapshot, at entry {}", snapshot.index));
        }
        match builder.build(&plan).await {
            Ok(built) if built.losses.ranges.is_empty() => return Ok(built),
            Ok(built) => {
                builder.notify(format!(
                    "warning: {} events cannot be restored from the snapshot at entry {}",
                    count(&built.losses.ranges),
                    snapshot.index
                ));
                best = best
                    .into_iter()
                    .chain([(plan, built.losses.ranges)])
                    .min_by_key(|(_, lost)| count(lost))
            }
            Err(RestoreError::Backup(error @ Error::Object { .. })) if !error.is_transient() => {
                builder.notify(format!(
                    "warning: the snapshot at entry {} is unusable: {error}",
                    snapshot.index
                ));
                usable
                    .iter_mut()
                    .for_each(|epoch| epoch.snapshots.retain(|it| *it != snapshot));
                errors.push(error);
            }
            // The earlier snapshots need the same entries.
            Err(RestoreError::Backup(error))
                if matches!(error, Error::Incomplete(_))
                    || ((best.is_some() || is_fallback) && !error.is_transient()) =>
            {
                cut_off = Some(snapshot);
                errors.insert(0, error);
            }
            Err(error) => return Err(error),
        }
    }
    // The other attempts may have copied offloaded blocks that this one lacked.
    if let Some((plan, _)) = best {
        return builder.build(&plan).await;
    }
    Err(RestoreError::Backup(match errors.into_iter().next() {
        Some(error) if cut_off.is_some() || usable.iter().all(|epoch| epoch.snapshots.is_empty()) => error,
        Some(error) => Error::Incomplete(format!(
            "{error}. {}: select one with --to-index",
            describe_spans(&usable)
        )),
        None => Error::Target(describe_spans(&usable)),
    }))
}
