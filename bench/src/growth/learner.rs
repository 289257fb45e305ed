//! The rate at which a new learner catches up from a snapshot, beside a plain copy of the same file.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use client::wire::Status;
use client::{Admin, HttpRequest};

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, REST, fill};
use crate::disk;
use crate::load::KEY_BYTES;
use crate::processes::{Process, until};
use crate::report::grouped;
use crate::systems::seachange::{self, Site};
use crate::systems::{Cluster, Programs};

/// The time that a snapshot or the catch-up may take.
const WAIT_MAX: Duration = Duration::from_secs(900);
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
        // The leader must purge the start of its log, or the learner would replay it instead of fetching a snapshot.
        let interval = rows * u64::from(bytes) / 2;
        let purge = format!("--log-keep-entries 0 --replay-keep-bytes 0 --snapshot-log-bytes {interval}");
        programs.serve_flags.extend(purge.split(' ').map(str::to_owned));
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
    let patient = client::Options::new(cluster.addresses().to_vec()).deadline(WAIT_MAX);
    let leader = Admin::new(environment::real::environment(), patient)?;
    let (_, snapshot) = leader.snapshot().await?;
    until("waiting for the leader to purge its log", async || {
        let first = seachange::metric(&leader, "seachange_log_first_index").await?;
        ensure!(first > 1.0, "the log is complete: increase --learner-rows");
        Ok(())
    })
    .await?;
    let status = leader.status().await?;
    let (learner, caught_up) = catch_up(programs, cluster, &status).await?;
    let installed = seachange::metric(&learner, "seachange_snapshot_index").await?;
    // The learner's compactions would slow down the copy.
    cluster.nodes[1].kill();
    tokio::time::sleep(REST).await;

    let name = format!("0/snapshots/{:020}.snapshot", snapshot.index);
    let file = cluster.place().join(name);
    let (bytes, copied) = disk::copy(&file, cluster.place()).context("cannot copy the leader's snapshot")?;
    let megabytes = bytes as f64 / 1e6;
    let mut figures = Figures::default();
    figures.add("snapshot, MB", megabytes);
    figures.add("entries replayed after the snapshot", status.applied as f64 - installed);
    figures.add(
        "from the learner's start until it has caught up, s",
        caught_up.as_secs_f64(),
    );
    figures.add("learner, MB per second", megabytes / caught_up.as_secs_f64());
    figures.add(
        "plain copy with a sync, MB per second",
        megabytes / copied.as_secs_f64(),
    );
    figures.add(
        "learner relative to the copy",
        copied.as_secs_f64() / caught_up.as_secs_f64(),
    );
    Ok(figures)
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
        ensure!(began.elapsed() < WAIT_MAX, "the learner has not caught up in time");
        tokio::time::sleep(POLL).await;
    }
}
