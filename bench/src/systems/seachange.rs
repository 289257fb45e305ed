use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::{BufMut, Bytes, BytesMut};
use client::wire::Consistency;
use client::{Admin, Client, Command, Options};
use environment::Environment;

use super::{Address, Programs, Tls, command};
use crate::load::KEY_BYTES;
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

/// Starts `count` nodes, installs the application, and returns the nodes' addresses.
pub(super) async fn start(
    programs: &Programs,
    place: &Path,
    nodes: &mut Vec<Process>,
    count: usize,
    tls: Option<&Tls>,
) -> anyhow::Result<Address> {
    let ports = free_ports(3 * count)?;
    let address = |port: u16| format!("127.0.0.1:{port}");
    for number in 0..count {
        let mut serve = command(programs, &programs.seachange);
        serve.args(["serve", "--name", &format!("node-{number}")]);
        serve.args([
            "--http",
            &address(ports[number]),
            "--peer",
            &address(ports[number + count]),
        ]);
        serve.args(["--kafka", &address(ports[number + 2 * count])]);
        serve.arg("--data").arg(place.join(number.to_string()));
        if number > 0 {
            serve.args(["--join", &address(ports[count])]);
        }
        if let Some(tls) = tls {
            serve.arg("--ca").arg(tls.file("ca.crt"));
            serve.arg("--certificate").arg(tls.file("node.crt"));
        }
        nodes.push(Process::start(serve, &place.join(format!("{number}.log")))?);
        let admin = Admin::new(environment::real::environment(), Options::new([address(ports[number])]))?;
        until("waiting for a Seachange node", async || Ok(admin.ready().await?)).await?;
    }
    let all: Vec<String> = ports[..count].iter().map(|port| address(*port)).collect();
    let admin = Admin::new(environment::real::environment(), Options::new(all.clone()))?;
    until("waiting for all nodes to become voters", async || {
        let voters = admin
            .status()
            .await?
            .members
            .iter()
            .filter(|member| member.voter)
            .count();
        if voters < count {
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
        ports[2 * count..].iter().copied().map(address).collect(),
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
    let options = Options::new(addresses.to_vec()).deadline(Duration::from_secs(10));
    Ok(Connection {
        client: Client::connect(environment, options)?,
        application: APPLICATION.into(),
    })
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
