//! The declaration and the replicated state of steps (docs/adr/0040).

pub(crate) mod aggregate;
pub(crate) mod ledger;
pub(crate) mod merge;
pub(crate) mod messages;
pub(crate) mod pairing;
pub(crate) mod remainder;
pub(crate) mod spec;
pub(crate) mod sum;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use self::spec::{Layout, TableStep};
use crate::tables::model::moves::Side;
use crate::{ChangeId, Shape, TableId, TimeMs, Version, limits, record};

/// A row's table and key.
pub(crate) type Name = (String, Bytes);
/// The rows of a group in one layout.
pub(crate) type Rows = BTreeMap<Name, Value>;

/// The content of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Value {
    pub(crate) document: Bytes,
    pub(crate) expires: Option<TimeMs>,
}
record!(Value { document, expires });

pub(crate) fn describe_row((table, key): &Name) -> String {
    format!("row {:?} of table {table}", String::from_utf8_lossy(key))
}

/// The state of an application's steps.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Steps {
    /// The steps of finalized versions, each with the first version that declared it.
    pub applied: BTreeMap<String, Version>,
    pub running: Option<RunningSteps>,
    /// The steps that outlast their changes, by table. Each value has one step.
    pub detached: BTreeMap<String, RunningSteps>,
    /// The table names that a purge, a move or a step has freed, each with the first version that lacks the table.
    pub vacated: BTreeMap<String, Version>,
}
record!(Steps {
    applied,
    running,
    detached,
    vacated
});

impl Steps {
    pub(crate) fn open(&self) -> impl Iterator<Item = &RunningSteps> {
        self.running.iter().chain(self.detached.values())
    }

    pub(crate) fn open_mut(&mut self) -> impl Iterator<Item = &mut RunningSteps> {
        self.running.iter_mut().chain(self.detached.values_mut())
    }
}

/// A step with the tables and the code that it runs on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundStep {
    pub spec: TableStep,
    /// The version that has the functions.
    pub version: Version,
    /// The tables of the old layout that the step converts or looks up.
    pub(crate) old: BTreeMap<String, (TableId, Shape)>,
    /// The same for the new layout.
    pub(crate) new: BTreeMap<String, (TableId, Shape)>,
}
record!(BoundStep {
    spec,
    version,
    old,
    new
});

impl BoundStep {
    pub(crate) fn bindings(&self, layout: Layout) -> &BTreeMap<String, (TableId, Shape)> {
        match layout {
            Layout::Old => &self.old,
            Layout::New => &self.new,
        }
    }

    /// Returns the old and new tables between which the functions may copy whole documents: those with the same name, and
    /// those that only one layout has.
    pub(crate) fn counterparts(&self) -> impl Iterator<Item = (Side<'_>, Side<'_>)> {
        let sides = move |layout| {
            self.converted(layout).map(move |(name, id)| Side {
                name,
                id,
                shape: self.bindings(layout)[name].1,
            })
        };
        let pairs = sides(Layout::Old).flat_map(move |old| sides(Layout::New).map(move |new| (old, new)));
        pairs.filter(|(old, new)| {
            old.name == new.name || !(self.spec.to.contains_key(old.name) || self.spec.from.contains_key(new.name))
        })
    }

    /// Returns the tables that the step converts.
    pub(crate) fn converted(&self, layout: Layout) -> impl Iterator<Item = (&String, TableId)> {
        let tables = self.bindings(layout).iter().map(|(name, (id, _))| (name, *id));
        tables.filter(move |(name, _)| self.spec.tables(layout).contains_key(*name))
    }
}

