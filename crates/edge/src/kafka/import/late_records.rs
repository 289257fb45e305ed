//! Finds the records that have reached the source since the switch.

use std::collections::BTreeMap;

use client::wire::KafkaMigrationReport;
use environment::BoxFuture;
use machine::migration::model::kafka_import::KafkaImport;
use machine::{Catalog, ChangeId, Stage};

use super::late_groups;
use super::source::Source;
use crate::codes::{self, ApiError};
use crate::service::Api;

/// Refuses to finalize a migration whose source is still in use. Apply knows only the result of the last poll.
pub(crate) fn check_finalization(api: &Api, change: ChangeId) -> BoxFuture<'_, Result<(), ApiError>> {
    Box::pin(async move {
        let catalog = api.cluster.catalog();
        let Some((Stage::Switched, _, import)) = catalog.running_kafka_import().filter(|(.., it)| it.change == change)
        else {
            return Ok(());
        };
        let report = report(api, &catalog, import).await;
        let late = report
            .losses
            .first_key_value()
            .map(|(name, what)| format!("{}: {what}", name.replacen(':', " ", 1)));
        let Some(cause) = late.or(report.blockers.into_values().next()) else {
            return Ok(());
        };
        Err(codes::from_rejection(
            "step_refused",
            &format!(
                "the source may still be in use ({cause}). Move its clients, and send any missing records again. \
                 Then use `seachange migrate finalize --force`, or send a `reason`"
            ),
        ))
    })
}

/// Reads the source with a new connection. The losses are its uses since the switch, and a blocker says why they may be incomplete.
pub(super) async fn report(api: &Api, catalog: &Catalog, import: &KafkaImport) -> KafkaMigrationReport {
    let mut report = KafkaMigrationReport::default();
    report.topics = late_groups::targets(import);
    let (late, result) = match Source::open(api, &import.source).await {
        Ok(mut source) => {
            let (mut late, result) = find(&mut source, import).await;
            let mut commits = catalog.kafka_import_history.commits.clone();
            let checked = late_groups::update(&mut source, import, &mut commits, &mut late).await;
            let checked = checked.map_err(|error| format!("its groups cannot be checked for later commits: {error}"));
            for (name, reason) in checked.iter().flatten() {
                let warning = format!("later commits are not detected: {reason}");
                report.warnings.insert(name.clone(), warning);
            }
            (late, result.and(checked.map(drop)))
        }
        Err(error) => (import.problems.clone(), Err(error)),
    };
    for (key, what) in late {
        let name = KafkaImport::group_in(&key).map_or_else(|| format!("topic:{key}"), |group| format!("group:{group}"));
        report.losses.entry(name).or_insert(what);
    }
    report
        .blockers
        .extend(result.err().map(|error| ("source".to_owned(), error)));
    report
}

/// Describes the records by topic, including those found earlier. The error says why the list may be incomplete.
pub(super) async fn find(source: &mut Source, import: &KafkaImport) -> (BTreeMap<String, String>, Result<(), String>) {
    let (mut ends, mut keys, mut result) = (BTreeMap::new(), Vec::new(), Ok(()));
    for copy in import.topics.values() {
        match source
            .topics
            .get(&copy.source_name)
            .map(|topic| u128::from_be_bytes(topic.id.0))
        {
            Some(id) if id == copy.source_id || id.min(copy.source_id) == 0 => {
                ends.insert(&copy.source_name, &copy.verified);
            }
            // All records of a recreated topic are new.
            Some(_) => {}
            None => result = Err(format!("the source no longer lists topic {}", copy.source_name)),
        }
    }
    for (name, topic) in source
        .topics
        .iter()
        .filter(|(name, _)| import.source.target_of(name).is_some())
    {
        keys.extend(topic.partitions.iter().map(|it| (name.clone(), it.partition)));
    }
    let mut late = BTreeMap::<_, Vec<_>>::new();
    for ((topic, number), bounds) in source.bounds(keys).await {
        let end = ends
            .get(&topic)
            .and_then(|ends| ends.get(number as usize))
            .copied()
            .unwrap_or_default();
        match bounds {
            Ok(bounds) if bounds.end > end => late
                .entry(topic)
                .or_default()
                .push(format!("{number} from offset {end}")),
            Ok(_) => {}
            Err(error) => result = Err(format!("topic {topic}: {error}")),
        }
    }
    let mut problems = import.problems.clone();
    problems.extend(late.into_iter().map(|(topic, found)| {
        (
            topic,
            format!("the source has later records in partition {}", found.join(", ")),
        )
    }));
    (problems, result)
}
