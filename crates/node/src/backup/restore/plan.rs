//! Selects the epoch, the snapshot and the pages that lead to the target of a restore.

use environment::BoxFuture;
use machine::{Body, ChangeId, Index, Term, TimeMs};

use crate::backup::error::conclusive;
use crate::backup::notes::Note;
use crate::backup::{Bucket, Error, History, Inventory, PageName, PageReader, SnapshotName, entries};

/// The state to restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The last entry that can be restored.
    Latest,
    /// The state after this entry.
    Index(Index),
    /// The last state whose log time is not after this time.
    Time(TimeMs),
    /// The state before the entry that planned this change.
    BeforeChange(ChangeId),
}

/// The objects from which a state is restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub history: History,
    pub snapshot: SnapshotName,
    /// The last entry to apply.
    pub last: Index,
    /// The last entry in the epoch's backup, which may follow a gap.
    pub backup_end: Index,
    /// The pages that continue from the snapshot, up to the first gap. They may extend past `last`.
    pub(super) chain: Vec<PageName>,
    /// The pages after the snapshot that affect earlier entries, in this epoch and in later ones.
    pub(super) later: Vec<(History, PageName)>,
}

impl Plan {
    /// Finds `target` in the epochs of one cluster. `epoch` restricts the search to the epoch of that name or number.
    ///
    /// # Errors
    /// The backup does not contain the target, contains it in several epochs, or cannot be read.
    pub fn find<'a>(
        bucket: &'a Bucket,
        all: &'a [Inventory],
        epoch: Option<&'a str>,
        target: Target,
    ) -> BoxFuture<'a, Result<Plan, Error>> {
        Box::pin(async move {
            let mut plan = match (Plan::from_names(all, epoch, target), target) {
                (Err(error), Target::Time(time)) => return Plan::of_idle(bucket, all, epoch, time).await?.ok_or(error),
                (found, _) => found?,
            };
            match target {
                Target::Latest | Target::Index(_) => {}
                Target::Time(time) => plan.last = plan.last_until(bucket, time).await?,
                Target::BeforeChange(change) => plan.require_change(bucket, change).await?,
            }
            Ok(plan)
        })
    }

    /// Returns the newest entry whose existence a page, a snapshot or a note of the plan's epoch proves.
    ///
    /// # Errors
    /// The backup cannot be read.
    pub async fn proven_end(&self, bucket: &Bucket, all: &[Inventory]) -> Result<Index, Error> {
        let idle = bucket.note::<(Index, TimeMs)>(&Note::Idle.key(self.history)).await?;
        let own = all.iter().filter(|it| it.history == self.history);
        let snapshots = own.flat_map(|it| &it.snapshots).map(|snapshot| snapshot.index);
        Ok(snapshots
            .chain(idle.map(|(index, _)| index))
            .fold(self.backup_end, Index::max))
    }

    /// Returns the plan for the last entry, if the leader has recorded that this entry was still the last at `time`.
    async fn of_idle(
        bucket: &Bucket,
        all: &[Inventory],
        epoch: Option<&str>,
        time: TimeMs,
    ) -> Result<Option<Plan>, Error> {
        let Ok(plan) = Plan::from_names(all, epoch, Target::Latest) else {
            return Ok(None);
        };
        let idle = bucket.note::<(Index, TimeMs)>(&Note::Idle.key(plan.history)).await?;
        let since = plan
            .chain
            .iter()
            .map(|page| page.time)
            .fold(plan.snapshot.time, TimeMs::max);
        Ok(idle
            .is_some_and(|(index, until)| index == plan.last && (since..=until).contains(&time))
            .then_some(plan))
    }

    /// Like [`Plan::find`], but for a time it leaves `last` at the end of the chain.
    fn from_names(all: &[Inventory], epoch: Option<&str>, target: Target) -> Result<Plan, Error> {
        let named = all
            .iter()
            .filter(|it| epoch.is_none_or(|name| it.history.epoch.has_name(name)));
        let mut candidates: Vec<_> = named.clone().filter_map(|it| Some((it, start(it, target)?))).collect();
        let Some((inventory, snapshot)) = candidates.pop() else {
            return Err(not_found(all, "the backup does not contain the requested state"));
        };
        // An index can occur in two epochs. A time can only if the old members continued after the recovery.
        let began = inventory.snapshots.first().map(|first| first.time).unwrap_or_default();
        let is_rival = |(other, _): &(&Inventory, _)| match target {
            Target::Index(_) | Target::BeforeChange(_) => true,
            Target::Latest | Target::Time(_) => {
                other.last_time() >= began || other.history.epoch.number == inventory.history.epoch.number
            }
        };
        // A later epoch may have the target in its log, but no snapshot that leads to it.
        let mut later = named
            .filter(|it| it.history > inventory.history)
            .flat_map(|it| &it.pages);
        let is_superseded = later.any(|page| match target {
            Target::Latest => true,
            Target::Index(index) => (page.first..=page.last).contains(&index),
            Target::BeforeChange(change) => (page.first..=page.last).contains(&Index(change.0)),
            Target::Time(time) => (TimeMs(1)..=time).contains(&page.time),
        });
        if is_superseded || candidates.iter().any(is_rival) {
            let reason =
                "the cluster was recovered, and several epochs contain the requested state; select one with --epoch";
            return Err(not_found(all, reason));
        }
        let (history, chain) = (inventory.history, inventory.chain(snapshot.index));
        let end = chain.iter().map(|page| page.last).fold(snapshot.index, Index::max);
        let last = match target {
            Target::Latest => end,
            Target::Index(index) => index,
            Target::BeforeChange(change) => Index(change.0 - 1),
            Target::Time(time) if chain.iter().any(|page| page.time > time) => end,
            Target::Time(_) => {
                let reason = "the backup has no entry after the requested time, so it may lack entries before that time; \
                              specify an earlier time, an index, or no target";
                return Err(not_found(all, reason));
            }
        };
        let later_epochs = all
            .iter()
            .filter(|it| it.history == history || it.history.epoch.number > history.epoch.number);
        let pages = later_epochs.flat_map(|it| it.pages.iter().map(|page| (it.history, *page)));
        let later = pages.filter(|(of, page)| page.affects_earlier && (*of != history || page.last > snapshot.index));
        Ok(Plan {
            history,
            snapshot,
            last,
            backup_end: inventory.last_entry(),
            chain,
            later: later.collect(),
        })
    }

    /// Returns a plan for the same state from the preceding snapshot, if `error` concerns an object of this plan's snapshot.
    #[must_use]
    pub fn fallback(&self, all: &[Inventory], error: &Error) -> Option<Plan> {
        let is_snapshot = matches!(error, Error::Object { key, .. } if !key.starts_with(&self.history.directory(PageName::DIRECTORY)));
        self.starting_from(
            all,
            *self
                .bases(all)
                .get(1)
                .filter(|_| is_snapshot && !error.is_transient())?,
        )
    }

    /// Returns this plan's snapshot and the earlier ones, newest first.
    pub(super) fn bases(&self, all: &[Inventory]) -> Vec<SnapshotName> {
        let snapshots = all
            .iter()
            .filter(|it| it.history == self.history)
            .flat_map(|it| &it.snapshots);
        snapshots
            .filter(|snapshot| **snapshot <= self.snapshot)
            .rev()
            .copied()
            .collect()
    }

    /// Returns a plan for the same state, unless the log after `snapshot` ends before it.
    pub(super) fn starting_from(&self, all: &[Inventory], snapshot: SnapshotName) -> Option<Plan> {
        let mut all = all.to_vec();
        all.iter_mut().find(|it| it.history == self.history)?.snapshots = vec![snapshot];
        let earlier = Plan::from_names(&all, Some(&self.history.epoch.to_string()), Target::Index(self.last)).ok()?;
        Some(Plan {
            backup_end: self.backup_end,
            ..earlier
        })
    }

    /// Continues the plan to the entry `last`, or as far as possible. It still ends at the first gap.
    #[must_use]
    pub fn continued_to(mut self, last: Option<Index>) -> Plan {
        let end = self
            .chain
            .iter()
            .map(|page| page.last)
            .fold(self.snapshot.index, Index::max);
        self.last = last.map_or(end, |last| last.min(end));
        self
    }

    /// Returns the term of an entry between the snapshot and the end of the chain.
    pub(super) fn term_at(&self, index: Index) -> Term {
        let in_page = self.chain.iter().find_map(|page| page.term_at(index));
        in_page
            .filter(|_| index > self.snapshot.index)
            .unwrap_or(self.snapshot.term)
    }

    /// Starts to read the entries after `after`. The last page may extend past `last`.
    pub(super) fn reader(&self, bucket: &Bucket, after: Index, last: Index) -> PageReader {
        let pages = self
            .chain
            .iter()
            .filter(|page| page.last > after && page.first <= last)
            .copied();
        PageReader::new(bucket, self.history, (after, self.term_at(after)), pages.collect())
    }

    /// Returns the entry before the first one with a timestamp after `time`. Timestamps can decrease, and log time is
    /// their running maximum.
    async fn last_until(&self, bucket: &Bucket, time: TimeMs) -> Result<Index, Error> {
        let Some(first) = self.chain.iter().find(|page| page.time > time) else {
            return Ok(self.last);
        };
        let mut reached = first.previous().max(self.snapshot.index);
        let mut reader = self.reader(bucket, reached, self.last);
        while let Some(page) = conclusive(reader.next().await)?.map_err(|error| log_ends(reached, error))? {
            if let Some(record) = page
                .records
                .iter()
                .find(|record| entries::timestamp(record) > Some(time))
            {
                return Ok(Index(record.index.0 - 1));
            }
            reached = page.name.last;
        }
        Ok(self.last)
    }

    async fn require_change(&self, bucket: &Bucket, change: ChangeId) -> Result<(), Error> {
        let index = Index(change.0);
        let mut body = None;
        if let Some(name) = self.chain.iter().find(|page| (page.first..=page.last).contains(&index)) {
            let page = bucket.page(self.history, *name).await?;
            let record = page.records.iter().find(|record| record.index == index);
            body = record.and_then(entries::control_body);
        }
        match body {
            Some(
                Body::PlanApplication(_)
                | Body::PlanWithSafeguards(_)
                | Body::PlanMembers(_)
                | Body::ReconcileMembers(_)
                | Body::PlanMigration(_)
                | Body::PlanTakeover(_)
                | Body::PlanSecurity(_)
                | Body::RaiseLevel(_)
                | Body::RaiseWithout(_),
            ) => Ok(()),
            Some(_) | None => Err(Error::Target(format!(
                "entry {index} of the backup does not plan a change; check the id, or use --to-index"
            ))),
        }
    }
}

