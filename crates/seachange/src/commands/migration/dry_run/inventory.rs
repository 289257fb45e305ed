//! The state of two clusters, as their public APIs report it.

use std::collections::BTreeSet;

use client::wire::{
    ApplicationInfo, Code, Collection, CollectionList, ConsumerRecord, HandoverRecord, MigrationStatus, SettingRecord,
    StreamRecord, TimersParameters, TopicRecord, VersionInfo,
};
use client::{Admin, Error};
use machine::{DOCUMENTS, DOCUMENTS_ABOUT, Feature, Level, TRANSFORM};

/// The state that both clusters provide.
pub(super) struct Cluster {
    pub handover: HandoverRecord,
    pub applications: Vec<ApplicationInfo>,
    pub collections: Vec<Collection>,
    pub settings: Vec<SettingRecord>,
}

/// The inputs of a dry run that the CLI performs itself.
pub(super) struct Inventory {
    pub source: Cluster,
    pub destination: Cluster,
    pub source_level: Level,
    pub streams: Vec<StreamRecord>,
    pub topics: Vec<TopicRecord>,
    pub consumers: Vec<ConsumerRecord>,
    /// The source's applications that have timers which only level 3 preserves.
    pub unportable_timers: Vec<String>,
    /// The source's applications that have calls, which require level 3.
    pub with_calls: BTreeSet<String>,
    /// The destination's running migrations from the source.
    pub migrations: Vec<MigrationStatus>,
}

impl Cluster {
    async fn fetch(admin: &Admin) -> Result<Cluster, Error> {
        let collections = admin.http().get_json::<CollectionList>("/v1/collections");
        let (handover, applications, collections, settings) =
            futures::try_join!(admin.handover(), admin.apps(), collections, admin.settings())?;
        Ok(Cluster {
            handover,
            applications: applications.apps,
            collections: collections.collections,
            settings: settings.settings,
        })
    }

    /// Returns the name and the active version of each application that serves clients.
    pub fn active(&self) -> impl Iterator<Item = (&str, &VersionInfo)> {
        let names = self.applications.iter().map(|application| application.name.as_str());
        let names = names.filter(|name| *name != TRANSFORM);
        names.filter_map(|name| Some((name, self.active_version(name)?)))
    }

    pub fn active_version(&self, name: &str) -> Option<&VersionInfo> {
        let application = self.applications.iter().find(|application| application.name == name)?;
        let mut versions = application.versions.iter();
        versions.find(|version| Some(version.manifest.version) == application.in_force)
    }
}

impl Inventory {
    pub async fn fetch(source: &Admin, destination: &Admin) -> Result<Inventory, Error> {
        let (theirs, ours) = futures::try_join!(Cluster::fetch(source), Cluster::fetch(destination))?;
        let (level, streams, topics, consumers) =
            futures::try_join!(source.level(), source.streams(), source.topics(), source.consumers())?;
        let mut migrations = destination.list_migrations().await?.migrations;
        migrations.retain(|it| it.cluster == theirs.handover.cluster && !it.stage.is_final());
        let (source_level, mut unportable_timers) = (Level(level.level), Vec::new());
        if source_level >= Feature::FailedTimers.level() {
            for (name, version) in theirs.active() {
                let is_builtin = name == DOCUMENTS && version.manifest.about == DOCUMENTS_ABOUT;
                if has_unportable_timers(source, name, is_builtin).await? {
                    unportable_timers.push(name.to_owned());
                }
            }
        }
        let calls = source.call_summary().await?.counts;
        Ok(Inventory {
            source: theirs,
            destination: ours,
            source_level,
            streams: streams.streams,
            topics: topics.topics,
            consumers: consumers.consumers,
            unportable_timers,
            with_calls: calls.into_iter().map(|count| count.application).collect(),
            migrations,
        })
    }

    /// Returns the migrations that keep replicating the source's writes.
    pub fn following(&self) -> impl Iterator<Item = &MigrationStatus> {
        self.migrations.iter().filter(|migration| migration.follow)
    }

    pub fn copies_stream(&self, name: &str) -> bool {
        let mut streams = self.migrations.iter().flat_map(|migration| &migration.streams);
        streams.any(|stream| stream.name == name)
    }

    /// Returns whether the destination copies an application's new tables and rules when the switch begins.
    pub fn copies_whole(&self, application: &str) -> bool {
        (self.migrations.iter()).any(|migration| migration.application == application && migration.whole)
    }
}

async fn has_unportable_timers(source: &Admin, application: &str, is_builtin: bool) -> Result<bool, Error> {
    let first = TimersParameters {
        limit: Some(1),
        ..TimersParameters::default()
    };
    // Every timer of the built-in application runs a command that its module of level 2 lacks.
    let page = if is_builtin {
        source.timers(application, &first).await
    } else {
        source.failed_timers(application, &first).await
    };
    match page {
        // The source makes this check itself before it hands over.
        Err(error) if error.code() == Code::PermissionDenied => Ok(false),
        page => Ok(!page?.rows.is_empty()),
    }
}
