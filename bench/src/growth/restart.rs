use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::{Admin, Options};

use crate::load::key;
use crate::processes::{Process, until_within};
use crate::systems::seachange;

/// The time that a node may take to verify all data on its disk.
const CHECK_MAX: Duration = Duration::from_secs(300);
/// The time that a node with a large state may take to become ready.
const RESTART_MAX: Duration = Duration::from_secs(600);

/// Kills and restarts a node, and returns the time until a linearizable read through it succeeds.
pub async fn until_read(node: &mut Process, address: &str) -> anyhow::Result<Duration> {
    let began = again(node)?;
    ready(address).await.with_context(|| node.log_end())?;
    Ok(began.elapsed())
}

/// Kills a node with SIGKILL and restarts it. Returns the time at which the restart began.
pub fn again(node: &mut Process) -> anyhow::Result<Instant> {
    node.kill();
    let began = Instant::now();
    node.start_again()?;
    Ok(began)
}

/// Waits until the node reports that it is ready and a linearizable read through it succeeds.
pub async fn ready(address: &str) -> anyhow::Result<()> {
    said_ready(address).await?;
    seachange::connect(&[address.to_owned()])?.read(&key(0)).await
}

/// Waits until the node reports that it is ready.
pub async fn said_ready(address: &str) -> anyhow::Result<()> {
    let admin = Admin::new(environment::real::environment(), Options::new([address.to_owned()]))?;
    until_within("waiting for the restarted node", RESTART_MAX, async || {
        Ok(admin.ready().await?)
    })
    .await?;
    Ok(())
}

/// Verifies all data on the node's disk, to confirm that the measurement is valid.
pub async fn check(address: &str, documents: u64) -> anyhow::Result<()> {
    let options = Options::new([address.to_owned()]).deadline(CHECK_MAX);
    let checked = Admin::new(environment::real::environment(), options)?.verify().await?;
    if checked.rows < documents {
        bail!(
            "{documents} documents were written, but only {} rows exist",
            checked.rows
        );
    }
    Ok(())
}
