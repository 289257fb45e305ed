//! Lists the inconsistencies with which this cluster would serve if the source of its migrations were lost now.
//!
//! A forced takeover, a reopening and a stopped migration all report this list.

use super::model::assessment::{Finding, FindingStatus};
use super::registry::{Effect, Operation, StateKind};
use crate::{Catalog, ChangeId, ClusterId, Feature, Index, Migration, PlanMigration, Takeover};

/// The name under which a forced takeover accepts an incomplete transfer of the state that is copied after the fence.
const CLIENT_STATE: &str = "client-state";
/// The name under which the incomplete copy of the topics is accepted.
const TOPICS: &str = "topics:records";

fn loss(code: &'static str, name: &str, message: String) -> Finding {
    Finding::new(code, FindingStatus::Loss, name, message)
}

impl Catalog {
    /// Returns whether every copy from `source` includes the source's entries up to `fence`.
    #[must_use]
    pub fn has_copied_up_to(&self, source: ClusterId, fence: Index) -> bool {
        self.migrations_from(source).all(|(.., it)| it.has_reached(fence))
    }

    /// Returns the fence of a takeover, if the copies are exactly as of that fence. Rows can be later if the source has
    /// resumed serving.
    #[must_use]
    pub fn exact_fence(&self, takeover: &Takeover) -> Option<Index> {
        let source = takeover.plan.cluster;
        takeover.fence.filter(|fence| {
            let mut states = self
                .migrations_from(source)
                .filter_map(|(id, ..)| self.replications.get(&id));
            takeover.decided || self.has_copied_up_to(source, *fence) && states.all(|it| it.applied <= *fence)
        })
    }

    /// Returns the findings for serving without `source`. Those with a name are inconsistencies.
    #[must_use]
    pub fn gaps(&self, source: ClusterId) -> Vec<Finding> {
        let takeover = self.takeover().filter(|(_, it)| it.plan.cluster == source);
        if let Some((id, takeover)) = takeover.filter(|(_, it)| self.exact_fence(it).is_some()) {
            return self.gaps_at_fence(id, takeover);
        }
        let is_reopening =
            self.cluster.service.others().contains_key(&source) || takeover.is_some_and(|it| it.1.is_reverse());
        let following = || self.migrations_from(source).filter(|(.., it)| it.plan.follow);
        let mut findings: Vec<_> = following().flat_map(|(id, _, it)| self.gaps_of(id, it)).collect();
        findings.extend(following().flat_map(|(id, _, it)| self.source_losses(id, &it.plan.application)));
        if takeover.is_some() {
            let message = "the takeover cannot use the source's replies, offsets, tokens and roles, because they may \
                           refer to commands that have not arrived";
            findings.push(loss("client_state", CLIENT_STATE, message.to_owned()));
        }
        // An application can have several migrations.
        let mut messages = std::collections::BTreeSet::new();
        findings.retain(|finding| messages.insert(finding.message.clone()));
        if !is_reopening && findings.is_empty() {
            return findings;
        }
        let installed = self
            .applications
            .keys()
            .filter(|it| self.active_version(it).is_some() && *it != crate::TRANSFORM);
        for name in installed.filter(|name| is_reopening && following().all(|(.., it)| it.plan.application != **name)) {
            let message =
                format!("no migration follows {name}, so its rows, events and timers may be from different times");
            findings.push(loss("unfollowed_application", name, message));
        }
        let operation = if is_reopening {
            Operation::Reopening
        } else {
            Operation::Stop
        };
        findings.extend(self.lost_kinds(source, operation));
        findings
    }

    /// Returns one note for each way in which an operation loses state.
    fn lost_kinds(&self, source: ClusterId, operation: Operation) -> Vec<Finding> {
        let plans = || self.migrations_from(source).map(|(.., it)| &it.plan);
        let mut by_detail = std::collections::BTreeMap::<&str, Vec<&str>>::new();
        for kind in StateKind::ALL {
            let is_used = match kind {
                StateKind::Producers | StateKind::Groups => plans().any(PlanMigration::is_for_topics),
                StateKind::Collections => plans().any(|it| self.is_builtin_documents(&it.application)),
                // Only the lost cluster knows whether it had any of the others.
                _ => true,
            };
            if let Effect::Lost(detail) = kind.effect(operation)
                && is_used
            {
                by_detail.entry(detail).or_default().push(kind.name());
            }
        }
        let messages = by_detail
            .iter()
            .map(|(detail, kinds)| format!("{}: {detail}", kinds.join(", ")));
        messages
            .map(|message| Finding::new("lost_state", FindingStatus::Note, "", message))
            .collect()
    }

    fn gaps_at_fence(&self, id: ChangeId, takeover: &Takeover) -> Vec<Finding> {
        if takeover.has_client_state || takeover.decided {
            return Vec::new();
        }
        let kinds = StateKind::ALL.iter().filter(|kind| kind.is_copied_at_fence());
        let names: Vec<_> = kinds.map(|kind| kind.name()).collect();
        let message = format!(
            "sessions expire, and some or all of these are missing: {}",
            names.join(", ")
        );
        let mut findings = vec![loss("client_state", CLIENT_STATE, message)];
        let precopied = self.precopied(id).map(|cursor| &cursor.applications);
        for (.., migration) in self.migrations_from(takeover.plan.cluster) {
            let name = &migration.plan.application;
            let is_copied = self.follows_schedule(name) || precopied.is_some_and(|it| it.contains(name));
            if !is_copied && !migration.plan.is_for_topics() {
                findings.extend(self.schedule_losses(name, "may be missing"));
            }
        }
        findings
    }