/// The steps of one change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningSteps {
    pub change: ChangeId,
    pub steps: Vec<RunningStep>,
    /// The table that records how the layouts correspond (`ledger.rs`).
    pub(crate) ledger: TableId,
    /// The position of the current scan in [`RunningSteps::scans`].
    pub(crate) scan: u64,
    /// The last key that the current scan has processed.
    pub(crate) reached: Bytes,
    pub since: TimeMs,
    /// The log time at which the last scan ended.
    pub done: Option<TimeMs>,
    pub switched: bool,
    /// Whether the operator has accepted that the steps remove rows.
    pub approved: bool,
    /// Whether the operator has accepted that the new version cannot change the rows that too many groups look up.
    pub accepts_popular_rows: bool,
    pub paused: bool,
    /// The maximum backfill rate, in rows per second.
    pub rate: u64,
}
record!(RunningSteps {
    change,
    steps,
    ledger,
    scan,
    reached,
    since,
    done,
    switched,
    approved,
    accepts_popular_rows,
    paused,
    rate
});

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningStep {
    pub bound: BoundStep,
    /// The store of the new version's remainders.
    pub(crate) store: TableId,
    /// The number of rows that the backfill has converted.
    pub scanned: u64,
    pub status: StepStatus,
}
record!(RunningStep {
    bound,
    store,
    scanned,
    status
});

/// The groups that delay the switch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StepStatus {
    /// The number of groups that cannot be converted.
    pub failed: u64,
    /// The number of groups from which the step removes rows.
    pub removing: u64,
    /// The number of new rows that more than [`limits::STEP_DEPENDENTS_MAX`] groups look up, and of groups that are close to
    /// a limit. In both cases, commands can fail until the change is finalized. It also counts restored rows whose keys differ
    /// from the computed ones, which share that approval.
    pub popular: u64,
    /// The number of queued tasks, each of which converts one or more groups again.
    pub queued: u64,
    /// Descriptions of the first failed groups, removals and popular rows, in that order.
    pub samples: Vec<String>,
}
record!(StepStatus {
    failed,
    removing,
    popular,
    queued,
    samples
});

impl StepStatus {
    /// Removes the problems that the operator has approved, with their samples.
    pub fn omit(&mut self, removals: bool, popular_rows: bool) {
        let samples = |count: u64| {
            usize::try_from(count)
                .unwrap_or(usize::MAX)
                .min(limits::CONVERSION_SAMPLES_MAX)
        };
        let end = (samples(self.failed) + samples(self.removing)).min(self.samples.len());
        if popular_rows {
            self.popular = 0;
            self.samples.truncate(end);
        }
        if removals {
            self.removing = 0;
            self.samples.drain(samples(self.failed).min(end)..end);
        }
    }
}

