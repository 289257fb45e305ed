//! PostgreSQL with two standbys. A commit waits until the primary and either standby have synced it.

use std::fs::DirBuilder;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use tokio_postgres::{Client, NoTls, Statement};

use super::{Address, NODES, Programs, command};
use crate::processes::{Process, free_ports, output, until};

/// The user and group id under which the servers run if the benchmark runs as root, which PostgreSQL rejects.
const NOBODY: u32 = 65534;
const SETTINGS: [&str; 6] = [
    "listen_addresses=127.0.0.1",
    "unix_socket_directories=",
    "max_connections=1100",
    // The size of Seachange's default cache.
    "shared_buffers=256MB",
    "synchronous_commit=on",
    "synchronous_standby_names=ANY 1 (node1, node2)",
];

/// A session with the transfer prepared. Clones share it.
#[derive(Clone)]
pub struct Connection {
    client: Arc<Client>,
    transfer: Statement,
}

/// Resolves a path, or a name on `PATH`, to the server binary in the directory that also has the other programs.
pub fn locate(program: &Path) -> anyhow::Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|directory| directory.join(program));
    let found = std::iter::once(program.to_owned())
        .chain(on_path)
        .find(|file| file.is_file());
    let found = found.with_context(|| {
        format!(
            "cannot find {}. Install PostgreSQL, and pass its server binary as --postgres.",
            program.display()
        )
    })?;
    Ok(found.canonicalize()?)
}

pub(super) async fn start(programs: &Programs, place: &Path, nodes: &mut Vec<Process>) -> anyhow::Result<Address> {
    let (server, home) = (locate(&programs.postgres)?, place.canonicalize()?.join("postgres"));
    DirBuilder::new().mode(0o700).create(&home)?;
    let user = (home.metadata()?.uid() == 0).then_some(NOBODY);
    // A superuser can run programs, so other local users must not be able to connect.
    let password = format!("{:016x}", RandomState::new().hash_one(0));
    std::fs::write(home.join("password"), &password)?;
    chown(home.join("password"), user, user)?;
    chown(&home, user, user)?;
    let program = |name: &str, number: usize| {
        let mut program = command(programs, &server.with_file_name(name));
        program
            .current_dir(&home)
            .env("PGPASSWORD", &password)
            .args(["-D", &number.to_string()]);
        if let Some(user) = user {
            program.uid(user).gid(user);
        }
        program
    };
    let flags = "--username=bench --auth=scram-sha-256 --pwfile=password --locale=C --encoding=UTF8";
    output(program("initdb", 0).args(flags.split(' ')))
        .context("cannot create the database. As root, make --place and --postgres accessible to the user nobody.")?;
    let ports = free_ports(NODES)?;
    let primary = format!("host=127.0.0.1 port={} user=bench dbname=postgres", ports[0]);
    let address = format!("{primary} password={password}");
    for (number, port) in ports.into_iter().enumerate() {
        if number > 0 {
            let flags = format!("--write-recovery-conf --checkpoint=fast --create-slot --slot=node{number}");
            output(
                program("pg_basebackup", number)
                    .args(flags.split(' '))
                    .args(["--dbname", &primary]),
            )?;
        }
        let mut serve = program("postgres", number);
        serve.args([format!("--port={port}"), format!("--cluster_name=node{number}")]);
        serve.args(SETTINGS.map(|setting| format!("--{setting}")));
        // SIGKILL would leave the child processes and the shared memory behind.
        let mut stop = program("pg_ctl", number);
        stop.args(["--mode=immediate", "stop"]);
        nodes.push(Process::start(serve, &place.join(format!("{number}.log")))?.stopped_by(stop));
        until("waiting for PostgreSQL", async || {
            check_standbys(&address, number).await
        })
        .await?;
    }
    session(&address)
        .await?
        .batch_execute(include_str!("ledger.sql"))
        .await?;
    Ok(Address::Postgres(address))
}

async fn check_standbys(address: &str, expected: usize) -> anyhow::Result<()> {
    let query = "SELECT FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'";
    let standbys = session(address).await?.query(query, &[]).await?.len();
    ensure!(
        standbys == expected,
        "{standbys} of {expected} standbys are in the quorum"
    );
    Ok(())
}

async fn session(address: &str) -> anyhow::Result<Client> {
    let (client, connection) = tokio_postgres::connect(address, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

impl Connection {
    pub async fn to(address: &str) -> anyhow::Result<Connection> {
        let client = Arc::new(session(address).await?);
        let transfer = client.prepare("SELECT transfer($1, $2, 1)").await?;
        Ok(Connection { client, transfer })
    }

    /// Creates the accounts with the same ids, owners and balances as in Seachange.
    pub async fn open_accounts(&self, count: u64) -> anyhow::Result<()> {
        let insert = format!(
            "INSERT INTO accounts SELECT id, 'Owner of ' || id, 1000000000 \
             FROM generate_series(0, {count} - 1) AS number, lpad(to_hex(number), 16, '0') AS id"
        );
        for statement in [&insert, "VACUUM ANALYZE accounts"] {
            self.client.batch_execute(statement).await?;
        }
        Ok(())
    }

    /// Transfers one cent, in one transaction and one round trip.
    pub async fn transfer(&self, from: &str, to: &str) -> anyhow::Result<()> {
        self.client.execute(&self.transfer, &[&from, &to]).await?;
        Ok(())
    }
}
