//! The checks before a migration starts, and before it switches. They read the source themselves, independently of the task that copies.

use std::collections::BTreeMap;
use std::time::Duration;

use client::wire::KafkaMigrationReport;
use environment::Instant;
use kafka::messages::ListTransactions;
use machine::migration::model::kafka_import::{ImportKafka, ImportSwitch, KafkaImport, KafkaSource};
use machine::{Catalog, Feature};

use super::connection::accept;
use super::copies::Copies;
use super::decode::{self, Budget, Position};
use super::inventory::Inventory;
use super::partition::Partition;
use super::source::Source;
use super::{acls, brokers, groups, principals, retention};
use crate::service::Api;

const SAMPLE_BYTES: i32 = 256 << 10;
const SAMPLING_TIME_MAX: Duration = Duration::from_secs(4);

pub(super) async fn of_plan(
    api: &Api,
    mut source: Source,
    planned: &KafkaSource,
    mapping: &principals::Mapping,
    catalog: &Catalog,
) -> Result<KafkaMigrationReport, String> {
    let mut inventory = Inventory::read(&mut source, planned, catalog).await?;
    sample(api, &mut source, catalog, &mut inventory).await;
    let mut report = into_report(inventory);
    groups::read(api, &mut source, catalog, &mut report).await?;
    acls::read(&mut source, catalog, planned.copies_acls, mapping, &mut report).await;
    brokers::compare_settings(&mut source, catalog, &mut report).await;
    report.source_bytes = brokers::stored_bytes(&mut source, &report.topics).await;
    // The source's clients can run until the switch.
    report.blockers.clear();
    Ok(report)
}

/// Decodes the first records of each partition, which are the most likely to have an old format.
async fn sample(api: &Api, source: &mut Source, catalog: &Catalog, inventory: &mut Inventory) {
    let deadline = api.environment.clock.now() + SAMPLING_TIME_MAX;
    for (name, definition) in &inventory.topics {
        let is_compacted = catalog
            .imported_topic(name, definition)
            .is_ok_and(|topic| topic.is_compacted());
        let keys = (0..definition.partitions)
            .map(|number| (definition.source_name.clone(), number))
            .collect();
        for (key, bounds) in source.bounds(keys).await {
            if api.environment.clock.now() >= deadline {
                inventory.report.warnings.insert(
                    "records".to_owned(),
                    format!("the topics from {name} on were not sampled. Select them with --include-topic"),
                );
                return;
            }
            let check = async {
                let bounds = bounds?;
                let position = (bounds.start < bounds.stable).then(|| (key.clone(), bounds.start));
                let Some((_, from, fetched)) = source.fetch(Vec::from_iter(position), SAMPLE_BYTES).await.pop() else {
                    return Ok(());
                };
                let at = Position::new(catalog, from, is_compacted);
                api.workers
                    .run(move || decode::chunk(fetched?, at, &mut Budget::new(u64::MAX)).map(drop))
                    .await
            };
            if let Err(reason) = check.await {
                inventory
                    .problems
                    .insert(key.0, format!("partition {}: {reason}", key.1));
                break;
            }
        }
    }
}

fn into_report(inventory: Inventory) -> KafkaMigrationReport {
    let (topics, mut report) = (inventory.targets(), inventory.report);
    report.topics = topics;
    report.losses.extend(
        inventory
            .problems
            .into_iter()
            .map(|(topic, reason)| (format!("topic:{topic}"), reason)),
    );
    report
}

