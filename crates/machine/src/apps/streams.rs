//! Checks and describes the effects of a plan on stored events, and on topics that share a name with a stream.

use std::collections::BTreeSet;

use crate::formats::model::{Chain, Chains, FormatRange, Replacement};
use crate::{Catalog, Decision, EVENT_VERSION_FIRST, Feature, Manifest, Offset, PlanApplication, Safeguards, refused};

fn planned_chains(stream: &str, safeguards: &Safeguards) -> Chains {
    let contract = safeguards.contract.as_deref();
    contract.map_or_default(|contract| Chain::all(stream, &contract.events, None))
}

/// Checks the plan's options for streams. Below level 5, only the leader checks the names, before it proposes the plan.
pub(super) fn check(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    if !catalog.has(Feature::ContinuedTopics) {
        return Ok(());
    }
    let (manifest, options) = (&plan.manifest, &safeguards.formats);
    let mut named = options
        .continued
        .keys()
        .chain(options.replacements.iter().map(|it| &it.stream));
    if let Some(stream) = named.find(|stream| !manifest.streams.contains(stream)) {
        let reason = format!("the manifest does not declare the stream {stream:?}: check the name in the option");
        return Err(refused("plan_contradicts_itself", reason));
    }
    for Replacement { stream, offset } in &options.replacements {
        let (ranges, declared) = (catalog.formats_of(stream), planned_chains(stream, safeguards));
        let position = offset.map(|offset| FormatRange::position(&ranges, offset));
        let mut selected = ranges
            .iter()
            .enumerate()
            .filter(|(own, _)| position.is_none_or(|it| it == Some(*own)));
        if !selected.any(|(_, range)| range.applicable(&declared).next().is_some()) {
            let reason = format!(
                "the manifest has no downcast for the selected events of {stream}, so nothing can be replaced: \
                 `seachange stream formats {stream}` lists their event versions"
            );
            return Err(refused("plan_contradicts_itself", reason));
        }
    }
    if BTreeSet::from_iter(options.continued.values()).len() < options.continued.len() {
        return Err(refused(
            "plan_contradicts_itself",
            "two streams cannot continue the same topic",
        ));
    }
    for (stream, topic) in &options.continued {
        let emitted = safeguards
            .contract
            .as_ref()
            .map_or(EVENT_VERSION_FIRST, |it| it.events.version_of(stream));
        let is_served = emitted == EVENT_VERSION_FIRST
            || planned_chains(stream, safeguards).contains_key(&(emitted, EVENT_VERSION_FIRST));
        let unserved =
            (!is_served).then_some("its consumers read event version 1, and the manifest has no downcast to it");
        if let Some(cause) = catalog.continuation_obstacle(stream, topic).or(unserved) {
            return Err(refused(
                "topic_invalid",
                format!("stream {stream} cannot continue topic {topic:?}: {cause}"),
            ));
        }
    }
    check_topic_names(catalog, manifest, safeguards)
}

/// Rejects a new stream that a topic would hide from Kafka clients.
///
/// # Errors
/// Returns the rejection.
pub fn check_topic_names(catalog: &Catalog, manifest: &Manifest, safeguards: &Safeguards) -> Result<(), Decision> {
    // A version that was only planned has not exposed its streams yet.
    let application = catalog.applications.get(&manifest.application);
    let earlier = Vec::from_iter(application.into_iter().flat_map(|it| it.activated_versions()));
    let is_new = |stream: &&String| !earlier.iter().any(|version| version.manifest.streams.contains(stream));
    for stream in manifest
        .streams
        .iter()
        .filter(|it| is_new(it) || catalog.removed.contains_key(&manifest.application))
    {
        let continued = safeguards.formats.continued.get(stream);
        if let Some(topic) = catalog.topics_hiding(stream).find(|topic| Some(*topic) != continued) {
            let reason = format!(
                "topic {topic} would hide the stream {stream} from Kafka clients: rename the stream, delete the topic, or \
                 let the stream continue it (--continue-topic {stream}={topic}, from level 5)"
            );
            return Err(refused("topic_exists", reason));
        }
    }
    Ok(())
}

/// Returns whether a version in the catalog has emitted to `stream` in `event_version`.
fn has_emitted(catalog: &Catalog, manifest: &Manifest, stream: &str, event_version: u16) -> bool {
    let application = catalog.applications.get(&manifest.application).into_iter();
    let mut contracts = application
        .flat_map(|it| it.activated_versions())
        .filter_map(|it| catalog.contract_of(it));
    contracts.any(|contract| contract.events.version_of(stream) == event_version)
}

/// Describes what the switch does to stored events and to topics. `end_of` returns the end offset of a stream.
#[must_use]
pub fn stream_warnings(
    catalog: &Catalog,
    manifest: &Manifest,
    safeguards: &Safeguards,
    end_of: &dyn Fn(&str) -> Offset,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for stream in &manifest.streams {
        let (ranges, declared) = (catalog.formats_of(stream), planned_chains(stream, safeguards));
        for (position, range) in ranges.iter().enumerate() {
            let end = ranges
                .get(position + 1)
                .map_or_else(|| end_of(stream), |next| next.start);
            let is_replaced = safeguards.formats.replaces(stream, &ranges, position);
            let effects = range.applicable(&declared).filter(|_| range.start < end);
            warnings.extend(effects.filter_map(|(versions, chain)| {
                let ((from, to), start) = (versions, range.start);
                let effect = match range.chains.get(versions) {
                    Some(stored) if stored.casts == chain.casts => return None,
                    None if range.event_version.is_none() && !has_emitted(catalog, manifest, stream, *from) => return None,
                    None => format!("have no downcast to version {to}, and permanently receive that of this manifest"),
                    Some(_) if is_replaced => format!("permanently change their downcast to version {to}"),
                    Some(_) if !catalog.has(Feature::StreamFormats) => format!(
                        "change their downcast to version {to}: if they have another format, raise the level to 5 first"
                    ),
                    Some(_) => format!(
                        "keep their own downcast to version {to}: to correct it, use --replace-downcasts {stream}@{start}"
                    ),
                };
                Some(format!("the events of version {from} at offsets {start} to {} of {stream} {effect}", end.0 - 1))
            }));
        }
    }
    for (stream, topic) in &safeguards.formats.continued {
        warnings.push(format!(
            "stream {stream} permanently continues topic {topic}, even after a revert: producers of the topic are rejected, \
             its consumers receive event version 1, and the retention of streams deletes no event while the topic has records"
        ));
    }
    warnings
}
