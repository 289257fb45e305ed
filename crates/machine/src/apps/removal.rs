//! Removal of applications in two stages: `remove` takes an application out of service, and `purge` deletes its data.

use std::collections::BTreeMap;

use super::preconditions;
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::{
    Catalog, Decision, Index, Migration, Offset, PurgeApplication, RemoveApplication, Removed, Stop, TRANSFORM,
    Version, limits, refused,
};

impl Machine {
    /// Takes an application out of service, and retains its data.
    pub(crate) fn remove_application(&mut self, index: Index, remove: RemoveApplication) -> Decision {
        let RemoveApplication {
            application: name,
            reason,
        } = remove;
        let Some(version) = self.catalog.active_version(&name).map(|it| it.manifest.version) else {
            return refused("unknown_application", self.catalog.no_application(&name).message());
        };
        // Finalizing the newest release ends all of them.
        let newest = self.catalog.switched_changes(&name).next_back();
        if let Some((id, running, upgrade)) = newest.or_else(|| self.catalog.upcoming_change(&name)) {
            return preconditions::change_running(id, running, upgrade);
        }
        if self.catalog.has_open_steps(&name) {
            return refused(
                "change_running",
                format!("{name} has an open conversion: revert or finalize it first"),
            );
        }
        let brings = |migration: &Migration| migration.plan.application == name;
        if let Some((id, ..)) = self.catalog.migrations().find(|(.., migration)| brings(migration)) {
            let reason =
                format!("migration {id} is copying rows to {name}: stop it first (seachange migrate stop {id})");
            return refused("change_running", reason);
        }
        if name == TRANSFORM
            && let Some(reason) = transform_needed(&self.catalog)
        {
            return refused("still_needed", reason);
        }
        if reason.len() > limits::REASON_BYTES_MAX {
            let reason = format!("the reason exceeds the limit of {} bytes", limits::REASON_BYTES_MAX);
            return refused("reason_too_long", reason);
        }
        let time = self.position.time;
        let catalog = self.catalog_mut();
        if let Some(application) = catalog.applications.get_mut(&name) {
            application.active = None;
        }
        let removed = Removed {
            index,
            time,
            version,
            reason,
        };
        crate::tables::checks::background::end_all(catalog, &name);
        if catalog.has(crate::Feature::CompletePurges) {
            catalog.partly_purged.insert(name.clone(), false);
        }
        catalog.removed.insert(name, removed);
        Decision::Done { index }
    }

    /// Deletes a batch of a removed application's rows. The last batch also deletes the application and empties its
    /// streams.
    pub(crate) fn purge_application(
        &mut self,
        index: Index,
        purge: &PurgeApplication,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let name = &purge.application;
        if !self.catalog.removed.contains_key(name) {
            let reason = match self.catalog.active_version(name) {
                Some(_) => {
                    format!("{name} is still in service: remove it first, and check that no client still needs it")
                }
                None => self.catalog.no_application(name).message(),
            };
            return Ok(refused("not_removed", reason));
        }
        if self.catalog.running_change(name).is_some() {
            let reason = format!("{name} is being reinstalled: abort that change first");
            return Ok(refused("change_running", reason));
        }
        if self.catalog.has(crate::Feature::CompletePurges) && self.catalog.purge_obstacle(name).is_none() {
            self.catalog_mut().partly_purged.insert(name.clone(), true);
        }
        self.drop_indexes_and_feeds(name);
        if self.end_hold_in_batches(name, limits::PURGE_ROWS_MAX, world)? == limits::PURGE_ROWS_MAX {
            return Ok(Decision::Done { index });
        }
        let removal = self.catalog.removed.get(name).map(|removed| removed.index);
        if self.catalog.purges.get(&(name.clone(), None)).map(|it| it.index) < removal {
            self.purge_replies(index, name, None);
        }
        let mut left = limits::PURGE_ROWS_MAX - self.purge_keys(limits::PURGE_ROWS_MAX, world.txn)?;
        if left == 0 {
            return Ok(Decision::Done { index });
        }
        // The provenance goes first, because it must not outlive the rows if the application is reinstalled.
        left -= self.delete_origins(name, left, world)?;
        if left == 0 {
            return Ok(Decision::Done { index });
        }
        for table in self.catalog.tables_of(name) {
            left -= self.delete_rows(table, left, world)?;
            if left == 0 {
                return Ok(Decision::Done { index });
            }
        }
        left -= self.delete_calls(name, left, world)?;
        if left == 0 {
            return Ok(Decision::Done { index });
        }
        left -= self.delete_archive(name, left, world)?;
        if left == 0 || self.delete_timers(name, left, world)? == left {
            return Ok(Decision::Done { index });
        }
        self.forget_latest_timer(name, world)?;
        self.purge_continued_topics(index, &format!("{name}."), world)?;
        self.forget_application(name);
        Ok(Decision::Done { index })
    }

