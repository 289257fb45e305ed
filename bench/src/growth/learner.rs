//! The rate at which a new learner catches up from a snapshot, beside a plain copy of as many bytes as the rows have.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use client::wire::Status;
use client::{Admin, HttpRequest};

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, REST, WAIT_MAX, fill};
use crate::disk;
use crate::load::KEY_BYTES;
use crate::processes::{Process, until};
use crate::report::grouped;
use crate::systems::seachange::{self, Site};
use crate::systems::{Cluster, Programs};

/// The interval at which the learner's progress is read.
const POLL: Duration = Duration::from_millis(20);

/// The options of the learner benchmark.
#[derive(Debug, clap::Args)]
pub struct Learner {
    /// learner: number of rows in the state
    #[arg(long, default_value_t = 1_000_000)]
    learner_rows: u64,
    /// learner: size of a row in bytes
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(KEY_BYTES as i64..))]
    learner_row_bytes: u32,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let (rows, bytes) = (arguments.learner.learner_rows, arguments.learner.learner_row_bytes);
    let title = format!("Learner: {} rows of {bytes} bytes", grouped(rows as f64));
    compare(arguments, &title, async |binary| {
        let mut programs = binary.programs(&arguments.application);
        programs.serve_flags.extend(purge_flags(rows * u64::from(bytes) / 2));
        on_cluster(arguments, &programs, 1, async |cluster| {
            measure(&arguments.learner, &programs, cluster).await
        })
        .await
    })
    .await
}

async fn measure(options: &Learner, programs: &Programs, cluster: &mut Cluster) -> anyhow::Result<Figures> {
    let connections = cluster.connect(CONNECTIONS, true).await?;
    fill::all_documents(
        &connections,
        1,
        options.learner_rows,
        options.learner_row_bytes as usize,
    )
    .await?;
    tokio::time::sleep(REST).await;
    snapshot(cluster).await?;
    let mut figures = Figures::default();
    let caught_up = add(programs, cluster, &mut figures).await?.as_secs_f64();
    // The nodes' compactions would slow down the copy.
    cluster.nodes.iter_mut().for_each(Process::kill);
    tokio::time::sleep(REST).await;

    // The size of the rows is the same for every binary, whatever the format of its snapshots.
    let bytes = options.learner_rows * u64::from(options.learner_row_bytes);
    let (megabytes, copied) = (bytes as f64 / 1e6, disk::copy(bytes, cluster.place())?.as_secs_f64());
    figures.add("rows, MB", megabytes);
    figures.add("learner, MB per second", megabytes / caught_up);
    figures.add("plain copy with a sync, MB per second", megabytes / copied);
    figures.add("learner relative to the copy", copied / caught_up);
    Ok(figures)
}

/// Returns flags that make the leader purge its log, which a learner would otherwise replay.
pub fn purge_flags(interval_bytes: u64) -> Vec<String> {
    let flags = format!("--log-keep-entries 0 --replay-keep-bytes 0 --snapshot-log-bytes {interval_bytes}");
    flags.split(' ').map(str::to_owned).collect()
}

/// Requests a snapshot, and waits until it is complete.
pub async fn snapshot(cluster: &Cluster) -> anyhow::Result<()> {
    let patient = client::Options::new(cluster.addresses().to_vec()).deadline(WAIT_MAX);
    Admin::new(environment::real::environment(), patient)?
        .snapshot()
        .await?;
    Ok(())
}

/// Adds a learner to a cluster of one node, and returns the time until it has caught up.
pub async fn add(programs: &Programs, cluster: &mut Cluster, figures: &mut Figures) -> anyhow::Result<Duration> {
    let leader = seachange::admin(cluster.addresses())?;
    until("waiting for the leader to purge its log", async || {
        let first = seachange::metric(&leader, "seachange_log_first_index").await?;
        ensure!(first > 1.0, "the log is complete: use more rows");
        Ok(())
    })
    .await?;
    let status = leader.status().await?;
    let (learner, caught_up) = catch_up(programs, cluster, &status).await?;
    let installed = seachange::metric(&learner, "seachange_snapshot_index").await?;
    figures.add("entries replayed after the snapshot", status.applied as f64 - installed);
    figures.add(
        "from the learner's start until it has caught up, s",
        caught_up.as_secs_f64(),
    );
    Ok(caught_up)
}

/// Starts a learner, and waits until it has applied as much as the leader. Returns its client, and the time since its
/// process was started.
async fn catch_up(programs: &Programs, cluster: &mut Cluster, leader: &Status) -> anyhow::Result<(Admin, Duration)> {
    let member = leader.members.first().context("the cluster has no members")?;
    let site = Site::on_loopback(1)?.remove(0);
    let mut serve = site.serve(programs, cluster.place(), 1);
    serve.args(["--join", &member.peer_address, "--learner"]);
    let learner = seachange::admin_of_node(&site.http)?;
    let began = Instant::now();
    let process = Process::start(serve, &cluster.place().join("1.log"))?;
    cluster.nodes.push(process);
    let request = HttpRequest::get("/v1/status");
    loop {
        // The learner may not respond while it starts or installs the snapshot. Retries would add their backoff.
        let response = learner.http().send_once(&request).await;
        let status = response.and_then(|response| response.json::<Status>());
        if status.is_ok_and(|status| status.applied >= leader.applied) {
            return Ok((learner, began.elapsed()));
        }
        cluster.nodes.iter_mut().try_for_each(Process::check_running)?;
        ensure!(began.elapsed() < WAIT_MAX, "the learner has not caught up in time");
        tokio::time::sleep(POLL).await;
    }
}
