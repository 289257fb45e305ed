//! Ledger transfers whose rows are not cached, on a disk with slow reads. A preloaded library delays the node's reads.

use std::path::Path;
use std::process::Command;

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, REST, fill, restart, without_errors};
use crate::load::{self, Load, Work, key};
use crate::processes::output;
use crate::systems::{Cluster, Connection};

const ACCOUNTS: u64 = 150_000;
const OWNER_BYTES: usize = 600;
const READ_DELAY_US: &str = "500";

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let directory = tempfile::tempdir_in(std::path::absolute(&arguments.place)?)?;
    let (source, library) = (directory.path().join("slow.c"), directory.path().join("slow.so"));
    std::fs::write(&source, include_str!("slow_reads.c"))?;
    let mut cc = Command::new("cc");
    output(
        cc.args(["-O2", "-shared", "-fPIC", "-o"])
            .args([&library, &source])
            .arg("-ldl"),
    )?;
    compare(arguments, "Cold rows, 0.5 ms per read, one node", async |binary| {
        let mut programs = binary.programs(&arguments.apps.join("ledger-1"));
        programs.serve_flags.push("--cache-bytes=8MiB".to_owned());
        on_cluster(arguments, &programs, 1, async |cluster| {
            measure(arguments, cluster, &library).await
        })
        .await
    })
    .await
}

async fn measure(arguments: &Arguments, cluster: &mut Cluster, library: &Path) -> anyhow::Result<Figures> {
    let open = |connection: Connection, number| async move {
        let (id, owner) = (key(number), "N".repeat(OWNER_BYTES));
        let payload = format!(r#"{{"id":"{id}","owner":"{owner}","balance":1000000}}"#);
        connection.seachange()?.apply("ledger", "open", payload).await
    };
    fill::numbered(
        &cluster.connect(CONNECTIONS, true).await?,
        ACCOUNTS,
        fill::IN_FLIGHT,
        open,
    )
    .await?;
    tokio::time::sleep(REST).await;
    let node = &mut cluster.nodes[0];
    node.set_variable("LD_PRELOAD", library);
    node.set_variable("SLOW_READ_US", READ_DELAY_US);
    node.terminate()?;
    node.start_again()?;
    restart::said_ready(&cluster.addresses()[0]).await?;
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let mut figures = Figures::default();
    for in_flight in [64, 1024] {
        let (work, keys) = (Work::Transfer, ACCOUNTS);
        let measured = load::run(
            Load { work, in_flight, keys },
            arguments.length(),
            &connections,
            async || (),
        )
        .await?;
        without_errors(&measured)?;
        figures.add(
            format!("transfers per second, {in_flight} in flight"),
            measured.per_second,
        );
    }
    Ok(figures)
}
