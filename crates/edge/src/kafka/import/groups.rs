//! Reads the source's consumer groups and their offsets. The offsets' leader epochs are not copied.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use client::wire::KafkaMigrationReport;
use kafka::messages::{
    DescribeCluster, DescribeGroups, DescribedGroup, FindCoordinator, ListGroups, ListedGroup, OffsetFetch,
    OffsetFetchResponse, Subscription,
};
use kafka::{Reader, Version, Wire};
use machine::kafka::{Code, Committed};
use machine::limits::TOPIC_OFFSETS_MAX;
use machine::migration::model::kafka_import::{GroupOffsets, SourceCommits};
use machine::{AclOperation, Catalog, Offset};

use super::connection::accept;
use super::group_kinds::{self, GroupKind};
use super::source::{Source, address_of};
use crate::kafka::flat;
use crate::service::Api;

/// A group of the source, as far as it concerns the copied topics.
pub(super) struct SourceGroup {
    pub kind: GroupKind,
    /// Whether it has members that may consume a copied topic.
    pub is_active: bool,
    /// The copied topics to which its members are known to subscribe, by their source names.
    pub subscribed: BTreeSet<String>,
    /// Its offsets under the names of the copies, or the reason why they cannot be read now.
    pub offsets: Result<Vec<Committed>, String>,
}

/// The result of [`read`].
pub(super) struct Offsets {
    /// The offsets to set or delete in this cluster.
    pub copied: GroupOffsets,
    /// All offsets in the copied topics, unless there are too many.
    pub commits: Option<SourceCommits>,
}

/// Reads the listed groups and those in `known`, for the topics of `report`. Adds the groups that cannot be read to its losses.
pub(super) async fn survey(
    source: &mut Source,
    known: &BTreeSet<String>,
    report: &mut KafkaMigrationReport,
) -> Result<BTreeMap<String, SourceGroup>, String> {
    let mut listed = list(source, report).await?;
    // A list omits a group whose coordinator is moving, so only that coordinator can say that its offsets are gone.
    for name in known {
        listed.entry(name.clone()).or_default();
    }
    // The requests for consumer groups do not apply to other kinds.
    for (name, group) in listed.extract_if(.., |_, group| !GroupKind::of(group).has_offsets()) {
        report
            .losses
            .insert(format!("group:{name}"), group_kinds::unsupported(&group));
    }
    let mut groups = BTreeMap::new();
    for (coordinator, names) in coordinators(source, listed.keys().cloned().collect(), report).await? {
        // The members are read first, because a consumer commits before it leaves.
        let requests = Vec::from_iter(names.iter().map(|name| DescribeGroups {
            groups: vec![name.clone()],
            with_operations: false,
        }));
        let described = source.call_all(&coordinator, &requests).await?;
        let requests = Vec::from_iter(names.iter().map(|name| OffsetFetch {
            group: name.clone(),
            requires_stable: true,
            ..OffsetFetch::default()
        }));
        let fetched = source.call_all(&coordinator, &requests).await?;
        for ((name, mut described), fetched) in names.into_iter().zip(described).zip(fetched) {
            let described = described.groups.pop().ok_or("the source did not describe a group")?;
            // DescribeGroups knows only classic groups.
            let code = Some(described.code).filter(|code| *code != Code::GROUP_ID_NOT_FOUND);
            let group = SourceGroup {
                kind: GroupKind::of(&listed[&name]),
                is_active: is_active(&listed[&name].state, &described, &fetched, &report.topics),
                subscribed: subscriptions(&described)
                    .filter(|topic| report.topics.contains_key(topic))
                    .collect(),
                offsets: code
                    .map_or(Ok(()), accept)
                    .and_then(|()| offsets(&fetched, &report.topics)),
            };
            groups.insert(name, group);
        }
    }
    Ok(groups)
}

/// Returns the offsets in the topics of `report`, and adds the findings about groups to it.
pub(super) async fn read(
    api: &Api,
    source: &mut Source,
    catalog: &Catalog,
    report: &mut KafkaMigrationReport,
) -> Result<Offsets, String> {
    let copied = catalog
        .running_kafka_import()
        .map(|(.., import)| import.groups.clone())
        .unwrap_or_default();
    let mut found = GroupOffsets::new();
    for (name, group) in survey(source, &copied, report).await? {
        if group.is_active || group.offsets.as_ref().is_ok_and(|offsets| !offsets.is_empty()) {
            let advice = group.kind.required_change(catalog);
            report
                .losses
                .extend(advice.map(|advice| (format!("protocol:{name}"), advice.to_owned())));
        }
        let finding = format!("group:{name}");
        if group.is_active {
            let reason = "it has members at the source. Stop its consumers";
            report.blockers.insert(finding.clone(), reason.to_owned());
        }
        match group.offsets {
            Ok(offsets) => drop(found.insert(name, offsets)),
            Err(reason) => drop(report.blockers.insert(finding, reason)),
        }
    }
    let commits = commits_of(&found);
    let state = api.topics.as_ref().map(|topics| topics.state().1).unwrap_or_default();
    let targets: BTreeSet<String> = report.topics.values().cloned().collect();
    found.retain(|name, offsets| {
        report.groups += u64::from(!offsets.is_empty());
        if copied.contains(name) {
            add_deletions(api, catalog, &targets, name, offsets);
        }
        let refusal = state
            .check_imported_group(name, offsets)
            .err()
            .filter(|_| !offsets.is_empty());
        report
            .losses
            .extend(refusal.map(|reason| (format!("group:{name}"), reason.to_owned())));
        refusal.is_none() && !offsets.is_empty()
    });
    if found.values().map(Vec::len).sum::<usize>() > TOPIC_OFFSETS_MAX {
        report.losses.insert(
            "offsets".to_owned(),
            format!("the groups have more than {TOPIC_OFFSETS_MAX} offsets, so none is copied. Delete unused groups"),
        );
        found.clear();
    }
    Ok(Offsets { copied: found, commits })
}

