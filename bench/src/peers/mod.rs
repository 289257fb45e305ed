//! `cargo xtask peers`: compares Seachange with etcd, NATS JetStream and PostgreSQL.

mod requests;
mod summary;
mod versions;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;

use crate::binaries::{self, Binary, BinaryFlags, CURRENT};
use crate::load::{self, KEYS, Load, Work};
use crate::processes;
use crate::report::{Report, Row, Sample};
use crate::systems::{self, Cluster, Connection, Programs, System};
use crate::{chart, disk, usage};

/// The number of requests in flight in the failover benchmark.
const KILLED_IN_FLIGHT: usize = 64;
/// The duration of the failover benchmark.
const KILLED_LENGTH: Duration = Duration::from_secs(8);
/// The time into the failover benchmark at which the leader is killed.
const KILLED_AFTER: Duration = Duration::from_secs(2);
/// The number of consumers in the fetch benchmark.
const CONSUMERS: usize = 8;
/// The time for which a cluster is left idle before its memory use is measured.
const IDLE: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    binaries: BinaryFlags,
    /// Measure only writes of 256 bytes with 1, 64 and 1,024 in flight and of 4 KiB with 256, beside the baseline, etcd
    /// and synced NATS, and print the ratios
    #[arg(long, conflicts_with_all = ["in_flight", "bytes", "works"])]
    summary: bool,
    /// Measure only ledger transfers, over the client protocol and HTTP, beside the baseline and PostgreSQL
    #[arg(long, conflicts_with_all = ["summary", "http", "in_flight", "bytes", "works"])]
    ledger: bool,
    /// Measure only single writes over HTTP, beside the baseline and etcd's HTTP gateway
    #[arg(long, conflicts_with_all = ["summary", "in_flight", "works"])]
    http: bool,
    /// --ledger and --http: numbers of clients, each with one request in flight
    #[arg(long, value_delimiter = ',', default_value = "16,64,256")]
    clients: Vec<usize>,
    /// --ledger: number of accounts
    #[arg(long, default_value_t = KEYS, value_parser = clap::value_parser!(u64).range(2..))]
    accounts: u64,
    /// --ledger: number of accounts that the hot workload uses
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(2..))]
    hot_accounts: u64,
    /// Path of the PostgreSQL server binary, or its name on PATH
    #[arg(long, default_value = "postgres")]
    postgres: PathBuf,
    /// Release month of a peer's version, for its age in the report
    #[arg(long, value_name = "PROGRAM-VERSION=YYYY-MM")]
    released: Vec<versions::Release>,
    /// Package directory of the application that receives the writes
    #[arg(
        long,
        default_value = "apps/bench-1",
        default_value_if("ledger", "true", "apps/ledger-1")
    )]
    application: PathBuf,
    /// Path of the etcd binary
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
    /// Path of the NATS server binary
    #[arg(long, default_value = "nats-server")]
    nats: PathBuf,
    /// Directory for the servers' data, on the disk to be measured
    #[arg(long)]
    place: PathBuf,
    /// Directory for the results, peers.json and peers.svg, or ledger.json, or http.json
    #[arg(long)]
    out: PathBuf,
    /// Number of rounds; the report shows the medians
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of each measurement in seconds (default: 60 with --summary, --ledger or --http, and otherwise 4)
    #[arg(long)]
    seconds: Option<f64>,
    /// Numbers of requests in flight
    #[arg(long, value_delimiter = ',', default_value = "1,64,256,1024")]
    in_flight: Vec<usize>,
    /// Value sizes in bytes, including the key
    #[arg(long, value_delimiter = ',', default_value = "256,4096")]
    bytes: Vec<usize>,
    /// Number of values per batch
    #[arg(long, default_value_t = 100)]
    batch: usize,
    /// Number of connections over which the requests are spread
    #[arg(long, default_value_t = 4)]
    connections: usize,
    /// Systems to measure: seachange, seachange-tls, seachange-kafka, etcd, etcd-tls, nats-sync, nats (default: all);
    /// with --ledger or --http, seachange-http, etcd-http, postgres; seachange and seachange-http include the baseline
    #[arg(long, value_delimiter = ',')]
    systems: Vec<String>,
    /// Workloads to run: idle, write, batch, read, fetch, kill (default: all)
    #[arg(long, value_delimiter = ',')]
    works: Vec<String>,
    /// Processors to pin the servers to, in taskset's format (default: all)
    #[arg(long, default_value = "")]
    server_cores: String,
}

