//! The systems under test. Each runs as three servers on loopback.

mod etcd;
mod http;
pub mod kafka_port;
mod nats;
pub mod postgres;
pub mod seachange;
mod tls;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use bytes::Bytes;

use self::seachange::Site;
use self::tls::Tls;
use crate::processes::Process;

/// The paths of the programs under test.
#[derive(Debug, Clone, Default)]
pub struct Programs {
    pub seachange: PathBuf,
    /// Additional flags of `seachange serve`.
    pub serve_flags: Vec<String>,
    /// The package directory of the benchmark application.
    pub application: PathBuf,
    pub etcd: PathBuf,
    pub nats: PathBuf,
    pub postgres: PathBuf,
    /// The processors to pin the servers to, in the format of `taskset --cpu-list`. An empty string means all
    /// processors.
    pub server_cores: String,
}

/// A system in one configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum System {
    Seachange,
    /// Seachange with mutual TLS and authorization.
    SeachangeTls,
    /// Seachange with a plain topic, accessed through the Kafka protocol.
    SeachangeKafka,
    Etcd,
    /// etcd with mutual TLS.
    EtcdTls,
    /// JetStream, configured to sync before it acknowledges.
    NatsSync,
    /// JetStream with its default settings, which sync every two minutes.
    Nats,
    /// Seachange with one HTTP request per command.
    SeachangeHttp,
    /// etcd through its JSON gateway.
    EtcdHttp,
    /// PostgreSQL with a synchronous quorum of standbys. It only runs the ledger.
    Postgres,
}

/// The systems of the default comparison, Seachange first.
pub const ALL: [System; 7] = [
    System::Seachange,
    System::SeachangeTls,
    System::SeachangeKafka,
    System::Etcd,
    System::EtcdTls,
    System::NatsSync,
    System::Nats,
];

/// The number of servers per system.
const NODES: usize = 3;

/// A running cluster. Dropping it kills its servers.
pub struct Cluster {
    pub nodes: Vec<Process>,
    system: System,
    address: Address,
    tls: Option<Tls>,
    // Declared last, so that the servers are killed before the directory is deleted.
    directory: tempfile::TempDir,
}

/// The client addresses of a cluster.
enum Address {
    /// The HTTP addresses and the Kafka addresses of the nodes.
    Seachange(Vec<String>, Vec<String>),
    /// URLs of the nodes.
    Etcd(Vec<String>),
    /// URLs of the servers.
    Nats(Vec<String>),
    /// The connection string of the primary.
    Postgres(String),
}

/// A connection. Clones share it.
#[derive(Clone)]
pub enum Connection {
    Seachange(seachange::Connection),
    Kafka(kafka_port::Connection),
    Etcd(etcd_client::KvClient),
    Nats(async_nats::jetstream::Context),
    Http(http::Connection),
    Postgres(postgres::Connection),
}

impl System {
    pub fn name(self) -> &'static str {
        match self {
            System::Seachange => "seachange",
            System::SeachangeTls => "seachange-tls",
            System::SeachangeKafka => "seachange-kafka",
            System::Etcd => "etcd",
            System::EtcdTls => "etcd-tls",
            System::NatsSync => "nats-sync",
            System::Nats => "nats",
            System::SeachangeHttp => "seachange-http",
            System::EtcdHttp => "etcd-http",
            System::Postgres => "postgres",
        }
    }

    /// Describes the durability that an acknowledgement guarantees.
    pub fn syncs(self) -> &'static str {
        match self {
            System::Seachange | System::SeachangeTls | System::SeachangeHttp => {
                "fdatasync on a majority, applied by a WASM application"
            }
            System::Etcd | System::EtcdTls | System::EtcdHttp => "fdatasync on a majority, applied",
            System::SeachangeKafka => "fdatasync on a majority, appended to a topic",
            System::NatsSync => "fsync on a majority (sync_interval: always)",
            System::Nats => "in the page cache of a majority: synced every two minutes only",
            System::Postgres => "fdatasync on the primary and on one of two standbys, applied on the primary",
        }
    }

    /// Returns whether the system supports linearizable reads by key.
    pub fn reads(self) -> bool {
        matches!(
            self,
            System::Seachange | System::SeachangeTls | System::Etcd | System::EtcdTls
        )
    }

    /// Starts three servers on empty directories under `place`.
    pub async fn start(self, programs: &Programs, place: &Path) -> anyhow::Result<Cluster> {
        self.start_at(programs, place, &Site::on_loopback(NODES)?).await
    }

    /// Like [`System::start`], with given addresses for Seachange and etcd.
    pub async fn start_at(self, programs: &Programs, place: &Path, sites: &[Site]) -> anyhow::Result<Cluster> {
        let start = async |place: &Path, nodes: &mut Vec<Process>, tls: Option<&Tls>| match self {
            System::Seachange | System::SeachangeTls | System::SeachangeKafka | System::SeachangeHttp => {
                seachange::start(programs, place, nodes, sites, tls).await
            }
            System::Etcd | System::EtcdTls | System::EtcdHttp => etcd::start(programs, place, nodes, sites, tls).await,
            System::NatsSync => nats::start(programs, place, nodes, true).await,
            System::Nats => nats::start(programs, place, nodes, false).await,
            System::Postgres => postgres::start(programs, place, nodes).await,
        };
        Cluster::start(self, place, start).await
    }
}

