//! The third demo scenario. A cluster that runs resources 2 takes over from one that runs resources 1, reverts, and takes
//! over again. Meanwhile, clients set properties, upload files and write to a Kafka topic.

mod files;
pub(super) mod side;
mod topic;
mod writer;

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use client::wire::{MigrationPlan, TopicMigrationRequest};
use environment::Environment;
use futures::future::{join, try_join};

use super::local_cluster::LocalCluster;
use super::tables::report::Report;
use super::tables::{Plan, Scenario, import};
use super::{NODES, SETTLE, kill_leader, resources};
use crate::cli::connection::admin_at;
use crate::cli::output;
use crate::commands::apps::package::Package;
use crate::commands::migration::collections;
use side::Side;
use topic::Topic;
use writer::write_until;

/// The number of migrations in each direction: of the resources, the files and the topic.
const MIGRATIONS: usize = 3;

/// Runs the scenario. Returns the report and the two running clusters, with the serving cluster first.
///
/// # Errors
/// The scenario could not be completed. Failed checks are not errors, and are listed in the report.
pub async fn run(plan: Plan, environment: &Environment) -> anyhow::Result<(Report, Vec<LocalCluster>)> {
    let mut old = start(resources::resources_1()?, environment).await?;
    let mut new = start(resources::resources_2()?, environment).await?;
    let (addresses, count) = (old.cluster.addresses(), output::grouped(plan.resources.into()));
    output::progress(format!("importing {count} resources into the first cluster"));
    import(plan.resources, &addresses, environment).await?;
    let admin = admin_at(&addresses, environment)?;
    files::create_collection(&admin, environment).await?;
    let brokers = old.cluster.nodes().iter().filter_map(|node| node.kafka());
    let topic = Topic::create(&admin, brokers.map(str::to_owned).collect(), environment).await?;

    let mut scene = Scenario::start(plan, &addresses, environment)?;
    output::progress("uploading files, and writing to a Kafka topic");
    let stop = AtomicBool::new(false);
    let uploads = write_until(&stop, environment, |number| files::upload(&admin, number));
    let records = write_until(&stop, environment, |number| topic.produce(number));
    let steps = async {
        play(&mut scene, &plan, &mut old, &mut new, environment).await?;
        stop.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let ((), (mut uploads, mut records)) = try_join(steps, async { Ok(join(uploads, records).await) }).await?;

    let mut report = scene.conclude(&new.cluster).await?;
    output::progress("verifying every file and every record");
    files::verify(&new.admin, &mut uploads).await?;
    topic.verify(&mut records).await?;
    report.add_writes(uploads, records);
    Ok((report, vec![new.cluster, old.cluster]))
}

async fn start(package: Package, environment: &Environment) -> anyhow::Result<Side> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let version = package.manifest.version;
    output::progress(format!("starting {NODES} nodes that run resources {version}"));
    let flags = ["--kafka", "127.0.0.1:0"];
    let mut cluster = LocalCluster::start_with(&program, NODES, &flags, environment.clone()).await?;
    cluster.keep_kafka_ports();
    Side::new(cluster, package, environment).await
}

/// Starts the migrations, and waits until they follow live changes. Returns the number of rows written.
async fn copy(plan: &Plan, old: &Side, new: &Side, environment: &Environment) -> anyhow::Result<u64> {
    for application in ["resources", "documents"] {
        let mut request = MigrationPlan::new(old.cluster.addresses(), application).following();
        request.rows_per_second = plan.rows_per_second;
        collections::retry_after_change(&new.admin, environment, || new.admin.start_migration(&request)).await?;
    }
    let topics = TopicMigrationRequest::new(old.cluster.addresses()).following();
    new.admin.plan_topic_migration(&topics).await?;
    new.wait_until_following(MIGRATIONS).await
}

async fn play(
    scene: &mut Scenario<'_>,
    plan: &Plan,
    old: &mut Side,
    new: &mut Side,
    environment: &Environment,
) -> anyhow::Result<()> {
    let quiet = plan.length.div_f64(3.0);
    environment.sleep(quiet).await;
    scene.end_phase("steady state");

    output::progress("copying to the second cluster, which moves the properties into their own table");
    let started = environment.clock.now();
    let rows = copy(plan, old, new, environment).await?;
    scene.record_move(rows, environment.clock.now() - started);
    scene.end_phase("rows are copied to the new cluster");
    kill_leader(&mut new.cluster, environment).await?;
    scene.end_phase("its leader is killed during replication");

    output::progress("the second cluster takes over");
    new.take_over(old).await?;
    environment.sleep(SETTLE).await;
    scene.end_phase("the new cluster takes over with version 2");
    environment.sleep(quiet).await;
    scene.end_phase("writes are replicated back to the old cluster");
    kill_leader(&mut new.cluster, environment).await?;
    scene.end_phase("its leader is killed during reverse replication");

    output::progress("reverting to the first cluster");
    old.wait_until_following(MIGRATIONS).await?;
    new.revert().await?;
    environment.sleep(SETTLE).await;
    scene.end_phase("revert to the old cluster and version 1");
    kill_leader(&mut old.cluster, environment).await?;
    scene.end_phase("its leader is killed after the revert");

    output::progress("the second cluster takes over for the last time");
    new.wait_until_following(MIGRATIONS).await?;
    new.take_over(old).await?;
    environment.sleep(SETTLE).await;
    scene.end_phase("the new cluster takes over for the last time");
    environment.sleep(quiet).await;
    scene.end_phase("steady state");
    Ok(())
}
