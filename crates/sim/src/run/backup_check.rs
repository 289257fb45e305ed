//! Checks that the continuous backup catches up, is intact, covers its retention window, and restores the states that
//! the cluster had.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::Environment;
use host::Registry;
use machine::{Index, StateDigest, TimeMs};
use node::RestoreOptions;
use node::backup::restore::{Plan, Request, Target, restore, verify};
use node::backup::{Bucket, Error, History, Inventory};
use node::tiering::Transfer;
use store::state::Backend;

use super::final_checks::SETTLE_MAX;
use super::{OPERATOR, Run};
use crate::fleet::{BACKUP_RETENTION, FIRST, FOREIGN_OBJECT};
use crate::oracles::watch::Finding;
use crate::world::{BucketFault, BucketState, Host, IncarnationId, JournalBackend, SimBucket};

const INTACT: &str = "the backup is intact";
const RESTORES: &str = "restore equals production";
const WINDOW: &str = "the retention window is restorable";

/// The contents of the bucket, and the digests that restores from it produced.
struct Examined {
    epochs: Vec<Inventory>,
    problems: Vec<String>,
    restored: Vec<(Index, StateDigest)>,
}

impl Run {
    pub(super) fn set_bucket_fault(&mut self, fault: BucketFault) -> Option<()> {
        self.on_buckets(|state| {
            state.fault = fault;
            if fault == BucketFault::Sound {
                state.cut.clear();
            }
        })
    }

    pub(super) fn cut_bucket(&mut self, number: crate::fleet::Number) -> Option<()> {
        self.on_buckets(|state| state.cut.push(Host(number)))
    }

    /// Changes the buckets of the backup and of tiered storage. Returns `None` if there is neither.
    fn on_buckets(&self, change: impl Fn(&mut BucketState)) -> Option<()> {
        let buckets = || self.fleet.bucket.iter().chain(&self.fleet.tier);
        buckets().for_each(|bucket| change(&mut bucket.state()));
        buckets().next().map(drop)
    }

    /// Returns the lines of `show backup`. It first waits until the backup has the entries that are committed now.
    pub(super) fn show_backup(&mut self) -> Result<Vec<String>, Finding> {
        let Some(bucket) = self.fleet.bucket.clone() else {
            return Ok(Vec::new());
        };
        let epochs = self.examine(&bucket)?.epochs;
        let describe = |it: &Inventory| format!("epoch {}: {} ranges", it.history.epoch.number, it.spans().len());
        let has_expired = bucket.state().deleted.iter().any(|key| key.ends_with(".done"));
        let expired = has_expired.then(|| "snapshots have expired".to_owned());
        Ok(epochs.iter().map(describe).chain(expired).collect())
    }

    pub(super) fn check_backup(&mut self) -> Result<(), Finding> {
        self.show_backup().map(drop)
    }

    /// Checks that a node deletes a snapshot only while a later one precedes the retention window. The final check cannot
    /// show this, because the window soon moves past the next snapshot.
    pub(super) fn check_expired_snapshots(&self, incarnation: IncarnationId) -> Result<(), Finding> {
        let Some(bucket) = &self.fleet.bucket else {
            return Ok(());
        };
        let mut state = bucket.state();
        for key in std::mem::take(&mut state.expired_manifests) {
            let machine = self.fleet.of_incarnation(incarnation);
            let backup = machine.and_then(|it| it.cluster()?.backup());
            let (Some(backup), Some((directory, _))) = (backup, key.rsplit_once('/')) else {
                continue;
            };
            let window_start = backup.log_time.0.saturating_sub(BACKUP_RETENTION.as_millis() as u64);
            let names = state.objects.keys().filter_map(|key| key.strip_prefix(directory));
            // A manifest is named INDEX-TERM-TIME-UPLOAD.done.
            let times = names.filter_map(|name| name.strip_suffix(".done")?.split('-').nth(2)?.parse::<u64>().ok());
            if let Some(oldest) = times.min().filter(|oldest| *oldest > window_start) {
                let what = format!("{key} was deleted, but the window starts at {window_start}, before {oldest}");
                return Err((WINDOW, what));
            }
        }
        Ok(())
    }