/// Returns the newest snapshot from which `target` can be reached.
fn start(inventory: &Inventory, target: Target) -> Option<SnapshotName> {
    let mut snapshots = inventory.snapshots.iter().copied();
    let index = match target {
        Target::Latest => return snapshots.next_back(),
        Target::Time(time) => return snapshots.rfind(|snapshot| snapshot.time <= time),
        Target::Index(index) => index,
        Target::BeforeChange(change) => Index(change.0.checked_sub(1)?),
    };
    let is_restorable = inventory.spans().iter().any(|it| (it.first..=it.last).contains(&index));
    snapshots.rfind(|snapshot| is_restorable && snapshot.index <= index)
}

/// Explains the failure to read the entry after `reached`.
pub(super) fn log_ends(reached: Index, error: Error) -> Error {
    let Error::Object { .. } = error else { return error };
    Error::Incomplete(format!(
        "{error}. Without this page, the restorable range ends at entry {reached}: pass --to-index {reached} to give up the later entries"
    ))
}

fn not_found(all: &[Inventory], reason: &str) -> Error {
    Error::Target(format!("{reason}. {}", describe_spans(all)))
}

/// Returns a sentence that lists the restorable entries.
#[must_use]
pub fn describe_spans(all: &[Inventory]) -> String {
    let of_epoch = |inventory: &Inventory| {
        let epoch = inventory.history.epoch;
        let spans = inventory.spans().into_iter();
        spans.map(move |span| format!("{} to {} in epoch {epoch}", span.first, span.last))
    };
    let spans: Vec<String> = all.iter().flat_map(of_epoch).collect();
    if spans.is_empty() {
        return "The backup has no complete snapshot, so nothing can be restored".to_owned();
    }
    format!("The restorable entries are {}", spans.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::inventory::tests::inventory;

    /// Returns the epoch, the snapshot and the last entry, or `None` if the target is refused.
    fn plan(all: &[Inventory], epoch: Option<&str>, target: Target) -> Option<(u64, u64, u64)> {
        let plan = Plan::from_names(all, epoch, target).ok()?;
        Some((plan.history.epoch.number, plan.snapshot.index.0, plan.last.0))
    }

    #[test]
    fn restore_never_crosses_a_gap() {
        let all = [inventory("1", &[5, 15, 35], &[(3, 12), (13, 20), (31, 40), (50, 60)])];
        let at = |index| plan(&all, None, Target::Index(Index(index)));
        assert_eq!([5, 14, 20].map(at), [(1, 5, 5), (1, 5, 14), (1, 15, 20)].map(Some));
        assert_eq!([4, 21, 34, 41, 55].map(at), [None; 5]);
        assert_eq!(plan(&all, None, Target::Latest), Some((1, 35, 40)));
        assert_eq!(plan(&all, None, Target::Time(TimeMs(250))), None);
        assert_eq!(plan(&all, None, Target::BeforeChange(ChangeId(0))), None);
    }

    #[test]
    fn abandoned_epoch_is_never_a_silent_fallback() {
        let all = [
            inventory("1", &[5], &[(3, 30)]),
            inventory("2-0000abcd", &[], &[(25, 40)]),
        ];
        for target in [Target::Latest, Target::Index(Index(28))] {
            assert_eq!(plan(&all, None, target), None);
            assert!(plan(&all, Some("1"), target).is_some());
        }
        assert_eq!(plan(&all, None, Target::Index(Index(9))), Some((1, 5, 9)));
    }

    #[test]
    fn target_on_two_branches_needs_an_epoch() {
        let recovered = inventory("2-0000abcd", &[25], &[(25, 40)]);
        let stopped = [inventory("1", &[5], &[(3, 20)]), recovered.clone()];
        assert_eq!(plan(&stopped, None, Target::Latest), Some((2, 25, 40)));
        assert_eq!(plan(&stopped, None, Target::Time(TimeMs(100))), Some((1, 5, 20)));
        let continued = [inventory("1", &[5], &[(3, 30)]), recovered];
        for target in [Target::Latest, Target::Index(Index(28)), Target::Time(TimeMs(280))] {
            assert_eq!(plan(&continued, None, target), None);
            assert_eq!(plan(&continued, Some("1"), target).unwrap().0, 1);
            assert_eq!(plan(&continued, Some("2"), target).unwrap().0, 2);
        }
    }
}