impl Cluster {
    /// Starts `count` Seachange nodes with empty data directories under `place`.
    pub async fn of_seachange(programs: &Programs, place: &Path, count: usize) -> anyhow::Result<Cluster> {
        Cluster::of_seachange_at(programs, place, &Site::on_loopback(count)?).await
    }

    /// Starts one Seachange node at each site, with empty data directories under `place`.
    pub async fn of_seachange_at(programs: &Programs, place: &Path, sites: &[Site]) -> anyhow::Result<Cluster> {
        let start = async |place: &Path, nodes: &mut Vec<Process>, tls: Option<&Tls>| {
            seachange::start(programs, place, nodes, sites, tls).await
        };
        Cluster::start(System::Seachange, place, start).await
    }

    async fn start(
        system: System,
        place: &Path,
        start: impl AsyncFnOnce(&Path, &mut Vec<Process>, Option<&Tls>) -> anyhow::Result<Address>,
    ) -> anyhow::Result<Cluster> {
        let directory = tempfile::Builder::new().prefix(system.name()).tempdir_in(place)?;
        let mut nodes = Vec::new();
        let is_secured = matches!(system, System::SeachangeTls | System::EtcdTls);
        let tls = is_secured.then(|| Tls::make(directory.path())).transpose()?;
        let address = start(directory.path(), &mut nodes, tls.as_ref()).await;
        let address = address.with_context(|| log_ends(&nodes))?;
        Ok(Cluster {
            nodes,
            system,
            address,
            tls,
            directory,
        })
    }

    /// Returns the addresses or URLs of the nodes.
    pub fn addresses(&self) -> &[String] {
        match &self.address {
            Address::Seachange(all, _) | Address::Etcd(all) | Address::Nats(all) => all,
            Address::Postgres(primary) => std::slice::from_ref(primary),
        }
    }

    /// Returns the Kafka addresses of the nodes.
    pub fn kafka_addresses(&self) -> &[String] {
        match &self.address {
            Address::Seachange(_, ports) => ports,
            Address::Etcd(_) | Address::Nats(_) | Address::Postgres(_) => &[],
        }
    }

    /// Returns the directory that contains the nodes' data directories, which are named by node number.
    pub fn place(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the total CPU time of all nodes, in seconds.
    pub fn processor_seconds(&self) -> f64 {
        self.nodes.iter().map(Process::processor_seconds).sum()
    }

    /// Returns the highest peak memory of any node, in bytes. It is 0 for PostgreSQL, whose processes share memory.
    pub fn peak_memory(&self) -> u64 {
        if self.system == System::Postgres {
            return 0;
        }
        self.nodes.iter().map(Process::peak_memory).max().unwrap_or(0)
    }

    /// Returns the tails of all nodes' output.
    pub fn log_ends(&self) -> String {
        log_ends(&self.nodes)
    }

    /// Opens `count` connections. If `leader_alone` is set, a client that does not discover the leader connects
    /// directly to it. Otherwise, it is given all nodes.
    pub async fn connect(&self, count: usize, leader_alone: bool) -> anyhow::Result<Vec<Connection>> {
        if matches!(self.system, System::SeachangeHttp | System::EtcdHttp) {
            return self.connect_http(count).await;
        }
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(match &self.address {
                Address::Seachange(_, ports) if self.system == System::SeachangeKafka => {
                    Connection::Kafka(kafka_port::Connection::to(&ports[self.leader().await?]).await?)
                }
                Address::Seachange(all, _) => Connection::Seachange(seachange::connect_in(self.environment()?, all)?),
                Address::Etcd(all) => Connection::Etcd(etcd::connect(all, self.tls.as_ref(), leader_alone).await?),
                Address::Nats(all) => Connection::Nats(nats::connect(all, leader_alone).await?),
                Address::Postgres(primary) => Connection::Postgres(postgres::Connection::to(primary).await?),
            });
        }
        Ok(connections)
    }