/// A system as it appears in the report. The baseline is [`System::Seachange`] with another name and binary.
struct Subject {
    name: String,
    system: System,
    programs: Programs,
}

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    std::fs::create_dir_all(&arguments.place)?;
    std::fs::create_dir_all(&arguments.out)?;
    let binaries = arguments.binaries.binaries()?;
    let mut report = setting(arguments);
    let subjects = arguments.subjects(&binaries, 1);
    anyhow::ensure!(!subjects.is_empty(), "--systems names no system of this comparison");
    for subject in &subjects {
        report
            .syncs
            .insert(subject.name.clone(), subject.system.syncs().to_owned());
        report
            .versions
            .insert(subject.name.clone(), versions::describe(subject, &arguments.released)?);
    }
    for round in 1..=arguments.rounds {
        eprintln!("round {round} of {}", arguments.rounds);
        let subjects = arguments.subjects(&binaries, round);
        if arguments.ledger || arguments.http {
            requests::measure(arguments, &subjects, &mut report).await?;
        } else if arguments.summary {
            summary::measure(arguments, &subjects, &mut report).await?;
        } else {
            limits(arguments, &mut report)?;
            for subject in &subjects {
                let measured = measure(arguments, subject, &mut report).await;
                measured.with_context(|| format!("measuring {}", subject.name))?;
            }
        }
        // Save after every round, so that an interrupted run still leaves results.
        std::fs::write(
            arguments.out.join(arguments.results_file()),
            serde_json::to_vec_pretty(&report)?,
        )?;
    }
    if !arguments.ledger && !arguments.http {
        chart::draw(&report, arguments.bytes[0], &arguments.out.join("peers.svg"))?;
    }
    println!("{}", report.table());
    for (system, syncs) in &report.syncs {
        println!("{system}: version {}; {syncs}", report.versions[system]);
    }
    for ours in [CURRENT, System::SeachangeHttp.name()] {
        if arguments.is_sustained() && report.versions.contains_key(ours) {
            print!("\n{}", summary::table(&report, ours, &subjects));
        }
    }
    Ok(())
}

impl Arguments {
    fn selected_systems(&self) -> impl Iterator<Item = System> {
        let offered: &[System] = if self.ledger {
            &requests::LEDGER_SYSTEMS
        } else if self.http {
            &requests::HTTP_SYSTEMS
        } else if self.summary && self.systems.is_empty() {
            &summary::SYSTEMS
        } else {
            &systems::ALL
        };
        let is_selected =
            |system: &System| self.systems.is_empty() || self.systems.iter().any(|name| name == system.name());
        offered.iter().copied().filter(is_selected)
    }

    /// Returns whether the run has few cases, each long enough to include compactions and snapshots.
    fn is_sustained(&self) -> bool {
        self.summary || self.ledger || self.http
    }

    fn results_file(&self) -> &'static str {
        if self.ledger {
            "ledger.json"
        } else if self.http {
            "http.json"
        } else {
            "peers.json"
        }
    }

    fn does(&self, work: &str) -> bool {
        self.works.is_empty() || self.works.iter().any(|name| name == work)
    }

    fn length(&self) -> Duration {
        Duration::from_secs_f64(self.seconds.unwrap_or(if self.is_sustained() { 60.0 } else { 4.0 }))
    }

    /// Returns the selected systems in the order of a round.
    fn subjects(&self, binaries: &[Binary], round: usize) -> Vec<Subject> {
        let subject = |name: &str, system, binary: &Binary| Subject {
            name: name.to_owned(),
            system,
            programs: Programs {
                etcd: self.etcd.clone(),
                nats: self.nats.clone(),
                postgres: self.postgres.clone(),
                server_cores: self.server_cores.clone(),
                ..binary.programs(&self.application)
            },
        };
        let mut subjects = Vec::new();
        for system in self.selected_systems() {
            if matches!(system, System::Seachange | System::SeachangeHttp) {
                let ordered = binaries::in_round(binaries, round).into_iter();
                subjects.extend(
                    ordered.map(|binary| subject(&system.name().replace(CURRENT, &binary.name), system, binary)),
                );
            } else {
                subjects.push(subject(system.name(), system, &binaries[0]));
            }
        }
        subjects
    }
}

