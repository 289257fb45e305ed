//! Finds the groups that still use the source after the switch.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::KafkaMigrationReport;
use machine::limits::GROUPS_MAX;
use machine::migration::model::kafka_import::{GroupOffsets, KafkaImport, SourceCommits};

use super::groups;
use super::source::Source;

/// Returns the name of each source topic's copy.
pub(super) fn targets(import: &KafkaImport) -> BTreeMap<String, String> {
    let copies = import.topics.iter();
    copies
        .map(|(name, copy)| (copy.source_name.clone(), name.clone()))
        .collect()
}

/// Updates the groups in `problems`. A commit stays listed, whereas members are listed only until they leave.
///
/// `commits` has the offsets at the switch. If they are unknown, it receives the current ones.
/// Returns the groups that cannot be checked, with the reasons.
pub(super) async fn update(
    source: &mut Source,
    import: &KafkaImport,
    commits: &mut Option<SourceCommits>,
    problems: &mut BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, String> {
    let mut report = KafkaMigrationReport::default();
    report.topics = targets(import);
    let groups = groups::survey(source, &BTreeSet::new(), &mut report).await?;
    problems.retain(|key, _| !key.starts_with(KafkaImport::MEMBERS_PREFIX));
    let mut offsets = GroupOffsets::new();
    let mut found = Vec::new();
    let mut result = Ok(());
    for (name, group) in groups {
        // The source omits the subscriptions of a KIP-848 group, and those of a classic group that is rebalancing.
        let committed = group
            .offsets
            .iter()
            .flatten()
            .find_map(|it| import.topics.get(&it.topic));
        let assumed = committed.map(|copy| &copy.source_name).filter(|_| group.is_active);
        if let Some(topic) = group.subscribed.first().or(assumed) {
            let what = format!("its members subscribe to topic {topic} at the source");
            found.push((format!("{}{name}", KafkaImport::MEMBERS_PREFIX), what));
        }
        match group.offsets {
            Ok(committed) => drop(offsets.insert(name, committed)),
            Err(error) => result = Err(format!("group {name}: {error}")),
        }
    }
    if commits.is_none() && result.is_ok() {
        *commits = Some(SourceCommits::of(&offsets));
    }
    for (name, committed) in &offsets {
        let is_late = |offset: &&_| commits.as_ref().is_some_and(|known| !known.contains(name, offset));
        if let Some(copy) = committed
            .iter()
            .find(is_late)
            .and_then(|offset| import.topics.get(&offset.topic))
        {
            let what = format!("it has committed offsets in topic {} at the source", copy.source_name);
            found.push((format!("{}{name}", KafkaImport::COMMITS_PREFIX), what));
        }
    }
    for (key, what) in found {
        // The catalog holds the list.
        if problems.len() < GROUPS_MAX {
            problems.entry(key).or_insert(what);
        }
    }
    result.map(|()| report.losses)
}
