//! The lists of a source cluster's data.

use std::collections::BTreeSet;

use client::wire::{
    ApplicationInfo, Code, JournalRecord, RemainderCounts, RetainedTable, StreamList, StreamRecord, TopicRecord,
    VersionInfo,
};
use client::{Admin, Error};
use machine::{Index, TRANSFORM};

use crate::migration::remote;

/// The applications, streams and topics of the source. The number of requests does not depend on its data.
pub(in crate::migration::takeover) struct Inventory {
    pub applications: Vec<ApplicationInfo>,
    pub streams: Vec<StreamRecord>,
    pub topics: Vec<TopicRecord>,
    /// The journals, if they were requested.
    pub journals: Vec<JournalRecord>,
    pub remainders: Vec<RemainderCounts>,
    pub retained_tables: Vec<RetainedTable>,
    pub held_applications: Vec<String>,
    /// The application and name of each table that needs no migration because it is empty.
    pub empty_tables: BTreeSet<(String, String)>,
    pub contracts: super::contracts::Details,
    pub uncopied_keys: u64,
    pub upgrades: Vec<super::OpenUpgrade>,
    /// Whether a collection has an open conversion. It is checked only before the fence.
    pub has_conversion: bool,
    /// Whether the source holds its clients' requests, so that the takeover cannot wait for anything.
    pub is_fenced: bool,
}

impl Inventory {
    /// Reads the current inventory.
    pub(super) async fn fetch(source: &Admin, with_journals: bool) -> Result<Inventory, Error> {
        // The list of streams is read linearizably, so its index shows whether the other lists are current.
        let streams = source.streams().await?;
        let current = streams.index;
        Inventory::at_least(source, current, std::future::ready(Ok(streams)), with_journals).await
    }

    /// Reads the inventory of a fenced source, with concurrent requests.
    pub(super) async fn at_fence(source: &Admin, fence: Index) -> Result<Inventory, Error> {
        Inventory::at_least(source, fence.0, source.streams(), false).await
    }

    async fn at_least(
        source: &Admin,
        index: u64,
        streams: impl Future<Output = Result<StreamList, Error>>,
        with_journals: bool,
    ) -> Result<Inventory, Error> {
        let journals = async {
            match source.journals().await {
                // Release 0.2.0 does not have the route.
                Err(error) if error.code() == Code::NotFound && !with_journals => Ok(None),
                list => list.map(Some),
            }
        };
        let (streams, applications, topics, journals) =
            futures::try_join!(streams, source.apps(), source.topics(), journals)?;
        let oldest = streams.index.min(applications.index).min(topics.index);
        let oldest = journals.as_ref().map_or(oldest, |list| list.index.min(oldest));
        let list = journals.unwrap_or_default();
        // Report a stale response like an unavailable source, so that the check is retried.
        remote::require_current(oldest, index).map_err(|error| Error::Unavailable(error.to_string()))?;
        Ok(Inventory {
            applications: applications.apps,
            streams: streams.streams,
            topics: topics.topics,
            journals: if with_journals { list.journals } else { Vec::new() },
            remainders: list.remainders,
            retained_tables: list.retained_tables,
            held_applications: list.held_applications,
            empty_tables: BTreeSet::new(),
            uncopied_keys: 0,
            upgrades: Vec::new(),
            has_conversion: false,
            is_fenced: false,
            contracts: super::contracts::Details::default(),
        })
    }

    /// Returns the applications that serve clients, each with its active version.
    pub(super) fn active(&self) -> impl Iterator<Item = (&ApplicationInfo, &VersionInfo)> {
        let applications = self.applications.iter().filter(|it| it.name != TRANSFORM);
        applications.filter_map(|application| {
            let mut versions = application.versions.iter();
            let active = versions.find(|version| Some(version.manifest.version) == application.in_force)?;
            Some((application, active))
        })
    }

    pub(super) fn active_version(&self, name: &str) -> Option<&VersionInfo> {
        let found = self.active().find(|(application, _)| application.name == name);
        found.map(|(_, active)| active)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migration::mock_cluster;

    /// Returns a cluster that responds to `stale_path` from an earlier index.
    async fn source(stale_path: &'static str) -> Admin {
        let respond = move |path: &str| {
            let index = if path == stale_path { 8 } else { 9 };
            format!(
                r#"{{"index":{index},"streams":[],"apps":[],"topics":[],"journals":[],"enabled":true,"history":0}}"#
            )
        };
        mock_cluster::serve(respond).await
    }

    #[tokio::test]
    async fn stale_remote_catalog_is_rejected() {
        assert!(Inventory::fetch(&source("none").await, false).await.is_ok());
        for path in ["/v1/apps", "/v1/topics", "/v1/journals"] {
            let source = source(path).await;
            let current = Inventory::fetch(&source, false).await;
            assert!(matches!(current, Err(Error::Unavailable(_))), "{path}");
            let fenced = Inventory::at_fence(&source, Index(9)).await;
            assert!(matches!(fenced, Err(Error::Unavailable(_))), "{path}");
        }
    }
}
