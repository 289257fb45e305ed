//! Copies an application's timers and calls with its rows. A page has them as one more table, after those of the plan.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::request::Running;
use crate::calls::Counts;
use crate::migration::model::journal::{JournalPosition, PageRequest, RequestedTable, SourceChange, SourcePage};
use crate::migration::model::schedules::ScheduleCopy;
use crate::migration::takeover::precopy::{OWN_TIMERS_MAX, items};
use crate::state::machine::{Machine, World};
use crate::tables::model::timers::next_due;
use crate::{Catalog, ChangeId, Feature, PlanMigration, Stop, TIMERS};

impl Running<'_> {
    /// Returns the request for the timers and calls, if this migration copies them or may start to.
    pub(super) fn schedule_request(self, id: ChangeId) -> Option<RequestedTable> {
        let (catalog, plan) = (self.catalog, &self.migration.plan);
        let scan_after = match catalog.schedules.get(&plan.application) {
            Some(ScheduleCopy::Following { change, scan }) if *change == id => scan.clone(),
            Some(ScheduleCopy::Following { .. } | ScheduleCopy::Declined { .. }) => return None,
            Some(ScheduleCopy::Held { .. } | ScheduleCopy::Releasing { .. } | ScheduleCopy::Resumed { .. }) | None => {
                catalog.may_copy_schedule(plan).then(Bytes::new).map(Some)?
            }
        };
        Some(RequestedTable {
            name: TIMERS.to_owned(),
            shape_max: None,
            scan_after,
        })
    }
}

impl Catalog {
    /// Returns whether nothing else can set the application's timers here. The host itself sets those of collections,
    /// and a takeover has its own copy.
    fn may_copy_schedule(&self, plan: &PlanMigration) -> bool {
        let is_successor = self.cluster.service.successor().is_some_and(|it| it.to == plan.cluster);
        let is_idle = plan.whole || is_successor && plan.tables.iter().all(|table| table.command.is_empty());
        (self.has(Feature::JournaledTimers) && plan.follow && is_idle)
            && (self.takeover().is_none() && self.precopy.is_none() && !self.is_builtin_documents(&plan.application))
    }

    /// Returns whether a page would start or continue the scan of the timers and calls.
    pub(super) fn has_schedule_news(&self, plan: &PlanMigration, page: &SourcePage) -> bool {
        let is_sent = matches!(page.tables.get(plan.tables.len()), Some(Some(_)));
        is_sent && !self.has_complete_schedule(&plan.application)
    }
}

/// Returns whether a key can be that of one of the application's timers or calls.
pub(super) fn is_item_of(application: &str, key: &[u8]) -> bool {
    key.len() <= 2 * crate::limits::KEY_BYTES_MAX && items::application_of(key) == Some(application)
}

impl Machine {
    /// Starts the copy if the source sends it, and restarts its scan if the journal does not continue.
    pub(super) fn begin_schedule_page(
        &mut self,
        change: ChangeId,
        plan: &PlanMigration,
        (request, page): (&PageRequest, &SourcePage),
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let name = &plan.application;
        let is_following = self.catalog.follows_schedule(name);
        let is_sent = matches!(page.tables.get(plan.tables.len()), Some(Some(_)));
        let is_interrupted = request.from == JournalPosition::End || page.is_gap();
        if request.tables.len() == plan.tables.len() || if is_following { !is_interrupted } else { !is_sent } {
            return Ok(());
        }
        let has_own = self.catalog.serves() && !is_following && !self.catalog.holds_schedule(name);
        let is_declined = has_own
            && !(self.calls.of(name) == Counts::default() && self.set_timers_aside(name, OWN_TIMERS_MAX, world)?);
        self.end_hold_of(name, world)?;
        let scan = Some(Bytes::new());
        let copy = if is_declined {
            ScheduleCopy::Declined { change }
        } else {
            ScheduleCopy::Following { change, scan }
        };
        self.catalog_mut().schedules.insert(name.clone(), copy);
        Ok(())
    }

    /// Applies the changes to timers and calls among `changes`.
    pub(super) fn apply_schedule_changes(
        &mut self,
        plan: &PlanMigration,
        changes: &[SourceChange],
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let mut own = changes
            .iter()
            .filter(|it| it.table == plan.tables.len() as u64)
            .peekable();
        if own.peek().is_none() || !self.catalog.follows_schedule(&plan.application) {
            return Ok(());
        }
        for change in own {
            self.copy_item(&change.key, change.after.as_ref().map(|it| &it.image.document), world)?;
        }
        self.timer_next = next_due(&*world.txn)?;
        Ok(())
    }

    /// Applies the scanned timers and calls of a current page. Returns whether a scan remains.
    pub(super) fn apply_schedule_scan(
        &mut self,
        plan: &PlanMigration,
        (request, page): (&PageRequest, &SourcePage),
        world: &mut World<'_>,
    ) -> Result<bool, Stop> {
        let (name, position) = (&plan.application, plan.tables.len());
        let Some(ScheduleCopy::Following {
            change,
            scan: Some(start),
        }) = self.catalog.schedules.get(name).cloned()
        else {
            return Ok(false);
        };
        let is_requested = (request.tables.get(position)).is_some_and(|it| it.scan_after.as_ref() == Some(&start));
        let Some(Some(table)) = page.tables.get(position).filter(|_| is_requested) else {
            return Ok(true);
        };
        let last = table.rows.last().map_or(&start, |(key, _)| key);
        let end = if table.is_scanned {
            items::SCHEDULE_END
        } else {
            last.clone()
        };
        let rows = table
            .rows
            .iter()
            .map(|(key, row)| (key.clone(), row.image.document.clone()));
        let scan = self.replace_items(
            &BTreeSet::from([name.clone()]),
            (&start, Some(end)),
            rows.collect(),
            world,
        )?;
        let scan = scan.filter(|reached| *reached != items::SCHEDULE_END);
        let remains = scan.is_some();
        self.timer_next = next_due(&*world.txn)?;
        (self.catalog_mut().schedules).insert(name.clone(), ScheduleCopy::Following { change, scan });
        Ok(remains)
    }
}
