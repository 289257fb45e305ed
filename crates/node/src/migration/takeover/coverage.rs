//! Checks that the migrations cover all data of the source cluster. Any other data would be left behind when the
//! clients move.

use client::{Admin, Error};
use machine::kafka::is_partition;
use machine::{AUDIT_STREAM, Catalog, ClusterId, TRANSFORM, Takeover, Version};

use super::manifests;
use crate::migration::remote;

/// Returns a message that explains why this cluster cannot take over, if it cannot. Fails if the source does not
/// respond.
pub(super) async fn missing(catalog: &Catalog, takeover: &Takeover, source: &Admin) -> Result<Option<String>, Error> {
    let (cluster, excluded) = (takeover.plan.cluster, &takeover.plan.excluded);
    let mut missing = Vec::new();
    // The list of streams is read linearizably, so its index shows whether the other lists are current.
    let streams = source.streams().await?;
    let current = streams.index;
    let apps = source.apps().await?;
    require_current(apps.index, current)?;
    if let Some(reason) = manifests::difference(catalog, takeover, &apps.apps) {
        return Ok(Some(reason));
    }
    for application in apps.apps {
        let name = &application.name;
        let Some(version) = application
            .in_force
            .filter(|_| name != TRANSFORM && !excluded.contains(name))
        else {
            continue;
        };
        // Each cluster numbers the versions of the built-in `documents` application independently.
        let own = catalog.active_version(name).map(|own| own.manifest.version);
        if name != DOCUMENTS && own.is_some_and(|own| own < Version(version)) {
            return Ok(Some(format!(
                "version {version} of {name} is active at the source, but this cluster has an earlier version \
                     that may not support all commands: upgrade it in this cluster first"
            )));
        }
        let tables = source.tables(name).await?;
        require_current(tables.index, current)?;
        for table in tables.tables {
            let full = format!("{name}.{}", table.name);
            if !excluded.contains(&full) && !is_followed(catalog, cluster, name, &table.name) {
                missing.push(full);
            }
        }
    }
    let (partitions, streams): (Vec<_>, Vec<_>) = streams
        .streams
        .into_iter()
        .partition(|stream| is_partition(&stream.name));
    // Request topics only if partitions exist, because the source may run a release without that API.
    if !partitions.is_empty()
        && let Some(name) = remaining_topic(source, excluded, current).await?
    {
        return Ok(Some(format!(
            "the source has the plain topic {name}, and migrations do not copy plain topics: copy it with Kafka \
                 clients, and pass --leave {name}"
        )));
    }
    let streams = streams.into_iter();
    // A stream that was never written to has nothing to lose.
    let streams = streams.filter(|stream| stream.end > 0 && !stream.name.ends_with(".changes"));
    // The audit stream records requests to one particular cluster, so it stays with the source.
    let streams = streams.filter(|stream| stream.name != AUDIT_STREAM);
    for stream in streams.map(|stream| stream.name) {
        let application = stream.split('.').next().unwrap_or_default().to_owned();
        let is_left = excluded.contains(&stream) || excluded.contains(&application);
        let mut migrations = catalog.migrations_from(cluster);
        if !is_left && !migrations.any(|(.., migration)| migration.plan.streams.contains(&stream)) {
            missing.push(stream);
        }
    }
    Ok((!missing.is_empty()).then(|| {
        format!(
            "no migration copies {} from the source, so the data would be left behind: migrate it (seachange \
                 migrate start --follow), or exclude it by name (--leave)",
            missing.join(", ")
        )
    }))
}

/// Reports a stale response like an unavailable source, so that the check is retried.
fn require_current(shown: u64, current: u64) -> Result<(), Error> {
    remote::require_current(shown, current).map_err(|error| Error::Unavailable(error.to_string()))
}

/// Returns the name of a plain topic that was not explicitly left behind.
async fn remaining_topic(source: &Admin, excluded: &[String], current: u64) -> Result<Option<String>, Error> {
    let list = source.topics().await?;
    require_current(list.index, current)?;
    let mut names = list.topics.into_iter().map(|topic| topic.name);
    Ok(names.find(|name| !excluded.contains(name)))
}

/// Name of the built-in application that stores collections.
pub(super) const DOCUMENTS: &str = "documents";

/// Returns whether a migration follows the given table of the source cluster.
fn is_followed(catalog: &Catalog, cluster: ClusterId, application: &str, table: &str) -> bool {
    catalog.migrations_from(cluster).any(|(.., migration)| {
        let plan = &migration.plan;
        plan.follow && plan.application == application && plan.tables.iter().any(|spec| spec.from == table)
    })
}

#[cfg(test)]
mod tests {
    use machine::{PlanTakeover, Serving};

    use super::*;
    use crate::migration::mock_cluster;

    /// Checks the coverage of a cluster that responds to `stale_path` from an earlier index.
    async fn check(stale_path: &'static str) -> Result<Option<String>, Error> {
        let source = mock_cluster::serve(move |path| {
            let index = if path == stale_path { 8 } else { 9 };
            let fields = match path {
                "/v1/streams" => r#""streams":[{"name":"0.orders","start":0,"end":0,"bytes":0,"segments":0}]"#,
                "/v1/apps" => r#""apps":[{"name":"documents","in_force":1,"versions":[],"history":[]}]"#,
                "/v1/topics" => r#""topics":[]"#,
                _ => r#""application":"documents","version":1,"tables":[]"#,
            };
            format!(r#"{{"index":{index},{fields}}}"#)
        });
        let takeover = Takeover {
            plan: PlanTakeover {
                from: Vec::new(),
                cluster: ClusterId(2),
                hold_ms: 1,
                excluded: Vec::new(),
            },
            fence: None,
            last: Default::default(),
            has_client_state: false,
            giving_up: None,
            decided: false,
            cleared: false,
            before: Serving::Here,
            predecessors: Default::default(),
        };
        missing(&Catalog::default(), &takeover, &source.await).await
    }

    #[tokio::test]
    async fn stale_remote_catalog_is_rejected() {
        assert_eq!(check("none").await.unwrap(), None);
        for path in ["/v1/apps", "/v1/apps/documents/tables", "/v1/topics"] {
            let checked = check(path).await;
            assert!(matches!(checked, Err(Error::Unavailable(_))), "{path}: {checked:?}");
        }
    }
}