    /// Returns the source entry to which a migration's rows correspond, if there is one.
    fn position_of(&self, id: ChangeId, migration: &Migration) -> Option<Index> {
        let state = (self.replications.get(&id)).filter(|it| !it.is_scanning() && !it.has_queue)?;
        let reached = migration.tables.iter().map(|table| table.reached).min().flatten();
        Some(
            reached
                .max(state.consistent_at)
                .or(migration.plan.since)?
                .max(state.applied),
        )
    }

    fn gaps_of(&self, id: ChangeId, migration: &Migration) -> Vec<Finding> {
        let (plan, name) = (&migration.plan, &migration.plan.application);
        if plan.is_for_topics() {
            let message =
                "the copies of the Kafka partitions end at different times, so a transaction may be incomplete";
            return vec![loss("topic_gap", TOPICS, message.to_owned())];
        }
        // Several migrations can share an application's tables, and each has its own position.
        let mut others =
            (self.migrations_from(plan.cluster)).filter(|(.., it)| it.plan.follow && it.plan.application == *name);
        let position = self.position_of(id, migration);
        let position = position.filter(|_| others.all(|(other, _, it)| self.position_of(other, it) == position));
        let mut findings = vec![match position {
            Some(index) => {
                let message = format!("the rows of {name} are as of the source's entry {index}; later writes are lost");
                Finding::new("rows_position", FindingStatus::Note, "", message)
            }
            None => {
                let message = format!("the rows of {name} are incomplete, or are from different times");
                loss("row_gap", &format!("{name}:rows"), message)
            }
        }];
        let targets = self.replications.get(&id).into_iter().flat_map(|it| &it.targets);
        for (table, target) in targets.filter(|(_, it)| plan.whole && plan.since.is_none() && it.target_only.rows > 0) {
            let count = target.target_only.rows;
            let message = format!("rows of table {name}.{table} that the source lacks, and may have deleted: {count}");
            findings.push(loss("target_only_rows", &format!("{name}:rows"), message).with_count(count));
        }
        // A move in the source looks like a dropped table, whose copies are deleted.
        let state = self
            .replications
            .get(&id)
            .filter(|it| it.versions.is_some() && position.is_some());
        for (spec, source) in plan.tables.iter().zip(state.iter().flat_map(|it| &it.sources)) {
            if source.since.is_none() && plan.since.is_none() && !self.is_builtin_documents(name) {
                let table = &spec.from;
                let message = format!("the source has moved or dropped table {name}.{table}, and its rows are missing");
                findings.push(loss("removed_table", &format!("{name}:rows"), message));
            }
        }
        for (stream, progress) in plan.streams.iter().zip(&migration.streams) {
            // `reached` is only a lower bound, so a stream can always have later events.
            findings.push(if position.is_some() && progress.reached >= position {
                let message = format!("stream {stream} has the events of all rows, but may have later events too");
                loss("later_events", stream, message)
            } else {
                let message =
                    format!("stream {stream} may lack the events of the last rows, or have events without rows");
                loss("stream_gap", stream, message)
            });
        }
        // The host sets the timers of collections again.
        if !self.is_builtin_documents(name) && (!self.has_complete_schedule(name) || position.is_none()) {
            let is_held = self.has(Feature::JournaledTimers) && (!self.serves() || self.follows_schedule(name));
            let fault = match (
                is_held,
                self.serves() && self.takeover().is_none_or(|it| !it.1.is_reverse()),
            ) {
                (true, _) => "may not belong to its rows, and are held for review",
                (false, true) => "are not copied",
                (false, false) => "are from before the cutover, and may not belong to its rows",
            };
            findings.extend(self.schedule_losses(name, fault));
        }
        findings
    }

    /// Reports the changes of the source's application that its migration has observed, but cannot copy.
    fn source_losses(&self, id: ChangeId, name: &str) -> Vec<Finding> {
        let Some(source) = self.observations.get(&id).map(|it| &it.source) else {
            return Vec::new();
        };
        if source.is_removed {
            let message = format!(
                "the source has removed or purged {name}, or has stopped recording its changes. This cluster has the rows, \
                 timers and replies from before that, and may have later events"
            );
            return vec![loss("removed_application", name, message)];
        }
        let new = source
            .new_tables
            .iter()
            .map(|table| ("table", table, "exists only in the source, and is lost"));
        let dropped = (source.dropped_tables.iter())
            .map(|table| ("dropped_table", table, "was dropped in the source, and may return"));
        let finding = |(code, table, fault)| {
            loss(
                code,
                &format!("{name}.{table}"),
                format!("table {name}.{table} {fault}"),
            )
        };
        new.chain(dropped).map(finding).collect()
    }

    fn schedule_losses(&self, name: &str, fault: &str) -> Vec<Finding> {
        let has_endpoints = self.active_contract(name).is_some_and(|it| !it.endpoints.is_empty());
        let kinds = ["timers"].into_iter().chain(has_endpoints.then_some("calls"));
        let finding = |kind| {
            loss(
                "schedule_gap",
                &format!("{name}:{kind}"),
                format!("the {kind} of {name} {fault}"),
            )
        };
        kinds.map(finding).collect()
    }
}