fn setting(arguments: &Arguments) -> Report {
    let mut report = Report::default();
    let mut set = |what: &str, is: String| report.setting.insert(what.to_owned(), is);
    let cpu = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpu
        .lines()
        .find_map(|line| line.strip_prefix("model name"))
        .unwrap_or_default();
    set("processor", model.trim_start_matches([' ', '\t', ':']).to_owned());
    set(
        "cores",
        std::thread::available_parallelism().map_or(0, usize::from).to_string(),
    );
    set("rounds", arguments.rounds.to_string());
    set("seconds a figure", arguments.length().as_secs_f64().to_string());
    set("connections", arguments.connections.to_string());
    report
}

/// Measures the disk baseline for the same write sizes.
fn limits(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    if !arguments.does("write") {
        return Ok(());
    }
    for &bytes in &arguments.bytes {
        for &in_flight in &arguments.in_flight {
            let (per_second, p50) = disk::limit(&arguments.place, bytes, in_flight, arguments.length() / 4)?;
            let sample = Sample {
                per_second,
                p50_us: p50.as_micros() as f64,
                ..Sample::default()
            };
            report.add(row("write", bytes, in_flight, "disk alone"), sample);
        }
    }
    Ok(())
}

fn row(work: &str, bytes: usize, in_flight: usize, system: &str) -> Row {
    Row {
        work: work.to_owned(),
        bytes,
        in_flight,
        system: system.to_owned(),
    }
}

async fn measure(arguments: &Arguments, subject: &Subject, report: &mut Report) -> anyhow::Result<()> {
    let (name, system) = (subject.name.as_str(), subject.system);
    let mut cluster = system.start(&subject.programs, &arguments.place).await?;
    if arguments.does("idle") {
        report.add(row("idle", 0, 0, name), idle(&cluster).await);
    }
    let connections = cluster.connect(arguments.connections, true).await?;
    for load in loads(arguments, system) {
        measure_load(arguments, name, &cluster, &connections, load, report).await?;
    }
    drop(connections);
    if arguments.does("fetch") && system == System::SeachangeKafka {
        let (ours, bare) = systems::kafka_port::fetch(cluster.kafka_addresses(), CONSUMERS).await?;
        for (name, per_second) in [(name, ours), ("loopback alone", bare)] {
            report.add(
                row("fetch, MB", 0, CONSUMERS, name),
                Sample {
                    per_second,
                    ..Sample::default()
                },
            );
        }
    }
    // Failover with Kafka clients is tested by `cargo xtask kafka` instead.
    if arguments.does("kill") && system != System::SeachangeKafka {
        killed(arguments, name, &mut cluster, report).await?;
    }
    Ok(())
}

async fn measure_load(
    arguments: &Arguments,
    name: &str,
    cluster: &Cluster,
    connections: &[Connection],
    load: Load,
    report: &mut Report,
) -> anyhow::Result<()> {
    let row = match load.work {
        Work::Write { bytes, batch: 1 } => row("write", bytes, load.in_flight, name),
        Work::Write { bytes, batch } => row("batch", bytes, load.in_flight * batch, name),
        Work::Read => row("read", arguments.bytes[0], load.in_flight, name),
        Work::Transfer | Work::SetProperty | Work::Scan => anyhow::bail!("the peers cannot run {:?}", load.work),
    };
    record(arguments, row, cluster, connections, load, report).await
}