    /// Opens `count` HTTP connections to the leader.
    pub async fn connect_http(&self, count: usize) -> anyhow::Result<Vec<Connection>> {
        let api = match self.address {
            Address::Seachange(..) => http::Api::Seachange,
            Address::Etcd(_) => http::Api::Etcd,
            Address::Nats(_) | Address::Postgres(_) => anyhow::bail!("this system has no HTTP API"),
        };
        let leader = &self.addresses()[self.leader().await?];
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(Connection::Http(http::Connection::to(leader, api).await?));
        }
        Ok(connections)
    }

    /// Returns the number of snapshots that the first node has completed, if it is Seachange without access control.
    pub async fn snapshots(&self) -> anyhow::Result<Option<f64>> {
        let (Address::Seachange(all, _), None) = (&self.address, &self.tls) else {
            return Ok(None);
        };
        let admin = seachange::admin_of_node(&all[0])?;
        Ok(Some(seachange::metric(&admin, "seachange_snapshots_made_total").await?))
    }

    fn environment(&self) -> anyhow::Result<environment::Environment> {
        self.tls
            .as_ref()
            .map_or_else(|| Ok(environment::real::environment()), Tls::environment)
    }

    /// Returns the number of the current leader.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        match &self.address {
            Address::Seachange(all, _) => seachange::leader(self.environment()?, all).await,
            Address::Etcd(all) => etcd::leader(all, self.tls.as_ref()).await,
            Address::Nats(all) => nats::leader(all).await,
            Address::Postgres(_) => Ok(0),
        }
    }
}

// Large futures are boxed. A request's future is as large as its largest variant, and is moved for every request of
// every system.
impl Connection {
    /// Returns the Seachange client, for workloads that the other systems do not have.
    pub fn seachange(&self) -> anyhow::Result<&seachange::Connection> {
        match self {
            Connection::Seachange(connection) => Ok(connection),
            Connection::Kafka(_)
            | Connection::Etcd(_)
            | Connection::Nats(_)
            | Connection::Http(_)
            | Connection::Postgres(_) => {
                anyhow::bail!("this workload needs Seachange's client protocol")
            }
        }
    }

    /// Writes a value and waits until it is acknowledged.
    pub async fn write(&mut self, key: &str, value: Bytes) -> anyhow::Result<()> {
        match self {
            Connection::Seachange(connection) => connection.write(key, &value).await,
            Connection::Etcd(client) => {
                Box::pin(client.put(key, value.to_vec(), None)).await?;
                Ok(())
            }
            Connection::Kafka(connection) => Box::pin(connection.write(&[key.to_owned()], value)).await,
            Connection::Nats(context) => Box::pin(nats::write(context, key, &value)).await,
            Connection::Http(connection) => Box::pin(connection.write(key, &value)).await,
            Connection::Postgres(_) => anyhow::bail!("PostgreSQL is only measured with the ledger"),
        }
    }

    /// Transfers one cent between two accounts of the ledger.
    pub async fn transfer(&self, from: &str, to: &str) -> anyhow::Result<()> {
        match self {
            Connection::Seachange(connection) => Box::pin(connection.transfer(from, to)).await,
            Connection::Http(connection) => Box::pin(connection.transfer(from, to)).await,
            Connection::Postgres(connection) => Box::pin(connection.transfer(from, to)).await,
            Connection::Kafka(_) | Connection::Etcd(_) | Connection::Nats(_) => {
                anyhow::bail!("this system has no ledger")
            }
        }
    }

    /// Writes the value under each key as a separate command, and waits until all are acknowledged.
    pub async fn write_all(&self, keys: &[String], value: Bytes) -> anyhow::Result<()> {
        match self {
            Connection::Seachange(connection) => Box::pin(connection.write_all(keys, &value)).await,
            Connection::Kafka(connection) => Box::pin(connection.write(keys, value)).await,
            Connection::Etcd(_) | Connection::Nats(_) | Connection::Http(_) | Connection::Postgres(_) => {
                anyhow::bail!("only Seachange is measured in batches")
            }
        }
    }

    /// Performs a linearizable read of one key.
    pub async fn read(&mut self, key: &str) -> anyhow::Result<()> {
        match self {
            Connection::Seachange(connection) => Box::pin(connection.read(key)).await,
            Connection::Etcd(client) => {
                Box::pin(client.get(key, None)).await?;
                Ok(())
            }
            Connection::Kafka(_) | Connection::Nats(_) | Connection::Http(_) | Connection::Postgres(_) => {
                anyhow::bail!("this system does not support reads by key")
            }
        }
    }
}

fn log_ends(nodes: &[Process]) -> String {
    nodes.iter().map(Process::log_end).collect()
}

/// Returns a command for `program`, pinned to the servers' processors.
fn command(programs: &Programs, program: &Path) -> Command {
    if programs.server_cores.is_empty() {
        return Command::new(program);
    }
    let mut command = Command::new("taskset");
    command.args(["--cpu-list", &programs.server_cores]).arg(program);
    command
}