/// One pass of the backfill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scan<'s> {
    /// Adds the rows of an old table to the aggregates over it, if there are any.
    Aggregate(&'s str),
    /// Indexes an old table by group.
    Index(&'s str),
    /// Restores the rows of a reverted version that have no old rows.
    Restore,
    Convert(&'s str),
}

impl RunningSteps {
    /// Returns the passes of the backfill in order, each with its step's position and the table that it reads.
    pub(crate) fn scans(&self) -> impl Iterator<Item = (usize, TableId, Scan<'_>)> {
        let steps = || self.steps.iter().enumerate();
        let tables = || {
            steps().flat_map(|(number, it)| {
                it.bound
                    .converted(Layout::Old)
                    .map(move |(name, id)| (number, id, name))
            })
        };
        let indexed = tables().filter(|(number, _, name)| self.steps[*number].bound.spec.from[*name].is_indexed());
        let derived = steps().filter(|(_, it)| spec::is_derived(&it.bound.spec.name));
        let read = derived.flat_map(|(number, it)| {
            let tables = it
                .bound
                .old
                .iter()
                .filter(|(name, _)| it.bound.spec.reads.contains_key(*name));
            tables.map(move |(name, (id, _))| (number, *id, Scan::Aggregate(name)))
        });
        read.chain(indexed.map(|(number, id, name)| (number, id, Scan::Index(name))))
            .chain(steps().map(|(number, it)| (number, it.store, Scan::Restore)))
            .chain(tables().map(|(number, id, name)| (number, id, Scan::Convert(name))))
    }

    pub(crate) fn current_scan(&self) -> Option<(usize, TableId, Scan<'_>)> {
        self.scans().nth(usize::try_from(self.scan).ok()?)
    }

    /// Returns whether the aggregates cover every row yet.
    pub(crate) fn has_aggregates(&self) -> bool {
        !matches!(self.current_scan(), Some((.., Scan::Aggregate(_))))
    }

    /// Returns whether groups can be converted yet.
    pub(crate) fn is_converting(&self) -> bool {
        self.current_scan()
            .is_none_or(|(.., scan)| matches!(scan, Scan::Convert(_)))
    }

    /// Returns whether the new tables reflect every old row.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.done.is_some() && self.steps.iter().all(|it| it.status.queued == 0)
    }

    pub(crate) fn converted(&self, layout: Layout) -> impl Iterator<Item = (&String, TableId)> {
        self.steps.iter().flat_map(move |it| it.bound.converted(layout))
    }

    pub(crate) fn name_in(&self, layout: Layout, table: TableId) -> Option<&str> {
        self.converted(layout)
            .find(|(_, id)| *id == table)
            .map(|(name, _)| name.as_str())
    }

    /// Returns the table that `name` refers to after the switch.
    pub(crate) fn target(&self, name: &str) -> Option<TableId> {
        self.converted(Layout::New)
            .find(|(known, _)| *known == name)
            .map(|(_, id)| id)
    }
}

/// The status of a step that delays the switch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingStep {
    pub change: ChangeId,
    pub name: String,
    /// The tables whose data the samples can quote.
    pub tables: Vec<String>,
    pub scanned: u64,
    pub paused: bool,
    pub status: StepStatus,
}

impl PendingStep {
    pub(crate) fn has_violations(&self) -> bool {
        self.status.failed + self.status.removing + self.status.popular > 0
    }
}

/// Describes the problem and its remedy.
impl fmt::Display for PendingStep {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PendingStep {
            change,
            name,
            scanned,
            status,
            ..
        } = self;
        let name = spec::title(name);
        let groups = |count| format!("{count} {}", if count == 1 { "group" } else { "groups" });
        let sample = status.samples.first().map(|it| format!(" ({it})")).unwrap_or_default();
        let paused = if self.paused {
            "; paused (seachange app convert APP --resume)"
        } else {
            ""
        };
        if status.failed > 0 {
            let groups = groups(status.failed);
            write!(formatter, "{name} cannot convert {groups}{sample}")?;
            super::checks::write_remedy(formatter, "update or delete those rows, or abort the change")
        } else if status.removing > 0 {
            let groups = groups(status.removing);
            write!(
                formatter,
                "{name} removes rows from {groups}{sample}: update those rows, accept their removal (seachange change \
                 approve {change}), or abort the change"
            )
        } else if let Some(sample) = status.samples.iter().find(|it| it.contains(messages::UNCOMPUTED_KEY)) {
            write!(
                formatter,
                "{name} restores keys that the reverted version chose ({sample}), but references that were written to those \
                 rows since the revert get the computed keys: correct such references after the switch (seachange change \
                 approve {change}), or abort the change"
            )
        } else if status.popular > 0 && sample.contains(messages::NEARLY_FULL) {
            write!(
                formatter,
                "{name} limits the growth of {} until finalization{sample}: accept that commands beyond a limit fail \
                 (seachange change approve {change}), or abort the change and use an aggregate",
                groups(status.popular)
            )
        } else if status.popular > 0 {
            write!(
                formatter,
                "{name} makes rows read-only until finalization, because more than {} groups depend on each{sample}: \
                 accept that commands that change them fail (seachange change approve {change}), or abort the change",
                limits::STEP_DEPENDENTS_MAX
            )
        } else if status.queued > 0 {
            write!(
                formatter,
                "{name} is updating the rows that depend on changed rows{paused}"
            )
        } else {
            write!(formatter, "{name} is converting rows: {scanned} so far{paused}")
        }
    }
}
