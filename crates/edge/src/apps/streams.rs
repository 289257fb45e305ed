//! The checks of a plan that need the records of streams and topics, or the caller's permissions.

use client::wire::{PlanCheck, Verdict};
use machine::{Caller, Catalog, Decision, Feature, Manifest, Safeguards, Upgrade, change};

use crate::codes::{self, ApiError};
use crate::service::Api;

/// Rejects a stream that a topic would hide. From level 5, apply does this.
pub(super) fn check_names(catalog: &Catalog, manifest: &Manifest, safeguards: &Safeguards) -> Result<(), ApiError> {
    match change::check_topic_names(catalog, manifest, safeguards) {
        Err(Decision::Refused { code, reason }) if !catalog.has(Feature::ContinuedTopics) => {
            Err(codes::from_rejection(code, &reason))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Rejects a correction that a migration would undo, or whose offset has no event and would select the last range.
pub(super) fn check_replacements(api: &Api, safeguards: &Safeguards) -> Result<(), ApiError> {
    replacement_obstacle(api, safeguards).map_or(Ok(()), |reason| {
        Err(codes::from_rejection("plan_contradicts_itself", &reason))
    })
}

fn replacement_obstacle(api: &Api, safeguards: &Safeguards) -> Option<String> {
    safeguards.formats.replacements.iter().find_map(|replacement| {
        let (stream, catalog) = (&replacement.stream, api.cluster.catalog());
        if let Some((id, ..)) = catalog.migrations().find(|(.., it)| it.plan.streams.contains(stream)) {
            return Some(format!(
                "migration {id} copies the downcasts of {stream} from another cluster: correct them there, or after the cutover"
            ));
        }
        let offset = replacement.offset?;
        let end = api.cluster.streams().get(stream)?.end;
        (offset >= end).then(|| {
            format!(
                "stream {stream} has no event at offset {offset}, because it ends at {end}: `seachange stream formats \
                 {stream}` lists its ranges"
            )
        })
    })
}

/// Returns a warning for each protected reader that could not read the events of the version that a revert restores.
pub(super) fn revert_warnings(catalog: &Catalog, upgrade: &Upgrade) -> Vec<String> {
    let restored = upgrade.from.unwrap_or_default();
    let version = catalog
        .applications
        .get(&upgrade.application)
        .and_then(|it| it.versions.get(&restored));
    let mut warnings = Vec::new();
    for stream in version.into_iter().flat_map(|it| &it.manifest.streams) {
        let readers = catalog.versioned_readers(stream);
        warnings.extend(readers.filter(|it| !catalog.release_serves(restored, stream, it.version)).map(|reader| {
            format!(
                "reader {:?} stops at the next event of {stream}, because version {restored} has no downcast to event version \
                 {}: deploy a version that has one",
                reader.name, reader.version
            )
        }));
    }
    warnings
}

/// Describes what the switch does to stored events, to continued topics and to their readers.
pub(super) fn preview(
    api: &Api,
    manifest: &Manifest,
    safeguards: &Safeguards,
    caller: Option<&Caller>,
) -> Vec<PlanCheck> {
    let (catalog, streams, options) = (api.cluster.catalog(), api.cluster.streams(), &safeguards.formats);
    let extent = |stream: &str| streams.get(stream).map_or_default(|it| it.start..it.end);
    let warnings = change::stream_warnings(&catalog, manifest, safeguards, &|stream| extent(stream).end);
    let mut checks = Vec::from_iter(
        warnings
            .into_iter()
            .map(|what| PlanCheck::new("formats", Verdict::Warning, what)),
    );
    let mut refuse = |what: String| checks.push(PlanCheck::new("streams", Verdict::Refused, what));
    if *options != Default::default() && !catalog.has(Feature::StreamFormats) {
        refuse(
            "replacing downcasts and continuing topics require cluster level 5: raise it first (seachange level raise)"
                .to_owned(),
        );
    }
    replacement_obstacle(api, safeguards).into_iter().for_each(&mut refuse);
    let state = api.topics.as_ref().map(|topics| topics.state().1).unwrap_or_default();
    if let Err(Decision::Refused { reason, .. }) = state.check_continuations(&catalog, options, &extent) {
        refuse(reason);
    }
    for deletion in options
        .deletions()
        .filter(|it| !catalog.allows(caller, &it.required_permission()))
    {
        refuse(format!(
            "continuing topic {:?} requires the permission to delete it",
            deletion.topic
        ));
    }
    // Only administrators may see who holds which role.
    let shows_holders = catalog.allows(caller, &machine::Action::to(machine::Right::Administer));
    for (stream, topic) in &options.continued {
        let (gained, lost) = catalog.access_changes(stream, topic);
        for (holders, verb) in [(gained, "gain"), (lost, "lose")]
            .into_iter()
            .filter(|(it, _)| !it.is_empty())
        {
            let who = if shows_holders {
                holders.join(", ")
            } else {
                format!("{} (an administrator's dry run lists them)", holders.len())
            };
            let what = format!("principals and groups that {verb} read access to the records of topic {topic}: {who}");
            checks.push(PlanCheck::new("access", Verdict::Warning, what));
        }
    }
    checks
}