/// Returns the findings, and the entry to propose if they permit the switch.
pub(super) async fn of_switch(
    api: &Api,
    catalog: &Catalog,
    import: &KafkaImport,
    mapping: &principals::Mapping,
) -> Result<(KafkaMigrationReport, ImportKafka), String> {
    let topics = api.topics.clone().ok_or("this node cannot read topics")?;
    let mut copies = Copies::new(api, topics.clone(), Source::open(api, &import.source).await?);
    let mut inventory = Inventory::read(&mut copies.source, &import.source, catalog).await?;
    inventory.problems.extend(import.problems.clone());
    inventory.report.blockers = outdated_topics(&inventory, catalog);
    copies.track(catalog, import, &inventory.problems);
    copies.observe().await;
    // Otherwise, more than the last batches would have to be compared.
    let is_recorded = copies.partitions.values().all(|it| it.verified == it.local.end);
    let now = api.environment.clock.now();
    if is_recorded {
        compare_ends(&mut copies, &mut inventory.problems, now).await;
    }
    let abandoned = inventory.problems.keys().cloned().collect();
    let mut report = into_report(inventory);
    list_transactions(&mut copies.source, &mut report).await?;
    let offsets = groups::read(api, &mut copies.source, catalog, &mut report).await?;
    let acls = acls::read(
        &mut copies.source,
        catalog,
        import.source.copies_acls,
        mapping,
        &mut report,
    )
    .await;
    brokers::compare_settings(&mut copies.source, catalog, &mut report).await;
    // The end offsets are read last, so that they cover the groups' offsets.
    copies.observe().await;
    let mut ends = BTreeMap::<_, Vec<_>>::new();
    for ((topic, number), partition) in &copies.partitions {
        let blocker = partition
            .problem(now)
            .or_else(|| Some(format!("partition {number}: {}", blocker(partition, is_recorded)?)));
        report
            .blockers
            .extend(blocker.map(|blocker| (format!("topic:{topic}"), blocker)));
        ends.entry(partition.topic.0.clone())
            .or_default()
            .push(partition.local.end);
    }
    // The task may have skipped offsets in the meantime.
    retention::report_skipped(&api.cluster.catalog(), &mut report);
    retention::report_deletions(&*topics, catalog, api.now().log, &mut report);
    let switch = ImportSwitch {
        change: import.change,
        source: import.source.clone(),
        ends,
        abandoned,
        offsets: offsets.copied,
        acls,
    };
    let entry = match offsets.commits.filter(|_| catalog.has(Feature::SparseImports)) {
        Some(commits) => ImportKafka::SwitchWithCommits { switch, commits },
        None => ImportKafka::Switch { switch },
    };
    Ok((report, entry))
}

/// Returns a blocker for each topic whose definition has changed at the source.
fn outdated_topics(inventory: &Inventory, catalog: &Catalog) -> BTreeMap<String, String> {
    let names = inventory
        .undefined(catalog)
        .map(|(_, definition)| &definition.source_name);
    let outdated = names.filter(|name| !inventory.problems.contains_key(*name));
    let reason = "its partitions or configs have not been copied yet";
    outdated
        .map(|name| (format!("topic:{name}"), reason.to_owned()))
        .collect()
}

/// Compares the last records of the copies with the source, and moves the topics that differ to `problems`.
async fn compare_ends(copies: &mut Copies, problems: &mut BTreeMap<String, String>, now: Instant) {
    while copies
        .partitions
        .values()
        .all(|partition| partition.transient_error().is_none())
        && copies.verify().await
    {
        let partitions = copies.partitions.iter();
        problems
            .extend(partitions.filter_map(|((topic, _), partition)| Some((topic.clone(), partition.problem(now)?))));
        copies.partitions.retain(|(topic, _), _| !problems.contains_key(topic));
    }
}

fn blocker(partition: &Partition, has_compared: bool) -> Option<String> {
    let (remote, local) = (partition.remote.unwrap_or_default(), &partition.local);
    if let Some(error) = partition.transient_error() {
        Some(error.clone())
    } else if local.end < remote.stable || local.start < remote.start {
        Some(format!(
            "the copy ends at offset {}, and the source at {}. Stop its producers, and let the migration catch up",
            local.end, remote.end
        ))
    } else if remote.stable < remote.end {
        Some(format!(
            "a transaction is open at offset {}. Commit or abort it, or wait for its timeout",
            remote.stable
        ))
    } else if partition.verified < local.end || has_compared && !partition.is_verified() {
        Some("the copy is still being verified".to_owned())
    } else {
        None
    }
}

/// Reports the open transactions. The partitions do not show one that has only offsets, or has yet to send its records.
async fn list_transactions(source: &mut Source, report: &mut KafkaMigrationReport) -> Result<(), String> {
    if !source.supports::<ListTransactions>() {
        return Ok(());
    }
    for broker in source.brokers.clone().into_values() {
        let states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(str::to_owned).into();
        let response = source
            .call(
                &broker,
                ListTransactions {
                    states,
                    ..ListTransactions::default()
                },
            )
            .await?;
        accept(response.code)?;
        let reason = "it is open at the source. Accept this only if it concerns none of the copied topics";
        report.losses.extend(
            response
                .transactions
                .into_iter()
                .map(|it| (format!("transaction:{}", it.transactional_id), reason.to_owned())),
        );
    }
    Ok(())
}
