//! Checks that this cluster converts the copied events as the source does.

use std::collections::BTreeSet;

use client::{Admin, Error};
use futures::future::try_join_all;
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{Catalog, Feature, Offset, TRANSFORM};

use super::coverage::is_copied;
use super::{Assessment, Inventory};
use crate::migration::formats::{self, SourceFormats};

/// Reads the formats of the streams that the source's applications declare.
pub(super) async fn read(
    assessment: Assessment<'_>,
    inventory: &Inventory,
    source: &Admin,
) -> Result<Vec<(String, SourceFormats)>, Error> {
    let versions = inventory.active().flat_map(|(application, _)| &application.versions);
    let declared = versions
        .flat_map(|version| &version.manifest.streams)
        .map(|stream| &stream.name);
    // Only a stream that is copied, or that may continue a copied topic, has anything to lose.
    let has_topics = !assessment.catalog.topics.is_empty();
    let streams = BTreeSet::from_iter(declared)
        .into_iter()
        .filter(|name| has_topics || is_copied(assessment, name));
    try_join_all(streams.map(async |name| Ok((name.clone(), formats::read(source, name).await?)))).await
}

/// Returns the effect of a cutover on the stored events of a stream, and whether it is certain that such events exist.
fn difference(catalog: &Catalog, stream: &str, theirs: &SourceFormats) -> Option<(String, bool)> {
    let (has_formats, ranges) = (catalog.has(Feature::StreamFormats), &theirs.imported.ranges);
    if let Some((topic, _)) = theirs.imported.continued.as_ref().filter(|_| !has_formats) {
        return Some((
            format!("cannot continue topic {topic} with stream {stream}: raise its level to 5"),
            true,
        ));
    }
    if let Some((topic, continued)) = &theirs.imported.continued
        && catalog.has_unrelated_topic(topic, continued.incarnation)
    {
        let effect =
            format!("has its own topic {topic}, which consumers would read instead of stream {stream}: delete it");
        return Some((effect, true));
    }
    let own = catalog.formats_of(stream);
    let ends = ranges.iter().skip(1).map(|next| next.start).chain([theirs.end]);
    let mut stored = ranges.iter().zip(ends).filter(|(range, end)| range.start < *end);
    stored.find_map(|(range, _)| {
        let ((from, to), _) = range.chains.iter().find(|(versions, chain)| {
            if has_formats {
                return catalog.active_version(TRANSFORM).is_none();
            }
            own.first()
                .and_then(|it| it.chains.get(versions))
                .is_none_or(|it| it.casts != chain.casts)
        })?;
        let remedy = if has_formats {
            "deploy a version with a jq program, which installs `transform`"
        } else {
            "raise its level to 5"
        };
        let Offset(start) = range.start;
        let effect = format!(
            "lacks the downcast from version {from} to {to} of the events in {stream} from offset {start}: {remedy}"
        );
        Some((effect, range.event_version.is_some()))
    })
}

pub(super) fn findings(assessment: Assessment<'_>, streams: &[(String, SourceFormats)]) -> Vec<Finding> {
    let findings = streams.iter().filter_map(|(stream, theirs)| {
        let (effect, is_certain) = if is_copied(assessment, stream) {
            difference(assessment.catalog, stream, theirs)?
        } else {
            let (topic, _) = theirs.imported.continued.as_ref().filter(|(topic, _)| assessment.catalog.topics.contains_key(topic))?;
            (format!("loses the group offsets of topic {topic}, because they belong to stream {stream}, which is not copied: reset those groups"), true)
        };
        let name = format!("{stream}:events");
        // A revert must remain possible.
        let (status, advice) = if is_certain && !assessment.is_revert() {
            (
                FindingStatus::Blocked,
                format!(", or accept this with --exclude {name}"),
            )
        } else {
            (FindingStatus::Warning, String::new())
        };
        Some(Finding::new(
            "breaking_change",
            status,
            name,
            format!("the destination {effect}{advice}"),
        ))
    });
    findings.collect()
}
