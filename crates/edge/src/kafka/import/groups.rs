//! Reads the source's consumer groups and their offsets. The offsets' leader epochs are not copied.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::KafkaMigrationReport;
use kafka::messages::{
    DescribeCluster, DescribeGroups, DescribedGroup, FindCoordinator, ListGroups, OffsetFetch, OffsetFetchResponse,
    Subscription,
};
use kafka::{Reader, Version, Wire};
use machine::kafka::{Code, Committed};
use machine::limits::TOPIC_OFFSETS_MAX;
use machine::migration::model::kafka_import::GroupOffsets;
use machine::{AclOperation, Catalog, Offset};

use super::connection::accept;
use super::source::{Source, address_of};
use crate::kafka::flat;
use crate::service::Api;

/// Returns the offsets in the topics of `report`, and adds the findings about groups to it.
pub(super) async fn read(
    api: &Api,
    source: &mut Source,
    catalog: &Catalog,
    report: &mut KafkaMigrationReport,
) -> Result<GroupOffsets, String> {
    let mut states = list(source, report).await?;
    // A list omits a group whose coordinator is moving, so only that coordinator can say that its offsets are gone.
    let copied = catalog
        .running_kafka_import()
        .map(|(.., import)| import.groups.clone())
        .unwrap_or_default();
    for name in &copied {
        states.entry(name.clone()).or_default();
    }
    let mut found = GroupOffsets::new();
    for (coordinator, names) in coordinators(source, states.keys().cloned().collect(), report).await? {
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
            let finding = format!("group:{name}");
            if is_active(&states[&name], &described, &fetched, &report.topics) {
                report.blockers.insert(
                    finding.clone(),
                    "it has members at the source. Stop its consumers".to_owned(),
                );
            }
            match accept(described.code).and_then(|()| offsets(&fetched, &report.topics)) {
                Ok(offsets) => drop(found.insert(name, offsets)),
                Err(reason) => drop(report.blockers.insert(finding, reason)),
            }
        }
    }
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
    Ok(found)
}

/// Returns the state of each group. It is empty if the source does not report it.
async fn list(source: &mut Source, report: &mut KafkaMigrationReport) -> Result<BTreeMap<String, String>, String> {
    let mut states = BTreeMap::new();
    if !source.supports::<ListGroups>() {
        report
            .losses
            .insert("groups".to_owned(), "the source does not support ListGroups".to_owned());
        return Ok(states);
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
        states.extend(response.groups.into_iter().map(|it| (it.group, it.state)));
    }
    Ok(states)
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
    let subscriptions = described
        .members
        .iter()
        .flat_map(|it| Subscription::read(&mut Reader::new(it.subscription.clone()), Version::FIXED));
    let used: Vec<String> = subscriptions
        .flat_map(|it| it.topics)
        .chain(fetched.topics.iter().map(|(name, _)| name.clone()))
        .collect();
    let is_unknown = used.is_empty() && matches!(&*described.protocol_type, "" | "consumer");
    has_members && (is_unknown || used.iter().any(|name| topics.contains_key(name)))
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
