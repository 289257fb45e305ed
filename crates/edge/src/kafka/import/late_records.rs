//! Finds the records that have reached the source since the switch.

use std::collections::BTreeMap;

use machine::migration::model::kafka_import::KafkaImport;

use super::source::Source;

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
