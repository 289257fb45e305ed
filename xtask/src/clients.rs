//! Checks that a client generated from the OpenAPI description builds and works.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::prerequisites::skip;

/// The directory for the generator and its output.
const PLACE: &str = "target/clients";
const WANTED: &str = "testing/clients/requirements.txt";

/// Generates a client, and uses it to send commands and read a stream. Reports a skip if the generator cannot be
/// installed.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let place = root.join(PLACE);
    let python = place.join("python");
    if let Err(why) = bring(&root.join(WANTED), &place, &python) {
        return skip("clients", format!("pip cannot install openapi-python-client: {why:#}"));
    }
    let status = Command::new("python3")
        .arg(root.join("testing/clients/ledger.py"))
        .arg(root.join("target/debug/seachange"))
        .arg(root.join("apps"))
        .arg(place.join("ledger"))
        .env("PYTHONPATH", &python)
        .status()
        .context("cannot run python3")?;
    ensure!(
        status.success(),
        "a client made by openapi-python-client does not work ({status})"
    );
    println!("clients: one made by openapi-python-client sent commands and read a stream");
    Ok(())
}

/// Installs the packages from a requirements file into the directory `python`, unless they are already installed.
pub fn bring(wanted: &Path, place: &Path, python: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(place)?;
    let brought = place.join("requirements.txt");
    if std::fs::read(wanted)? == std::fs::read(&brought).unwrap_or_default() {
        return Ok(());
    }
    let status = Command::new("python3")
        .args(["-m", "pip", "install", "--quiet", "--quiet", "--upgrade"])
        .args(["--root-user-action", "ignore", "--target"])
        .arg(python)
        .arg("--requirement")
        .arg(wanted)
        .status()
        .context("there is no python3")?;
    ensure!(status.success(), "python3 -m pip ended with {status}");
    std::fs::copy(wanted, &brought)?;
    Ok(())
}
