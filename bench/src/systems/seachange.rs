use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::{BufMut, Bytes, BytesMut};
use client::wire::{CommandOutcome, Consistency};
use client::{Admin, Client, Command, Options};
use environment::Environment;

use super::{Address, Programs, Tls, command};
use crate::load::{KEY_BYTES, key};
use crate::processes::{Process, free_ports, until};

/// The name of the application in apps/bench-1.
const APPLICATION: &str = "bench";

/// A client with its own session.
#[derive(Clone)]
pub struct Connection {
    client: Client,
    /// The application that receives the writes.
    application: Arc<str>,
}

/// The addresses of a node, and the network that has them.
pub struct Site {
    pub http: String,
    pub peer: String,
    /// The address at which other nodes reach `peer`, if it differs.
    pub advertised_peer: Option<String>,
    pub kafka: Option<String>,
    /// The process in whose network namespace the node runs, if not in the benchmark's.
    pub namespace_of: Option<u32>,
}

impl Site {
    /// Returns `count` sites with free ports on loopback.
    pub fn on_loopback(count: usize) -> anyhow::Result<Vec<Site>> {
        let address = |port: u16| format!("127.0.0.1:{port}");
        let site = |ports: &[u16]| Site {
            http: address(ports[0]),
            peer: address(ports[1]),
            advertised_peer: None,
            kafka: Some(address(ports[2])),
            namespace_of: None,
        };
        Ok(free_ports(3 * count)?.chunks(3).map(site).collect())
    }

    /// Returns the command that runs node `number` at this site, with its data under `place`.
    pub fn serve(&self, programs: &Programs, place: &Path, number: usize) -> std::process::Command {
        let mut serve = match self.namespace_of {
            Some(process) => {
                let mut enter = command(programs, Path::new("nsenter"));
                enter.args(["--target", &process.to_string(), "--net"]);
                enter.arg(&programs.seachange).args(["serve", "--insecure-network"]);
                enter
            }
            None => {
                let mut serve = command(programs, &programs.seachange);
                serve.arg("serve");
                serve
            }
        };
        serve.args([
            "--name",
            &format!("node-{number}"),
            "--http",
            &self.http,
            "--peer",
            &self.peer,
        ]);
        if let Some(advertised) = &self.advertised_peer {
            serve.args(["--advertise-peer", advertised]);
        }
        if let Some(kafka) = &self.kafka {
            serve.args(["--kafka", kafka]);
        }
        serve.arg("--data").arg(place.join(number.to_string()));
        serve.args(&programs.serve_flags);
        serve
    }
}

/// Starts a node at each site, installs the application, and returns the nodes' addresses.
pub(super) async fn start(
    programs: &Programs,
    place: &Path,
    nodes: &mut Vec<Process>,
    sites: &[Site],
    tls: Option<&Tls>,
) -> anyhow::Result<Address> {
    for (number, site) in sites.iter().enumerate() {
        let mut serve = site.serve(programs, place, number);
        if number > 0 {
            serve.args(["--join", &sites[0].peer]);
        }
        if let Some(tls) = tls {
            serve.arg("--ca").arg(tls.file("ca.crt"));
            serve.arg("--certificate").arg(tls.file("node.crt"));
        }
        nodes.push(Process::start(serve, &place.join(format!("{number}.log")))?);
        let admin = admin_of_node(&site.http)?;
        until("waiting for a Seachange node", async || Ok(admin.ready().await?)).await?;
    }
    let all: Vec<String> = sites.iter().map(|site| site.http.clone()).collect();
    let admin = admin(&all)?;
    until("waiting for all nodes to become voters", async || {
        let voters = admin
            .status()
            .await?
            .members
            .iter()
            .filter(|member| member.voter)
            .count();
        if voters < sites.len() {
            bail!("only {voters} nodes are voters");
        }
        Ok(())
    })
    .await?;
    install(programs, &programs.application, &all[0])?;
    if tls.is_some() {
        require_credentials(programs, place, &all[0])?;
    }
    Ok(Address::Seachange(
        all,
        sites.iter().filter_map(|site| site.kafka.clone()).collect(),
    ))
}

fn require_credentials(programs: &Programs, place: &Path, address: &str) -> anyhow::Result<()> {
    for step in [
        "access begin --data 0 --write admin.token",
        "role give client client --token-file admin.token",
        "access require --token-file admin.token",
    ] {
        let mut run = command(programs, &programs.seachange.canonicalize()?);
        let ran = run
            .current_dir(place)
            .args(step.split(' '))
            .args(["--at", address])
            .output()?;
        if !ran.status.success() {
            bail!("seachange {step}: {}", String::from_utf8_lossy(&ran.stderr));
        }
    }
    Ok(())
}

/// Installs a package through the node at `address`.
pub fn install(programs: &Programs, package: &Path, address: &str) -> anyhow::Result<()> {
    let mut install = command(programs, &programs.seachange);
    install.args(["app", "install"]).arg(package).args(["--at", address]);
    let installed = install.output().context("seachange app install")?;
    if !installed.status.success() {
        bail!("seachange app install: {}", String::from_utf8_lossy(&installed.stderr));
    }
    Ok(())
}

/// Opens a connection that can use any of the nodes.
pub fn connect(addresses: &[String]) -> anyhow::Result<Connection> {
    connect_in(environment::real::environment(), addresses)
}

