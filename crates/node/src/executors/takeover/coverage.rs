//! Whether all that another cluster has comes here. What does not would be left behind with its clients.

use client::Admin;
use machine::kafka::is_partition;
use machine::{AUDIT_STREAM, Catalog, ClusterId, TRANSFORM, Takeover, Version};

/// Why this cluster cannot take over from that one, for people; that it gives no answer is an error.
pub(super) async fn missing(
    catalog: &Catalog,
    takeover: &Takeover,
    there: &Admin,
) -> Result<Option<String>, client::Error> {
    let (cluster, left_behind) = (takeover.plan.cluster, &takeover.plan.left_behind);
    let mut missing = Vec::new();
    for application in there.apps().await?.apps {
        let name = &application.name;
        let Some(version) = application
            .in_force
            .filter(|_| name != TRANSFORM && !left_behind.contains(name))
        else {
            continue;
        };
        // Those of collections are counted by each cluster for itself.
        let own = catalog.in_force(name).map(|own| own.manifest.version);
        if name != DOCUMENTS && own.is_some_and(|own| own < Version(version)) {
            return Ok(Some(format!(
                "version {version} of {name} answers there, and an earlier one here, which may not know all commands: upgrade it here first"
            )));
        }
        for table in there.tables(name).await?.tables {
            let full = format!("{name}.{}", table.name);
            if !left_behind.contains(&full) && !comes(catalog, cluster, name, &table.name) {
                missing.push(full);
            }
        }
    }
    let (partitions, streams): (Vec<_>, Vec<_>) = there
        .streams()
        .await?
        .streams
        .into_iter()
        .partition(|stream| is_partition(&stream.name));
    // A cluster without any may be of a release that cannot be asked for them.
    if !partitions.is_empty()
        && let Some(topic) = there
            .topics()
            .await?
            .topics
            .iter()
            .find(|topic| !left_behind.contains(&topic.name))
    {
        let name = &topic.name;
        return Ok(Some(format!(
            "it has the plain topic {name}, and no migration brings those: copy it with Kafka's clients, and say --leave {name}"
        )));
    }
    let streams = streams.into_iter();
    // One that nobody has written to has nothing that could be left behind.
    let streams = streams.filter(|stream| stream.end > 0 && !stream.name.ends_with(".changes"));
    // Who has asked a cluster for something is told there.
    let streams = streams.filter(|stream| stream.name != AUDIT_STREAM);
    for stream in streams.map(|stream| stream.name) {
        let application = stream.split('.').next().unwrap_or_default().to_owned();
        let is_left = left_behind.contains(&stream) || left_behind.contains(&application);
        let mut migrations = catalog.migrations_from(cluster);
        if !is_left && !migrations.any(|(.., migration)| migration.plan.streams.contains(&stream)) {
            missing.push(stream);
        }
    }
    Ok((!missing.is_empty()).then(|| {
        format!(
            "it has {}, which does not come here and would be left behind: have it come (seachange migrate start --follow), or give it up by \
             name (--leave)",
            missing.join(", ")
        )
    }))
}

/// The application that has the collections of documents.
const DOCUMENTS: &str = "documents";

/// Whether a table of that cluster is followed here.
fn comes(catalog: &Catalog, cluster: ClusterId, application: &str, table: &str) -> bool {
    catalog.migrations_from(cluster).any(|(.., migration)| {
        let plan = &migration.plan;
        plan.follow && plan.application == application && plan.tables.iter().any(|spec| spec.from == table)
    })
}
