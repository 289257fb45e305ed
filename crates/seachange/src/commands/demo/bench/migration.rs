//! Benchmarks a migration between two local clusters: the rate of the initial copy, and the pause at each cutover.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use client::wire::MigrationPlan;
use environment::Environment;
use futures::future::join;
use serde::Serialize;

use crate::cli::output::{self, grouped};
use crate::commands::demo::SETTLE;
use crate::commands::demo::load::Load;
use crate::commands::demo::local_cluster::LocalCluster;
use crate::commands::demo::resources::resources_1;
use crate::commands::demo::side_by_side::side::Side;
use crate::commands::demo::tables::{import, send_sets};

/// The number of cutovers in each measurement. They alternate in direction.
const CUTOVERS: usize = 3;
/// The duration of the load before each cutover.
const STEADY: Duration = Duration::from_secs(2);

/// The parameters of a benchmark run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The table sizes to measure.
    pub rows: Vec<u32>,
    /// The number of clients, each with one command in flight.
    pub clients: usize,
    /// The number of nodes in each cluster.
    pub nodes: usize,
    /// Another binary, which is measured in the same way.
    pub baseline: Option<PathBuf>,
}

/// The results for one binary and one table size.
#[derive(Debug, Clone, Serialize)]
pub struct Measurement {
    /// The rate of the initial copy, without client load.
    pub rows_per_second: u64,
    /// The longest interval without an acknowledgement at each cutover, in milliseconds.
    pub cutover_gaps_ms: Vec<f64>,
    /// The longest such interval between the cutovers, in milliseconds.
    pub steady_gap_ms: f64,
    /// The number of commands that failed.
    pub errors: u64,
}

/// The results for one table size.
#[derive(Debug, Clone, Serialize)]
pub struct Comparison {
    /// The number of rows in the table.
    pub rows: u32,
    /// The results of this binary.
    pub current: Measurement,
    /// The results of the baseline binary.
    pub baseline: Option<Measurement>,
    /// This binary's copy rate, divided by the baseline's.
    pub copy_ratio: Option<f64>,
}

/// The results of a benchmark run.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// See [`Plan`].
    pub clients: usize,
    /// See [`Plan`].
    pub nodes: usize,
    /// The results for each table size.
    pub sizes: Vec<Comparison>,
}

impl Report {
    /// Formats the results as a text table.
    #[must_use]
    pub fn table(&self) -> String {
        let head = [
            "binary",
            "rows",
            "copied per second",
            "ratio",
            "longest gap at each cutover",
            "longest gap otherwise",
            "errors",
        ];
        let lines = self.sizes.iter().flat_map(|size| {
            let line = |binary: &str, measured: &Measurement, ratio: Option<f64>| {
                let gaps: Vec<String> = measured.cutover_gaps_ms.iter().map(|ms| format!("{ms:.0}")).collect();
                [
                    binary.to_owned(),
                    grouped(size.rows.into()),
                    grouped(measured.rows_per_second),
                    ratio.map(|ratio| format!("{ratio:.2}")).unwrap_or_default(),
                    format!("{} ms", gaps.join(", ")),
                    format!("{:.0} ms", measured.steady_gap_ms),
                    grouped(measured.errors),
                ]
            };
            let baseline = size.baseline.as_ref().map(|measured| line("baseline", measured, None));
            std::iter::once(line("current", &size.current, size.copy_ratio)).chain(baseline)
        });
        output::table(head, lines)
    }
}

/// Measures each table size, with this binary and then with the baseline.
///
/// # Errors
/// Fails if a cluster does not start, or if a migration or a cutover fails.
pub async fn run(plan: &Plan, environment: &Environment) -> anyhow::Result<Report> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let mut sizes = Vec::new();
    for &rows in &plan.rows {
        let current = measure(plan, &program, rows, environment).await?;
        let baseline = match &plan.baseline {
            Some(program) => Some(measure(plan, program, rows, environment).await?),
            None => None,
        };
        let ratio = |baseline: &Measurement| current.rows_per_second as f64 / baseline.rows_per_second.max(1) as f64;
        sizes.push(Comparison {
            rows,
            copy_ratio: baseline.as_ref().map(ratio),
            current,
            baseline,
        });
    }
    Ok(Report {
        clients: plan.clients,
        nodes: plan.nodes,
        sizes,
    })
}

async fn measure(plan: &Plan, program: &Path, rows: u32, environment: &Environment) -> anyhow::Result<Measurement> {
    output::progress(format!(
        "importing {} rows with {}",
        grouped(rows.into()),
        program.display()
    ));
    let start = || async {
        let cluster = LocalCluster::start(program, plan.nodes, environment.clone()).await?;
        Side::new(cluster, resources_1()?, environment).await
    };
    let (mut serving, mut following) = (start().await?, start().await?);
    let addresses = serving.cluster.addresses();
    import(rows, &addresses, environment).await?;

    output::progress("copying the rows");
    let request = MigrationPlan::new(addresses.clone(), "resources").following();
    let started = environment.clock.now();
    following.admin.start_migration(&request).await?;
    following.wait_until_following(1).await?;
    let rows_per_second = output::per_second(rows.into(), environment.clock.now() - started);

    output::progress(format!("switching {CUTOVERS} times under {} clients", plan.clients));
    let load = Load::start(plan.clients, &addresses, environment, |sender| send_sets(sender, rows))?;
    let first = load.mark();
    environment.sleep(SETTLE).await;
    let (mut steady, mut cutovers) = (Vec::new(), Vec::new());
    for _ in 0..CUTOVERS {
        let from = load.mark();
        environment.sleep(STEADY).await;
        following.wait_until_following(1).await?;
        let before = load.since(from);
        following.take_over(&serving).await?;
        environment.sleep(SETTLE).await;
        steady.push(before);
        cutovers.push(load.since(before.to));
        std::mem::swap(&mut serving, &mut following);
    }
    let whole = load.since(first);
    let sent = load.stop().await;
    join(serving.cluster.stop(), following.cluster.stop()).await;
    let gap_ms = |phase| sent.impact(phase).gap_ms;
    Ok(Measurement {
        rows_per_second,
        cutover_gaps_ms: cutovers.into_iter().map(gap_ms).collect(),
        steady_gap_ms: steady.into_iter().map(gap_ms).fold(0.0, f64::max),
        errors: sent.impact(whole).failed,
    })
}