    /// Drops the application's indexes and remainders, and closes its feeds, before any row is deleted. They would be
    /// inconsistent if the application were reinstalled before the purge completes, as levels 1 to 4 permit.
    fn drop_indexes_and_feeds(&mut self, name: &str) {
        crate::tables::remainders::stores::discard(self.catalog_mut(), name, &|_| true);
        let is_indexed = |indexes: &crate::Indexes| !indexes.stored.is_empty();
        if self.catalog.indexes.get(name).is_some_and(is_indexed)
            && let Some(indexes) = self.catalog_mut().indexes.get_mut(name)
        {
            let stored = std::mem::take(&mut indexes.stored);
            indexes.dropped.extend(stored.into_keys());
        }
        let feeds = self.catalog.feeds.get(name).into_iter().flat_map(BTreeMap::values);
        let followed: Vec<String> = feeds.map(|feed| feed.table.clone()).collect();
        for table in followed {
            self.close_feed(name, &table);
        }
    }

    fn forget_application(&mut self, name: &str) {
        let prefix = format!("{name}.");
        let ours = |stream: &str| stream.starts_with(&prefix);
        let streams = self.position.streams.iter();
        let ends: Vec<(String, Offset)> = streams
            .filter(|(stream, _)| ours(stream))
            .map(|(stream, end)| (stream.clone(), *end))
            .collect();
        let consumers = self.consumers().clone();
        for (stream, consumer, _) in consumers.iter().filter(|(stream, ..)| ours(stream)) {
            // This cannot fail, because the consumer was just listed.
            let _ = self.consumers.remove(stream, consumer);
            self.forget_reader(stream, consumer);
        }
        for (stream, end) in ends {
            self.set_stream_start(stream, end);
        }
        self.usage.forget(name);
        let catalog = self.catalog_mut();
        catalog.applications.remove(name);
        catalog.removed.remove(name);
        catalog.partly_purged.remove(name);
        catalog.conversions.remove(name);
        catalog.contracts.remove(name);
        catalog.retired.remove(name);
        catalog.archived.remove(name);
        catalog.retained_tables.remove(name);
        catalog.indexes.remove(name);
        catalog.forget_ended_scans();
        catalog.moves.remove(name);
        catalog.recorded_moves.remove(name);
        catalog.steps.remove(name);
        catalog.discards.remove(name);
        catalog.feeds.remove(name);
        catalog.key_pauses.remove(name);
        catalog.incarnations.remove(name);
        catalog.former_commands.remove(name);
        catalog.repair_holds.remove(name);
        catalog.stream_formats.retain(|stream, _| !ours(stream));
        catalog.inherited_chains.retain(|stream, _| !ours(stream));
        // Include the purge in the digest that the nodes compare.
        self.position.digest.chain(&name.to_owned().to_bytes());
    }
}

impl Catalog {
    /// Returns the reason why an application cannot be reinstalled, if its purge has begun.
    pub(crate) fn purge_obstacle(&self, name: &str) -> Option<String> {
        (self.partly_purged.get(name) == Some(&true)).then(|| {
            format!(
                "the purge of {name} is incomplete, so only a part of its data remains: finish it first (seachange app \
                 purge {name} --permanent)"
            )
        })
    }

    /// Returns a warning for the reinstallation of an application whose purge may have begun without a record.
    pub(crate) fn purge_warning(&self, name: &str) -> Option<String> {
        (self.removed.contains_key(name) && !self.partly_purged.contains_key(name)).then(|| {
            format!(
                "{name} was removed below level 5, which does not record an interrupted purge. If you began to purge \
                 it, only a part of its rows and timers remains: finish the purge first (seachange app purge {name} \
                 --permanent)"
            )
        })
    }
}

/// If an application still depends on [`TRANSFORM`], returns a message that names the application, its programs and the
/// remedy.
fn transform_needed(catalog: &Catalog) -> Option<String> {
    let Some((name, programs)) = catalog.needs_transform() else {
        let (stream, _) = catalog.stored_chains().next()?;
        return Some(format!(
            "application {TRANSFORM} runs the downcasts of the events in {stream}: trim them, or purge their application"
        ));
    };
    let listed = programs.iter().take(PROGRAMS_LISTED_MAX);
    let listed: Vec<String> = listed
        .map(|(version, what)| format!("{what} (version {version})"))
        .collect();
    let more = match programs.len() - listed.len() {
        0 => String::new(),
        more => format!(", and {more} more"),
    };
    let application = catalog.applications.get(name);
    let has_answered = |(version, _): &(Version, String)| application.is_some_and(|it| it.was_ever_active(*version));
    let installing = catalog
        .upcoming_change(name)
        .or_else(|| catalog.running_change(name))
        .filter(|_| !programs.iter().any(has_answered));
    let purge = format!("seachange app purge {name} --permanent");
    let remedy = match (installing, catalog.removed.get(name)) {
        (Some((change, ..)), _) => format!("change {change} would install them: abort it first"),
        (None, Some(removed)) => format!(
            "{name} was removed by entry {}, but its programs are retained with its events until it is purged: {purge}",
            removed.index
        ),
        (None, None) => format!(
            "the programs are retained with its events until it is purged, regardless of the active version: \
             seachange app remove {name}, then {purge}"
        ),
    };
    let listed = listed.join(", ");
    Some(format!(
        "application {TRANSFORM} runs programs of {name}: {listed}{more}; {remedy}"
    ))
}

/// The maximum number of programs named in that message.
const PROGRAMS_LISTED_MAX: usize = 4;
