//! Compatibility of this version with the released binaries, which `cargo xtask releases` provides.

mod command_line;
mod held_upgrade;
mod levels;
mod new_features;
mod rolling;
mod stored_rows;
mod takeover;
mod watches;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use seachange::demo::local_cluster::LocalCluster;

use crate::binary::{app, program, run};
use crate::wait::poll;

const SETTLE_MAX: Duration = Duration::from_secs(60);

/// A released version, by its commit. `xtask/src/releases.rs` has the same list.
#[derive(Clone, Copy)]
pub struct Release(&'static str);

pub const V0_1_0: Release = Release("8014557");
pub const V0_2_0: Release = Release("15550a6");
pub const V0_3_0: Release = Release("aa32723");
pub const V0_4_0: Release = Release("bd3e794");

impl Release {
    /// Returns the path of the binary, and panics if it is missing. Mark the calling test with
    /// `#[ignore = "requires release VERSION"]`.
    pub fn program(self) -> PathBuf {
        let target = program().ancestors().nth(2).expect("a target directory");
        let path = target.join("releases").join(self.0).join("seachange");
        assert!(
            path.exists(),
            "{} does not exist. Run `cargo xtask releases`.",
            path.display()
        );
        path
    }
}

/// Runs a command of `binary` that must succeed, and returns its output.
fn ok(binary: &Path, cluster: &LocalCluster, arguments: &[&str]) -> String {
    let running = cluster.nodes().iter().filter(|node| node.pid().is_some());
    let at = running.map(|node| node.http()).collect::<Vec<_>>().join(",");
    let result = run(Command::new(binary).args(arguments).env("SEACHANGE_AT", at));
    assert_eq!(result.code, 0, "{} {arguments:?}: {result:?}", binary.display());
    result.out
}

/// Installs an example application with the command line of `binary`.
fn install(binary: &Path, cluster: &LocalCluster, name: &str) {
    ok(binary, cluster, &["app", "install", &app(name).display().to_string()]);
}

/// Opens an account of the ledger with the command line of `binary`.
fn open_account(binary: &Path, cluster: &LocalCluster, id: &str) {
    let payload = format!(r#"{{"id":"{id}","owner":"Ada Lovelace","balance":1000}}"#);
    ok(binary, cluster, &["send", "ledger", "open", &payload]);
}

/// Stops a node gracefully, and restarts it with another binary.
async fn replace(cluster: &mut LocalCluster, node: usize, binary: &Path) {
    assert!(cluster.stop_node(node).await.unwrap().success());
    cluster.set_program(node, binary);
    cluster.restart(node).await.unwrap();
}

async fn assert_converged(cluster: &LocalCluster) {
    poll(&environment::real::environment(), async || {
        let statuses = cluster.wait_until_equal(1, SETTLE_MAX).await.unwrap();
        assert!(
            statuses.iter().all(|status| status.digest == statuses[0].digest),
            "{statuses:?}"
        );
        // A restarted node stays parked for a moment after it has loaded a module.
        let is_running = statuses.iter().all(|status| status.parked.is_none());
        is_running.then_some(()).ok_or_else(|| format!("{statuses:?}"))
    })
    .await;
}
