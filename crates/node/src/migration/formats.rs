//! Reads the formats of another cluster's stream.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::{Code, DowncastSpec, EventFormat};
use client::{Admin, Error};
use machine::formats::{Chain, ContinuedTopic, FormatRange, ImportedFormats};
use machine::{Downcast, EventContract, Index, Offset, Version};

/// The formats of a stream in the source cluster.
#[derive(Default)]
pub(super) struct SourceFormats {
    pub imported: ImportedFormats,
    /// Whether the source records its formats. Otherwise, the one range says nothing about earlier copies.
    pub is_recorded: bool,
    /// The end of the last range.
    pub end: Offset,
    /// The event version of each protected reader.
    pub readers: BTreeMap<String, u16>,
}

pub(super) async fn read(source: &Admin, stream: &str) -> Result<SourceFormats, Error> {
    let formats = match source.stream_formats(stream).await {
        Ok(formats) => formats,
        Err(error) if error.code() == Code::UnknownStream => return Ok(SourceFormats::default()),
        // Releases up to 0.4.0 do not have the route.
        Err(error) if error.code() == Code::NotFound => return of_manifests(source, stream).await,
        Err(error) => return Err(error),
    };
    let continued = formats.continues.map(|it| {
        let (incarnation, end) = (Index(it.incarnation), Offset(it.end));
        (
            it.topic,
            ContinuedTopic {
                stream: stream.to_owned(),
                incarnation,
                end,
            },
        )
    });
    Ok(SourceFormats {
        is_recorded: formats.recorded,
        end: Offset(formats.ranges.last().map_or(0, |range| range.end)),
        imported: ImportedFormats {
            ranges: formats.ranges.iter().map(|it| range(stream, it)).collect(),
            continued,
        },
        readers: formats.readers,
    })
}

/// Derives the format from the versions that have been active, as the source does.
async fn of_manifests(source: &Admin, stream: &str) -> Result<SourceFormats, Error> {
    let application = match source.app(stream.split('.').next().unwrap_or_default()).await {
        Err(error) if error.code() == Code::UnknownApplication => return Ok(SourceFormats::default()),
        application => application?,
    };
    let activated = BTreeSet::from_iter(application.history.iter().map(|switch| switch.version));
    let declared = application
        .in_force
        .into_iter()
        .chain(activated.into_iter().rev())
        .filter_map(|number| {
            let version = application.versions.iter().find(|it| it.manifest.version == number)?;
            let spec = version.manifest.streams.iter().find(|it| it.name == stream)?;
            let events = EventContract {
                downcasts: casts(stream, &spec.downcasts),
                ..EventContract::default()
            };
            Some(Chain::all(stream, &events, None))
        });
    let mut formats = SourceFormats {
        end: Offset(u64::MAX),
        ..SourceFormats::default()
    };
    formats.imported.ranges.push(FormatRange::unrecorded(declared));
    Ok(formats)
}

fn range(stream: &str, format: &EventFormat) -> FormatRange {
    let chains = format.chains.iter().filter_map(|specs| {
        let versions = (specs.first()?.from, specs.last()?.to);
        Some((
            versions,
            Chain {
                casts: casts(stream, specs),
                transform: None,
            },
        ))
    });
    FormatRange {
        start: Offset(format.start),
        event_version: format.event_version,
        releases: format.first_release.map(Version).zip(format.last_release.map(Version)),
        chains: chains.collect(),
    }
}

fn casts(stream: &str, specs: &[DowncastSpec]) -> Vec<Downcast> {
    let cast = |spec: &DowncastSpec| Downcast {
        stream: stream.to_owned(),
        from: spec.from,
        to: spec.to,
        program: spec.program.clone(),
    };
    specs.iter().map(cast).collect()
}