pub(super) fn connect_in(environment: Environment, addresses: &[String]) -> anyhow::Result<Connection> {
    let options = Options::new(addresses.to_vec()).deadline(Duration::from_secs(60));
    Ok(Connection {
        client: Client::connect(environment, options)?,
        application: APPLICATION.into(),
    })
}

/// Returns a client of the HTTP API that can use any of the nodes.
pub fn admin(addresses: &[String]) -> anyhow::Result<Admin> {
    Ok(Admin::new(
        environment::real::environment(),
        Options::new(addresses.to_vec()),
    )?)
}

/// Returns a client of the HTTP API that never turns to another node.
pub fn admin_of_node(address: &str) -> anyhow::Result<Admin> {
    Ok(admin(&[address.to_owned()])?.at(address)?)
}

/// Returns the highest Raft term of any node.
pub async fn term(addresses: &[String]) -> anyhow::Result<u64> {
    let mut term = 0;
    for address in addresses {
        term = term.max(admin_of_node(address)?.status().await?.term);
    }
    Ok(term)
}

/// Returns the value of a metric that has no labels.
pub async fn metric(admin: &Admin, name: &str) -> anyhow::Result<f64> {
    let page = admin.metrics().await?;
    let value = page
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
        .with_context(|| format!("/metrics does not contain {name}"))?;
    value.trim().parse().with_context(|| format!("{name} {value:?}"))
}

pub async fn leader(environment: Environment, addresses: &[String]) -> anyhow::Result<usize> {
    let admin = Admin::new(environment, Options::new(addresses.to_vec()))?;
    for (number, address) in addresses.iter().enumerate() {
        let status = admin.at(address.clone())?.status().await?;
        if status.leader == Some(status.node) {
            return Ok(number);
        }
    }
    bail!("the Seachange cluster has no leader")
}

impl Connection {
    /// Returns a connection with the same session that writes to another application. That application must have the
    /// same commands and tables.
    pub fn to(&self, application: &str) -> Connection {
        Connection {
            client: self.client.clone(),
            application: application.into(),
        }
    }

    pub async fn write(&self, key: &str, value: &[u8]) -> anyhow::Result<()> {
        self.client
            .submit(&self.application, "put", 1, payload(key, value))
            .await?;
        Ok(())
    }

    /// Submits one command per key in a single call.
    pub async fn write_all(&self, keys: &[String], value: &[u8]) -> anyhow::Result<()> {
        let commands = keys.iter().map(|key| Command {
            name: "put".into(),
            version: 1,
            payload: payload(key, value),
        });
        for result in self.client.submit_all(&self.application, commands.collect()).await {
            result?;
        }
        Ok(())
    }

    /// Increments a counter in apps/counter-wat.
    pub async fn count(&self, key: &str) -> anyhow::Result<()> {
        self.client.submit("counter", "count", 1, format!("\"{key}\"")).await?;
        Ok(())
    }

    /// Sends a command to apps/queue-wat. `add` appends a row, and `turn` also removes the first row.
    pub async fn queue(&self, command: &'static str, number: u64) -> anyhow::Result<()> {
        self.client
            .submit("queue", command, 1, format!("\"{number:016}\""))
            .await?;
        Ok(())
    }

    /// Opens an account in apps/ledger-1, with a balance that no benchmark exhausts.
    pub async fn open_account(&self, id: &str) -> anyhow::Result<()> {
        let payload = format!(r#"{{"id":"{id}","owner":"Owner of {id}","balance":1000000000}}"#);
        self.apply("ledger", "open", payload).await
    }

    /// Transfers one cent in apps/ledger-1.
    pub async fn transfer(&self, from: &str, to: &str) -> anyhow::Result<()> {
        let payload = format!(r#"{{"from":"{from}","to":"{to}","amount":1}}"#);
        self.apply("ledger", "transfer", payload).await
    }

    /// Imports the rows with these numbers into apps/resources-1, in one command.
    pub async fn import_resources(&self, numbers: Range<u64>) -> anyhow::Result<()> {
        let resource = |number: u64| {
            let properties = serde_json::json!({"size": "small", "zone": format!("zone-{}", number % 1000)});
            serde_json::json!({"id": key(number), "kind": "server", "properties": properties})
        };
        let resources: serde_json::Value = numbers.map(resource).collect();
        self.apply("resources", "import", resources.to_string()).await
    }

    /// Sets a property of a row of apps/resources-1.
    pub async fn set_property(&self, id: &str) -> anyhow::Result<()> {
        let payload = format!(r#"{{"id":"{id}","name":"size","value":"large"}}"#);
        self.apply("resources", "set", payload).await
    }

    /// Submits a command. A refusal is an error, because it costs less than the work that is to be measured.
    pub async fn apply(&self, application: &str, command: &str, payload: String) -> anyhow::Result<()> {
        let reply = self.client.submit(application, command, 1, payload).await?;
        if reply.outcome != CommandOutcome::Applied {
            bail!(
                "{application} refused {command}: {}",
                String::from_utf8_lossy(&reply.reply)
            );
        }
        Ok(())
    }

    pub async fn read(&self, key: &str) -> anyhow::Result<()> {
        self.client
            .get(&self.application, "values", key, Consistency::Linearizable)
            .await?;
        Ok(())
    }
}

/// Encodes the command's payload: the key followed by the value.
fn payload(key: &str, value: &[u8]) -> Bytes {
    let mut payload = BytesMut::with_capacity(KEY_BYTES + value.len());
    payload.put_slice(key.as_bytes());
    payload.put_slice(value);
    payload.freeze()
}
