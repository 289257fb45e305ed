//! Deletes, truncates, corrupts and delays objects of the backup, and checks restores and the reported range afterwards.

use std::collections::BTreeSet;

use machine::{BackupJob, Index, Role};
use node::RestoreError;
use node::backup::{History, Inventory};

use super::Run;
use super::backup_copy::BackupCopy;
use super::final_checks::SETTLE_MAX;
use crate::fleet::FIRST;
use crate::oracles::watch::Finding;
use crate::world::{BucketFault, Rng, SimBucket};

const ELECTIONS_MAX: usize = 3;
const CHAIN: &str = "a restore succeeds while an intact chain exists";
const HEALTH: &str = "the reported range is restorable";

/// The objects of an undamaged backup.
struct Layout {
    inventory: Inventory,
    /// The index of each snapshot, and the keys of its objects.
    snapshots: Vec<(Index, Vec<String>)>,
}

impl Layout {
    async fn of(copy: BackupCopy) -> Result<Layout, RestoreError> {
        let (inventory, mut snapshots) = (copy.inventory().await?, Vec::new());
        for snapshot in &inventory.snapshots {
            snapshots.push((snapshot.index, copy.bucket.keys_of(copy.history, *snapshot).await?));
        }
        Ok(Layout { inventory, snapshots })
    }

    /// Returns the last entry to which an intact snapshot and intact pages lead.
    fn last_reachable(&self, damaged: &BTreeSet<String>) -> Option<Index> {
        let Inventory { history, pages, .. } = &self.inventory;
        let (mut reached, _) = *self
            .snapshots
            .iter()
            .rfind(|(_, keys)| keys.iter().all(|key| !damaged.contains(key)))?;
        let intact = || pages.iter().filter(|page| !damaged.contains(&page.key(*history)));
        while let Some(page) = intact().find(|page| (page.first..=page.last).contains(&reached.next())) {
            reached = page.last;
        }
        Some(reached)
    }
}

/// Damages up to three objects of an epoch, and returns their keys.
fn damage(bucket: &SimBucket, history: History, rng: &mut Rng) -> BTreeSet<String> {
    let (objects, mut damaged) = (&mut bucket.state().objects, BTreeSet::new());
    for _ in 0..rng.between(1, 3) {
        // There are far more pages than other objects, so the kind is drawn first.
        let kind = ["snapshots", "snapshots", "segments", "log", "notes"][rng.index(5)];
        let prefix = format!("{}/{}/{kind}/", history.cluster.name(), history.epoch);
        let keys: Vec<_> = objects
            .keys()
            .filter(|key| key.starts_with(&prefix) && !damaged.contains(*key))
            .cloned()
            .collect();
        let Some((key, mut object)) = rng.pick(&keys).and_then(|key| objects.remove_entry(key)) else {
            continue;
        };
        tracing::info!("damaging {key}");
        damaged.insert(key.clone());
        let at = rng.index(object.len());
        match rng.below(3) {
            0 => continue,
            1 => object.truncate(at),
            _ => object[at] ^= 1 << rng.below(8),
        }
        objects.insert(key, object);
    }
    damaged
}

impl Run {
    pub(super) fn check_damaged_backup(&mut self, live: &SimBucket, history: History) -> Result<(), Finding> {
        let mut rng = Rng::new(self.world.now(), "backup damage");
        let copy = self.copy_backup(history);
        let layout = self.read_backup(CHAIN, Layout::of(copy.clone()))?;
        if let Some(index) = layout.last_reachable(&damage(&copy.objects, history, &mut rng)) {
            self.check_restore(CHAIN, &copy, index)?;
        }

        live.state().is_damaged = true;
        damage(live, history, &mut rng);
        live.state().fault = if rng.per_mille(200) {
            BucketFault::Slow
        } else {
            BucketFault::Sound
        };
        let (oldest, newest) = self.scrub()?;
        live.state().fault = BucketFault::Sound;
        let copy = self.copy_backup(history);
        let between = Index(rng.between(oldest.0, newest.0));
        [oldest, between, newest]
            .into_iter()
            .try_for_each(|index| self.check_restore(HEALTH, &copy, index))
    }

    /// Requests a full scrub, and returns the range that the leader then reports as restorable.
    fn scrub(&mut self) -> Result<(Index, Index), Finding> {
        for _ in 0..ELECTIONS_MAX {
            let leader = |run: &Run| {
                run.fleet
                    .of_cluster(FIRST)
                    .find_map(|it| it.cluster().filter(|it| it.status().role == Role::Leader))
            };
            self.until(SETTLE_MAX, |run| leader(run).is_some())?;
            let Some(leader) = leader(self) else { break };
            leader.backup_jobs(Some(BackupJob::Scrub));
            let (term, is_done) = (leader.status().term, || {
                leader.backup_jobs(None).is_some_and(|jobs| jobs.pending.is_empty())
            });
            let is_deposed = || leader.status().role != Role::Leader || leader.status().term != term;
            let range = || {
                leader
                    .backup()
                    .and_then(|backup| Some((backup.oldest?.0, backup.restorable?.0)))
            };
            self.until(10 * SETTLE_MAX, |_| is_done() && (is_deposed() || range().is_some()))?;
            if let Some(range) = range().filter(|_| is_done() && !is_deposed()) {
                return Ok(range);
            }
        }
        Err((HEALTH, format!("no range was reported: {}", self.describe_nodes())))
    }
}
