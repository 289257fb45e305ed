//! Latency and throughput with a delay between the nodes. Clients reach every node without a delay.
//!
//! The benchmark runs itself again in a new network namespace, so it never changes the host's network.

mod topology;

use std::os::unix::fs::MetadataExt;
use std::process::Command;

use anyhow::{Context, bail, ensure};

use super::comparison::{Figures, compare};
use super::{Arguments, CONNECTIONS, FULL_LOAD, NODES, ms, writes};
use crate::load;
use crate::systems::{Cluster, seachange};
use topology::Topology;

/// The numbers of commands in flight. The largest is the most that the connections allow.
const IN_FLIGHT: [usize; 4] = [1, 64, FULL_LOAD, CONNECTIONS * client::limits::IN_FLIGHT_MAX];
/// The required programs, with their Debian packages.
const PROGRAMS: [(&str, &str); 4] = [
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
    ("ip", "iproute2"),
    ("wirefilter", "vde-wirefilter"),
];

/// The options of the network benchmark.
#[derive(Debug, clap::Args)]
pub struct Network {
    /// network: one-way delays between nodes in milliseconds; 0 shows the cost of the emulation
    #[arg(long, value_delimiter = ',', default_value = "0,1,10")]
    delays_ms: Vec<u32>,
    /// network: each delay varies uniformly by up to this many milliseconds in both directions
    #[arg(long, default_value_t = 0)]
    jitter_ms: u32,
    /// Set by the benchmark when it runs itself in a new network namespace
    #[arg(long, hide = true)]
    pub in_namespace: bool,
}

/// Fails with the missing prerequisite if this machine cannot run the benchmark.
pub fn check_prerequisites() -> anyhow::Result<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    for (program, package) in PROGRAMS {
        if !std::env::split_paths(&path).any(|directory| directory.join(program).is_file()) {
            bail!("the network benchmark needs {program}, which is not in PATH. Install the Debian package {package}.");
        }
    }
    let unshared = Command::new("unshare").args(["--net", "true"]).output()?;
    ensure!(
        unshared.status.success(),
        "the network benchmark cannot create a network namespace ({}). Run it as root.",
        String::from_utf8_lossy(&unshared.stderr).trim()
    );
    let tun = std::fs::File::options().read(true).write(true).open("/dev/net/tun");
    tun.context("the network benchmark cannot open /dev/net/tun. Run it as root, on a kernel with TAP devices.")?;
    Ok(())
}

/// Runs this program again with the same arguments, in a new network namespace.
pub fn run() -> anyhow::Result<()> {
    let mut unshare = Command::new("unshare");
    unshare.arg("--net").arg(std::env::current_exe()?);
    let status = unshare
        .args(std::env::args_os().skip(1))
        .arg("--in-namespace")
        .status()?;
    ensure!(status.success(), "the network benchmark failed with {status}");
    Ok(())
}

pub async fn run_in_namespace(arguments: &Arguments) -> anyhow::Result<()> {
    ensure!(
        namespace(std::process::id())? != namespace(std::os::unix::process::parent_id())?,
        "--in-namespace is internal, and would change this machine's network. Use --only network."
    );
    let jitter_ms = arguments.network.jitter_ms;
    for delay_ms in &arguments.network.delays_ms {
        let title = format!("Network: {delay_ms} ± {jitter_ms} ms each way between nodes");
        compare(arguments, &title, async |binary| {
            let topology = Topology::create(NODES, &format!("{delay_ms}+{jitter_ms}"), &arguments.place).await?;
            let programs = binary.programs(&arguments.application);
            let cluster = Cluster::of_seachange_at(&programs, &arguments.place, &topology.sites()).await?;
            measure(arguments, &cluster).await.with_context(|| cluster.log_ends())
        })
        .await?;
    }
    Ok(())
}

/// Returns the identity of a process's network namespace.
fn namespace(process: u32) -> anyhow::Result<u64> {
    let metadata = std::fs::metadata(format!("/proc/{process}/ns/net"));
    Ok(metadata
        .with_context(|| format!("cannot read the network namespace of process {process}"))?
        .ino())
}

async fn measure(arguments: &Arguments, cluster: &Cluster) -> anyhow::Result<Figures> {
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let term = seachange::term(cluster.addresses()).await?;
    let (mut figures, mut errors) = (Figures::default(), 0);
    for in_flight in IN_FLIGHT {
        let measured = load::run(writes(in_flight), arguments.length(), &connections, async || ()).await?;
        figures.add(
            format!("{in_flight} in flight, commands per second"),
            measured.per_second,
        );
        figures.add(format!("{in_flight} in flight, p50 ms"), ms(measured.quantile(0.5)));
        figures.add(format!("{in_flight} in flight, p99 ms"), ms(measured.quantile(0.99)));
        errors += measured.errors;
    }
    figures.add("failed commands", errors as f64);
    figures.add(
        "term changes",
        (seachange::term(cluster.addresses()).await? - term) as f64,
    );
    Ok(figures)
}