    fn examine(&mut self, simulated: &SimBucket) -> Result<Examined, Finding> {
        let committed = self.committed(FIRST);
        let caught_up = |run: &Run| {
            let mut clusters = run.fleet.of_cluster(FIRST).filter_map(|machine| machine.cluster());
            clusters.find_map(|cluster| {
                let (index, time) = cluster.backup()?.restorable?;
                (index >= committed).then(|| (History::of(&cluster.catalog()), time))
            })
        };
        self.until(SETTLE_MAX, |run| caught_up(run).is_some())?;
        let stalled = || format!("entry {committed} was not backed up: {}", self.describe_nodes());
        let (history, time) = caught_up(self).ok_or_else(|| ("the backup catches up", stalled()))?;
        // The nodes keep running, so a copy is examined.
        let copy = SimBucket::new(crate::world::Rng::new(1, "examined bucket"));
        copy.state().objects.clone_from(&simulated.state().objects);
        let environment = self.operator_process.environment.clone();
        let bucket = Bucket::new(&environment, copy.client(OPERATOR, &environment));
        let registry = Registry::new(self.fleet.native.clone());
        let scratch = PathBuf::from(format!("/examined-{}", self.world.now()));
        let offloaded = SimBucket::new(crate::world::Rng::new(1, "examined tier"));
        if let Some(tier) = &self.fleet.tier {
            offloaded.state().objects.clone_from(&tier.state().objects);
        }
        let store = offloaded.client(OPERATOR, &environment);
        let transfer = Transfer {
            source: store.clone(),
            target: store,
        };
        let examining = read_all(environment, (bucket, transfer), history, registry, scratch);
        let examined = self.run_as_operator(10 * SETTLE_MAX, examining)?;
        let examined = examined.ok_or((RESTORES, "the restore did not end".to_owned()))?;
        let examined = examined.map_err(|error| (RESTORES, error.to_string()))?;
        if let Some(problem) = examined.problems.first() {
            return Err((INTACT, problem.clone()));
        }
        for (index, digest) in &examined.restored {
            let expected = self.watches.get(&FIRST).and_then(|watch| watch.digest_at(*index));
            if expected.is_some_and(|expected| expected != *digest) {
                return Err((RESTORES, format!("a restore to entry {index} has the digest {digest}")));
            }
        }
        check_retention(simulated, &examined.epochs, time)?;
        Ok(examined)
    }
}

fn check_retention(bucket: &SimBucket, epochs: &[Inventory], now: TimeMs) -> Result<(), Finding> {
    let state = bucket.state();
    if let Some(key) = &state.deleted_early {
        return Err((INTACT, format!("{key} was deleted before its manifest")));
    }
    if !state.objects.contains_key(FOREIGN_OBJECT) {
        return Err((
            "retention deletes only its own objects",
            format!("{FOREIGN_OBJECT} was deleted"),
        ));
    }
    let now = epochs.iter().map(Inventory::last_time).fold(now, TimeMs::max);
    // Log time can be slightly ahead of the last uploaded entry.
    let window_start = now.0.saturating_sub(BACKUP_RETENTION.as_millis() as u64 / 2);
    let oldest = epochs.last().and_then(|newest| newest.snapshots.first());
    if !state.deleted.is_empty() && oldest.is_none_or(|oldest| oldest.time.0 > window_start) {
        let what = format!("objects were deleted, but the oldest snapshot is {oldest:?} at log time {now}");
        return Err((WINDOW, what));
    }
    Ok(())
}

/// Verifies every epoch, and restores the start, the middle and the end of the newest epoch's oldest and newest range.
async fn read_all(
    environment: Environment,
    (bucket, transfer): (Bucket, Transfer),
    history: History,
    registry: Registry,
    scratch: PathBuf,
) -> Result<Examined, Error> {
    environment.disk.create_dir_all(&scratch)?;
    let epochs = bucket.inventories(history.cluster).await?;
    let mut problems = Vec::new();
    for inventory in &epochs {
        problems.extend(verify(&bucket, inventory, &scratch).await?.problems);
    }
    // Two recoveries from one survivor have the same number, so the last epoch need not be the current one.
    let current = epochs
        .iter()
        .find(|it| it.history == history)
        .map_or(&[][..], std::slice::from_ref);
    let spans = current.first().map(Inventory::spans).unwrap_or_default();
    let (Some(first), Some(last)) = (spans.first(), spans.last()) else {
        return Err(Error::Target("the backup has no snapshot".to_owned()));
    };
    let backend =
        |directory: &Path| Ok(Arc::new(JournalBackend::open(&environment.disk, directory)?) as Arc<dyn Backend>);
    let mut restored = Vec::new();
    for index in [first.first, Index(first.first.0.midpoint(first.last.0)), last.last] {
        let request = Request {
            plan: &Plan::find(&bucket, current, None, Target::Index(index)).await?,
            data: &scratch.join(restored.len().to_string()),
            options: RestoreOptions {
                name: "restored",
                keep_tokens: true,
                reset_tls: false,
                tiering: Some(&transfer),
            },
            registry: &registry,
            ignores_digests: false,
            on_progress: &drop,
        };
        restored.push((index, restore(&bucket, backend, request).await?.restored.digest));
    }
    Ok(Examined {
        epochs,
        problems,
        restored,
    })
}
