//! Releases that change the format of the events, and a reader of each event version.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::wire::{AppManifest, Code, DowncastSpec};
use machine::Feature;
use server::operator::package::install_transform;

use super::Witness;
use super::application::{EVENTS, Event, Id, RELEASES};
use super::audit::Loss;
use super::clusters::Side;
use crate::oracles::watch::Finding;
use crate::workloads::context::ensure;

const STABLE: &str = "a stored event reads the same at every time";

#[derive(Default)]
pub(super) struct Formats {
    is_enabled: bool,
    /// Whether each planned release has downcasts. A release number must keep its manifest.
    planned: BTreeMap<u32, bool>,
    /// The id and the value that readers have received, by era, requested version and offset.
    read: BTreeMap<(u64, u16, u64), (Id, Bytes)>,
}

impl Formats {
    /// Gives a release its own downcasts, whose output names the release.
    pub fn declare(&mut self, manifest: &mut AppManifest) {
        let release = manifest.version;
        if !*self.planned.entry(release).or_insert(self.is_enabled) {
            return;
        }
        for stream in &mut manifest.streams {
            stream.event_version = if release < 3 * RELEASES { 2 } else { 3 };
            let casts = (2..=stream.event_version).map(|from| DowncastSpec {
                from,
                to: from - 1,
                program: format!(".from{from} = {release}"),
            });
            stream.downcasts = casts.collect();
        }
    }
}

impl Witness<'_> {
    pub(super) async fn reformat(&self, serving: Side) -> anyhow::Result<()> {
        for admin in &self.clusters.sides {
            install_transform(admin).await?;
        }
        self.model.lock().formats.is_enabled = true;
        self.release(serving).await
    }

    /// Reads the events in each earlier version, and compares them with earlier reads.
    pub(super) async fn audit_formats(&self) -> Result<(), Finding> {
        if !self.model.lock().formats.is_enabled {
            return Ok(());
        }
        for side in &self.clusters.sides {
            if !side
                .level()
                .await
                .is_ok_and(|it| it.level >= Feature::StreamFormats.level().0)
            {
                return Ok(());
            }
        }
        for version in [1, 2] {
            let era = self.context.disruptions();
            let Ok((events, unserved)) = self.read_in(version).await else {
                continue;
            };
            let mut model = self.model.lock();
            if era != self.context.disruptions() || model.purges > 0 {
                return Ok(());
            }
            let may_differ =
                |model: &super::Model, id| model.excuses(Loss::Events, id) || model.excuses(Loss::LaterEvents, id);
            if let Some((id, _)) = unserved.and_then(|offset| model.formats.read.get(&(era, version, offset))) {
                ensure(may_differ(&model, *id), STABLE, || {
                    format!("event {unserved:?} is no longer served in version {version}")
                })?;
            }
            for (offset, id, value) in events {
                let (first_id, first) = model
                    .formats
                    .read
                    .entry((era, version, offset))
                    .or_insert((id, value.clone()))
                    .clone();
                ensure(first == value || may_differ(&model, first_id), STABLE, || {
                    format!("event {offset} in version {version} was {first:?}, and is {value:?}")
                })?;
            }
        }
        Ok(())
    }

    /// Returns the offset, the id and the value of each event, and the offset of an event that cannot be converted.
    async fn read_in(&self, version: u16) -> anyhow::Result<(Vec<(u64, Id, Bytes)>, Option<u64>)> {
        let admin = self.context.admin.at(self.clusters.any_address())?;
        let streams = admin.streams().await?.streams;
        let start = streams.iter().find(|it| it.name == EVENTS).map_or(0, |it| it.start);
        let (mut reader, mut events) = (admin.events(EVENTS, start, false).in_version(Some(version)), Vec::new());
        loop {
            match reader.next().await {
                Ok(Some(event)) => events.push((
                    event.offset,
                    serde_json::from_slice::<Event>(&event.value)?.id,
                    event.value,
                )),
                Ok(None) => return Ok((events, None)),
                Err(error) if error.code() == Code::EventVersionUnserved => return Ok((events, reader.offset())),
                Err(error) => return Err(error.into()),
            }
        }
    }
}
