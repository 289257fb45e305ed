//! The throughput of writes while a node verifies its data without a pause.

use std::time::{Duration, Instant};

use client::{Admin, Options};

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, REST, WAIT_MAX, fill, ms, without_errors};
use crate::load::{self, Load, Work};
use crate::report::grouped;
use crate::systems::{Cluster, seachange};

const ROW_BYTES: usize = 800;
const POLL: Duration = Duration::from_millis(250);
const SCRUBS: &str = "seachange_scans_total{result=\"ok\"}";

/// The options of the scrub benchmark.
#[derive(Debug, clap::Args)]
pub struct Scrub {
    /// scrub: number of rows of 800 bytes
    #[arg(long, default_value_t = 1_250_000, value_parser = clap::value_parser!(u64).range(1..))]
    scrub_rows: u64,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let title = format!("Scrubs: {} rows", grouped(arguments.scrub.scrub_rows as f64));
    compare(arguments, &title, async |binary| {
        let programs = binary.programs(&arguments.application);
        on_cluster(arguments, &programs, 1, async |cluster| {
            measure(arguments, cluster).await
        })
        .await
    })
    .await
}

async fn measure(arguments: &Arguments, cluster: &Cluster) -> anyhow::Result<Figures> {
    let (rows, length) = (arguments.scrub.scrub_rows, arguments.length());
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let mut options = Options::new(cluster.addresses().to_vec());
    options.deadline = WAIT_MAX;
    let admin = Admin::new(environment::real::environment(), options)?;
    fill::all_documents(&connections, 1, rows, ROW_BYTES).await?;
    tokio::time::sleep(REST).await;
    let load = Load {
        work: Work::Write {
            bytes: ROW_BYTES,
            batch: 1,
        },
        ..arguments.load(rows)
    };
    let without = load::run(load, length, &connections, async || ()).await?;

    let mut verified = Ok(());
    let with_rows = load::run(load, Duration::ZERO, &connections, async || {
        let began = Instant::now();
        while verified.is_ok() && began.elapsed() < length {
            verified = admin.verify().await.map(drop);
        }
    })
    .await?;
    verified?;

    let scrubs = seachange::metric(&admin, SCRUBS).await?;
    admin.change_setting("scan-seconds", Some(1)).await?;
    let mut completed = Ok(0.0);
    let with_files = load::run(load, Duration::ZERO, &connections, async || {
        let began = Instant::now();
        while completed
            .as_ref()
            .is_ok_and(|count| *count < 1.0 || began.elapsed() < length)
            && began.elapsed() < WAIT_MAX
        {
            tokio::time::sleep(POLL).await;
            completed = seachange::metric(&admin, SCRUBS).await.map(|count| count - scrubs);
        }
    })
    .await?;
    let mut figures = Figures::default();
    for (name, measured) in [
        ("without a scrub", without),
        ("during `verify`", with_rows),
        ("during periodic scrubs", with_files),
    ] {
        without_errors(&measured)?;
        figures.add(format!("commands per second {name}"), measured.per_second);
        figures.add(format!("longest gap {name}, ms"), ms(measured.longest_gap));
    }
    figures.add("periodic scrubs completed", completed?);
    Ok(figures)
}