/// Runs a load, and adds its results and cost to the report.
async fn record(
    arguments: &Arguments,
    row: Row,
    cluster: &Cluster,
    connections: &[Connection],
    load: Load,
    report: &mut Report,
) -> anyhow::Result<()> {
    let (measured, cost) = usage::measure(cluster, load, connections, arguments.length()).await?;
    tell(&row.system, &row.work, row.bytes, row.in_flight, &measured);
    let sample = Sample {
        nodes_cpu_s_per_million: cost.servers_cpu_us,
        clients_cpu_s_per_million: cost.clients_cpu_us,
        written_bytes: cost.written_bytes,
        snapshots: cost.snapshots.unwrap_or(0.0),
        ..sample(&measured, cluster)
    };
    report.add(row, sample);
    Ok(())
}

fn loads(arguments: &Arguments, system: System) -> Vec<Load> {
    let mut loads = Vec::new();
    // Run batches before the large values, whose leftover data would affect the measurement.
    if arguments.does("batch")
        && matches!(
            system,
            System::Seachange | System::SeachangeTls | System::SeachangeKafka
        )
    {
        let work = Work::Write {
            bytes: arguments.bytes[0],
            batch: arguments.batch,
        };
        loads.push(Load {
            work,
            in_flight: 40,
            keys: KEYS,
        });
    }
    for &bytes in &arguments.bytes {
        for &in_flight in &arguments.in_flight {
            if arguments.does("write") {
                let work = Work::Write { bytes, batch: 1 };
                loads.push(Load {
                    work,
                    in_flight,
                    keys: KEYS,
                });
            }
        }
    }
    if arguments.does("read") && system.reads() {
        let work = Work::Read;
        loads.push(Load {
            work,
            in_flight: 256,
            keys: KEYS,
        });
    }
    loads
}

/// Kills the leader under load. The clients know all nodes, as they would in production.
async fn killed(arguments: &Arguments, name: &str, cluster: &mut Cluster, report: &mut Report) -> anyhow::Result<()> {
    let connections = cluster.connect(arguments.connections, false).await?;
    let leader = cluster.leader().await?;
    let bytes = arguments.bytes[0];
    let load = Load {
        work: Work::Write { bytes, batch: 1 },
        in_flight: KILLED_IN_FLIGHT,
        keys: KEYS,
    };
    let node = &mut cluster.nodes[leader];
    let measured = load::run(load, KILLED_LENGTH, &connections, async || {
        tokio::time::sleep(KILLED_AFTER).await;
        node.kill();
    })
    .await?;
    tell(name, "leader killed", bytes, KILLED_IN_FLIGHT, &measured);
    let sample = sample(&measured, cluster);
    report.add(row("leader killed", bytes, KILLED_IN_FLIGHT, name), sample);
    Ok(())
}

fn sample(measured: &load::Measured, cluster: &Cluster) -> Sample {
    let us = |part: f64| measured.quantile(part).as_micros() as f64;
    Sample {
        per_second: measured.per_second,
        p50_us: us(0.5),
        p99_us: us(0.99),
        p999_us: us(0.999),
        longest_gap_ms: measured.longest_gap.as_secs_f64() * 1e3,
        errors: measured.errors as f64,
        peak_memory_mib: mib(cluster.peak_memory()),
        ..Sample::default()
    }
}

/// Measures the memory use of an idle cluster.
async fn idle(cluster: &Cluster) -> Sample {
    tokio::time::sleep(IDLE).await;
    let most = cluster.nodes.iter().map(processes::Process::memory).max();
    Sample {
        peak_memory_mib: mib(most.unwrap_or(0)),
        ..Sample::default()
    }
}

fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

fn tell(system: &str, work: &str, bytes: usize, in_flight: usize, measured: &load::Measured) {
    let p50 = measured.quantile(0.5);
    eprintln!(
        "{system}: {work}, {bytes} bytes, {in_flight} in flight: {:.0} per second, p50 {p50:.2?}, errors {}{}",
        measured.per_second,
        measured.errors,
        measured
            .first_error
            .as_ref()
            .map_or_else(String::new, |error| format!(" ({error})"))
    );
}