/// Returns `None` if there are more offsets than the catalog should hold.
fn commits_of(offsets: &GroupOffsets) -> Option<SourceCommits> {
    (offsets.values().map(Vec::len).sum::<usize>() <= TOPIC_OFFSETS_MAX).then(|| SourceCommits::of(offsets))
}

/// Returns the groups by name. An older source reports neither their states nor their types.
async fn list(source: &mut Source, report: &mut KafkaMigrationReport) -> Result<BTreeMap<String, ListedGroup>, String> {
    let mut groups = BTreeMap::new();
    if !source.supports::<ListGroups>() {
        report
            .losses
            .insert("groups".to_owned(), "the source does not support ListGroups".to_owned());
        return Ok(groups);
    }
    if source.supports::<DescribeCluster>() {
        let cluster = source
            .call(
                &source.any_broker(),
                DescribeCluster {
                    with_operations: true,
                    ..DescribeCluster::default()
                },
            )
            .await?;
        accept(cluster.outcome.code)?;
        if cluster.operations & (1 << AclOperation::Describe as i32) == 0 {
            report.losses.insert(
                "groups".to_owned(),
                "the source may be hiding some groups. Grant Describe on the cluster".to_owned(),
            );
        }
    }
    let mut partitions = source
        .topics
        .get("__consumer_offsets")
        .into_iter()
        .flat_map(|topic| &topic.partitions);
    if partitions.any(|it| !source.brokers.contains_key(&it.leader)) {
        return Err("a group coordinator of the source is down".to_owned());
    }
    for broker in source.brokers.clone().into_values() {
        let response = source.call(&broker, ListGroups::default()).await?;
        accept(response.code)?;
        groups.extend(response.groups.into_iter().map(|listed| (listed.group.clone(), listed)));
    }
    Ok(groups)
}

/// Returns the groups by the address of their coordinator.
async fn coordinators(
    source: &mut Source,
    names: Vec<String>,
    report: &mut KafkaMigrationReport,
) -> Result<BTreeMap<String, Vec<String>>, String> {
    let requests = Vec::from_iter(names.iter().map(|name| FindCoordinator {
        key: name.clone(),
        ..FindCoordinator::default()
    }));
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (name, found) in names
        .into_iter()
        .zip(source.call_all(&source.any_broker(), &requests).await?)
    {
        if found.code == Code::GROUP_AUTHORIZATION_FAILED {
            report.losses.insert(
                format!("group:{name}"),
                "the source denies access to it. Grant Describe on it".to_owned(),
            );
        } else {
            accept(found.code)?;
            groups.entry(address_of(&found.endpoint)).or_default().push(name);
        }
    }
    Ok(groups)
}

/// Returns whether a group has members that may consume one of `topics`.
fn is_active(
    state: &str,
    described: &DescribedGroup,
    fetched: &OffsetFetchResponse,
    topics: &BTreeMap<String, String>,
) -> bool {
    // DescribeGroups omits the members of the newer group protocols, and all subscriptions during a rebalance.
    let has_members = !described.members.is_empty() || !matches!(state, "" | "Empty" | "Dead");
    let used: Vec<String> = subscriptions(described)
        .chain(fetched.topics.iter().map(|(name, _)| name.clone()))
        .collect();
    let is_unknown = used.is_empty() && matches!(&*described.protocol_type, "" | "consumer");
    has_members && (is_unknown || used.iter().any(|name| topics.contains_key(name)))
}

/// Returns the topics to which the members of a classic group subscribe.
fn subscriptions(described: &DescribedGroup) -> impl Iterator<Item = String> {
    let read = |subscription: &Bytes| Subscription::read(&mut Reader::new(subscription.clone()), Version::FIXED);
    let members = described.members.iter();
    members
        .flat_map(move |member| read(&member.subscription))
        .flat_map(|subscription| subscription.topics)
}

fn offsets(fetched: &OffsetFetchResponse, topics: &BTreeMap<String, String>) -> Result<Vec<Committed>, String> {
    accept(fetched.code)?;
    let mut offsets = Vec::new();
    for (topic, found) in flat(&fetched.topics)
        .into_iter()
        .filter_map(|(name, found)| Some((topics.get(name)?, found)))
    {
        if found.code == Code::UNSTABLE_OFFSET_COMMIT {
            return Err("an open transaction has offsets for it".to_owned());
        }
        accept(found.code)?;
        if let Ok(offset) = found.offset.try_into() {
            offsets.push(Committed {
                topic: topic.clone(),
                partition: found.partition,
                offset: Some(Offset(offset)),
                metadata: found.metadata.clone(),
            });
        }
    }
    Ok(offsets)
}

/// Deletes the offsets in `targets` that an earlier round has copied, and that the source no longer has.
fn add_deletions(api: &Api, catalog: &Catalog, targets: &BTreeSet<String>, group: &str, offsets: &mut Vec<Committed>) {
    let current: BTreeSet<String> = offsets
        .iter()
        .filter_map(|it| Some(catalog.topics.get(&it.topic)?.stream(it.partition)))
        .collect();
    let consumers = api.cluster.consumers();
    let gone = consumers
        .named(group)
        .filter(|(stream, _)| !current.contains(*stream))
        .filter_map(|(stream, _)| catalog.partition_of(stream));
    for (topic, partition) in gone.filter(|(topic, _)| targets.contains(&topic.name)) {
        offsets.push(Committed {
            topic: topic.name.clone(),
            partition,
            offset: None,
            metadata: String::new(),
        });
    }
}
