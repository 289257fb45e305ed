//! Runs the tests of the Helm chart and the Compose file, which are in `testing/kubernetes`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::peers::run_checked;
use crate::prerequisites::skip;

/// The conda-forge packages that the tests use.
const PACKAGES: [&str; 6] = [
    "age=1.3.1",
    "docker-compose=5.5.1",
    "etcd=3.4.16",
    "kubernetes-client=1.34.3",
    "kubernetes-helm=4.2.0",
    "kubernetes-server=1.34.3",
];

/// The flags of `unshare`. The tests have no route to any other network, and their mounts and processes end with them.
const NAMESPACES: [&str; 5] = ["--net", "--mount-proc", "--pid", "--fork", "--kill-child"];

/// Installs the tools, and runs all tests or the named ones.
pub fn run(root: &Path, tests: &[String]) -> anyhow::Result<()> {
    let mut trial = Command::new("unshare");
    if let Err(reason) = run_checked(trial.args(NAMESPACES).arg("true"), "creating namespaces") {
        return skip("kubernetes", format!("{reason:#}. Run the task as root."));
    }
    let tools = root.join("target/tools/kubernetes");
    if let Err(reason) = install(&tools) {
        return skip("kubernetes", format!("micromamba cannot install the tools: {reason:#}"));
    }
    let inherited = std::env::var_os("PATH").context("PATH is not set")?;
    let path = std::iter::once(tools.join("bin")).chain(std::env::split_paths(&inherited));
    let binary = std::env::var_os("SEACHANGE").unwrap_or_else(|| "target/debug/seachange".into());
    let mut python = Command::new("unshare");
    python.args(NAMESPACES).current_dir(root.join("testing/kubernetes"));
    python
        .args(["python3", "-B", "-m", "unittest", "--verbose"])
        .args(tests);
    python.env("PATH", std::env::join_paths(path)?);
    python.env("PYTHONPATH", root.join("testing"));
    python.env("SEACHANGE", root.join(binary));
    run_checked(&mut python, "the tests of the chart and the Compose file")
}

/// Installs [`PACKAGES`] into `tools`, unless they are already there.
fn install(tools: &Path) -> anyhow::Result<()> {
    let (installed, wanted) = (tools.join("packages.txt"), PACKAGES.join("\n"));
    if fs::read_to_string(&installed).is_ok_and(|packages| packages == wanted) {
        return Ok(());
    }
    let mut micromamba = Command::new("micromamba");
    micromamba.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
    run_checked(micromamba.arg(tools).args(PACKAGES), "micromamba")?;
    Ok(fs::write(installed, wanted)?)
}
